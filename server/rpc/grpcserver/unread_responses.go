package grpcserver

import (
	"slices"
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxSmallResponseBytes is the size of the largest response for which handlers reserve no memory.
	maxSmallResponseBytes = 16<<10 + messagePrefixBytes
	// unreservedBytesPerConn is how many bytes of responses without a memory reservation a connection may
	// always leave unread.
	unreservedAllowanceBytes = 64 << 10
)

// trackUnreadResponse starts counting the unsent part of a finished response against the connection's limits.
func (x *stream) trackUnreadResponse() {
	x.c.unreadResponseBytes += x.unsentBytes
	if x.unreserved = x.reqHeader.isHTTP || x.reqHeader.compressor != nil || x.unsentBytes <= maxSmallResponseBytes; x.unreserved {
		x.c.countUnreserved(x.unsentBytes)
	}
}

// releaseUnreadResponse stops counting n bytes of a response that were sent or discarded.
func (x *stream) releaseUnreadResponse(n int) {
	x.c.unreadResponseBytes -= n
	if x.unreserved {
		x.c.countUnreserved(-n)
	}
}

func (c *conn) countUnreserved(n int) {
	c.unreservedBytes += n
	c.s.unreservedBytes.Add(int64(n))
}

// hasSendTimeout reports whether Options.SendTimeout applies to the stream. It applies to responses that pin
// memory which others need, and that clients normally read immediately. A watch client may read at its own
// pace.
func (x *stream) hasSendTimeout() bool {
	return x.reqHeader.isHTTP || x.finalStatus != nil && x.isUnary() || slices.Contains(x.c.s.opts.SendTimeoutStreams, x.reqHeader.method.name)
}

// armSendTimeout starts the timer that resets streams whose client has stopped reading.
func (c *conn) armSendTimeout() {
	if c.sendTimer == nil {
		c.sendTimer = time.AfterFunc(c.s.opts.SendTimeout, c.resetStalledResponses)
	}
}

func (c *conn) resetStalledResponses() {
	c.mu.Lock()
	now, longest := time.Since(c.createdAt), time.Duration(-1)
	var stuck []*stream
	for _, x := range c.parked {
		if !x.hasSendTimeout() {
			continue
		}
		if idle := now - x.lastProgress; idle < c.s.opts.SendTimeout {
			longest = max(longest, idle)
		} else {
			stuck = append(stuck, x)
		}
	}
	for _, x := range stuck {
		c.resetCall(x, http2.ErrCodeInternal) // not retryable, because a write may have taken effect
	}
	if c.sendTimer = nil; longest >= 0 {
		c.sendTimer = time.AfterFunc(c.s.opts.SendTimeout-longest, c.resetStalledResponses)
	}
	if len(stuck) > 0 {
		c.admitWaiting()
		c.scheduleWrite()
	}
	c.mu.Unlock()
	for _, x := range stuck {
		x.abort()
	}
}
