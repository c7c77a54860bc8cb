package grpcserver

import (
	"context"
	"time"

	"golang.org/x/net/http2"
)

// unbudgetedBytesAllowedPerConn is how many bytes of unbudgeted responses a client may always leave unread on
// a connection, even if the server-wide limit Options.MaxUnbudgetedResponseBytes is exceeded.
const unbudgetedBytesAllowedPerConn = 64 << 10

// BudgetedResponse is an optional interface for the response to a unary RPC.
type BudgetedResponse interface {
	// IsWithinBudget reports whether the response memory budget has admitted the response and counts it until it
	// is sent. Such a response delays no other RPC in this package, however slowly its client reads.
	IsWithinBudget() bool
}

// AbortFunc returns a function that resets the stream of the RPC in ctx and frees its unsent response. The
// function may be called from any goroutine, even after the RPC has ended.
//
// AbortFunc returns nil unless the response is sent directly from the codec's buffers, that is, if the client
// uses compression or another server implementation serves the RPC.
func AbortFunc(ctx context.Context) func() {
	x := streamFromContext(ctx)
	if x == nil || x.reqHeader.compressor != nil {
		return nil
	}
	return x.abort
}

func (x *stream) abort() {
	c := x.conn
	c.mu.Lock()
	if !x.closed {
		c.resetRPCStream(x, http2.ErrCodeInternal)
		c.admitWaitingRPCs()
		c.scheduleWrite()
	}
	c.mu.Unlock()
	x.cancelHandler()
}

// isBudgeted reports whether the response memory budget bounds all the memory of a response. It does not count
// a compressed copy.
func (x *stream) isBudgeted(response any) bool {
	r, ok := response.(BudgetedResponse)
	return ok && x.reqHeader.compressor == nil && r.IsWithinBudget()
}

// exceedsUnbudgetedResponseLimit reports whether the connection must start no RPC because of its unread responses.
// The largest is not counted, so that a single large response blocks nothing.
func (c *conn) exceedsUnbudgetedResponseLimit() bool {
	if c.unbudgetedResponseBytes <= unbudgetedBytesAllowedPerConn ||
		c.server.unbudgetedResponseBytes.Load() <= c.server.opts.MaxUnbudgetedResponseBytes {
		return false
	}
	largest := 0
	for _, x := range c.sendBlockedStreams {
		if x.hasUnbudgetedResponse {
			largest = max(largest, x.unsentBytes)
		}
		if c.unbudgetedResponseBytes-largest <= unbudgetedBytesAllowedPerConn {
			return false
		}
	}
	return true
}

func (c *conn) addUnbudgetedResponseBytes(n int) {
	c.unbudgetedResponseBytes += n
	c.server.unbudgetedResponseBytes.Add(int64(n))
}

// hasSendTimeout reports whether the stream is reset if its client stops reading for Options.SendTimeout. The
// timeout frees the memory of responses that clients normally read immediately. It does not apply to watches,
// which a client may read at its own pace.
func (x *stream) hasSendTimeout() bool {
	if x.reqHeader.isPlainHTTP {
		return true
	}
	isUnaryResponse := x.finalStatus != nil && x.isUnary()
	return isUnaryResponse || x.reqHeader.method.HasSendTimeout
}

// armSendTimeout starts the timer that resets streams whose client has stopped reading.
func (c *conn) armSendTimeout() {
	if c.sendTimeoutTimer == nil {
		c.sendTimeoutTimer = time.AfterFunc(c.server.opts.SendTimeout, c.resetStreamsPastSendTimeout)
	}
}

func (c *conn) resetStreamsPastSendTimeout() {
	c.mu.Lock()
	now := time.Since(c.createdAt)
	longest := time.Duration(-1)
	var stuck []*stream
	for _, x := range c.sendBlockedStreams {
		if !x.hasSendTimeout() {
			continue
		}
		if idle := now - x.lastSendProgressOffset; idle < c.server.opts.SendTimeout {
			longest = max(longest, idle)
		} else {
			stuck = append(stuck, x)
		}
	}
	for _, x := range stuck {
		// Use an error code that clients do not retry, because a write may have taken effect.
		c.resetRPCStream(x, http2.ErrCodeInternal)
	}
	if c.sendTimeoutTimer = nil; longest >= 0 {
		c.sendTimeoutTimer = time.AfterFunc(c.server.opts.SendTimeout-longest, c.resetStreamsPastSendTimeout)
	}
	if len(stuck) > 0 {
		c.admitWaitingRPCs()
		c.scheduleWrite()
	}
	c.mu.Unlock()
	for _, x := range stuck {
		x.cancelHandler()
	}
}
