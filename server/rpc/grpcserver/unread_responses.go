package grpcserver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxSmallResponseBytes is the size of the largest response that is exempt from the response memory
	// budget.
	maxSmallResponseBytes = 16<<10 + messagePrefixBytes
	// unbudgetedBytesAllowedPerConn is how many bytes of small responses a client may always leave unread on
	// a connection, even if the server-wide limit Options.MaxUnbudgetedResponseBytes is exceeded.
	unbudgetedBytesAllowedPerConn = 64 << 10
)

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

// trackUnreadResponse adds the unsent bytes of a finished RPC's response to the connection's total of unread
// responses, which is limited by maxUnreadResponseBytes.
func (x *stream) trackUnreadResponse() {
	x.conn.unreadResponseBytes += x.unsentBytes
	if x.hasUnbudgetedResponse = x.reqHeader.isPlainHTTP || x.reqHeader.compressor != nil || x.unsentBytes <= maxSmallResponseBytes; x.hasUnbudgetedResponse {
		x.conn.addUnbudgetedResponseBytes(x.unsentBytes)
	}
}

// subtractUnreadResponseBytes subtracts n bytes from the connection's count of unread responses, after they were
// sent or discarded.
func (x *stream) subtractUnreadResponseBytes(n int) {
	x.conn.unreadResponseBytes -= n
	if x.hasUnbudgetedResponse {
		x.conn.addUnbudgetedResponseBytes(-n)
	}
}

func (c *conn) addUnbudgetedResponseBytes(n int) {
	c.unbudgetedResponseBytes += n
	c.server.unbudgetedResponseBytes.Add(int64(n))
}

// hasSendTimeout reports whether the stream is reset if its client stops reading for Options.SendTimeout. The
// timeout frees the memory of responses that clients normally read immediately. It does not apply to watches,
// which a client may read at its own pace.
func (x *stream) hasSendTimeout() bool {
	return x.reqHeader.isPlainHTTP || x.finalStatus != nil && x.isUnary() || slices.Contains(x.conn.server.opts.StreamMethodsWithSendTimeout, x.reqHeader.method.fullName)
}

// armSendTimeout starts the timer that resets streams whose client has stopped reading.
func (c *conn) armSendTimeout() {
	if c.sendTimeoutTimer == nil {
		c.sendTimeoutTimer = time.AfterFunc(c.server.opts.SendTimeout, c.resetStreamsPastSendTimeout)
	}
}

func (c *conn) resetStreamsPastSendTimeout() {
	c.mu.Lock()
	now, longest := time.Since(c.createdAt), time.Duration(-1)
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
