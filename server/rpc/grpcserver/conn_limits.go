package grpcserver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/status"
)

// Per-connection limits. They count the bytes that the client has actually sent, not the sizes it has
// announced. docs/limits.md describes them for users.
const (
	// maxIncompleteRequests limits the RPCs that cannot start because their request is incomplete. Further
	// streams are refused, and gRPC clients retry them.
	maxIncompleteRequests = 16 << 10
	// maxAbandonedHandlers limits the handlers that are still running after the client reset their stream. At
	// the limit, no new RPC starts.
	maxAbandonedHandlers = 100
	// maxRequestBytes limits the memory of all requests, from their first byte until their handlers return.
	// Above half of this limit, large requests are received one at a time.
	maxRequestBytes = 64 << 20
	// maxUnreadResponseBytes limits the finished responses that the client has not read yet. Above it, no new
	// RPC starts. The largest response is excluded, so that a single large range blocks nothing.
	maxUnreadResponseBytes = 16 << 20
)

// usage tracks a connection's resources against the limits above. conn.mu guards it.
type usage struct {
	incompleteRequests int
	abandonedHandlers  int
	requestBytes       int
	// completeRequestBytes is the part of requestBytes that belongs to complete requests. Their handlers will
	// free it without further data from the client.
	completeRequestBytes int
	// unreadResponseBytes is the unsent part of all finished responses. unreservedBytes is the part of that
	// for which the handlers hold no memory reservation.
	unreadResponseBytes, unreservedBytes int
	// sendTimer calls resetStalledResponses. It is nil if no response is waiting for the client.
	sendTimer *time.Timer
	// largeWindows counts the requests whose receive window exceeds streamWindow.
	largeWindows int
	// streamsAwaitingAdmission queues the RPCs that may not start yet. streamsAwaitingWindow queues the
	// requests whose window update is being withheld. Both are ordered oldest first.
	waiting, stalled []*stream
}

// removeStream removes a stream from a list. It searches from the end, because clients usually reset their
// newest streams.
func removeStream(list []*stream, x *stream) []*stream {
	for i := len(list) - 1; i >= 0; i-- {
		if list[i] == x {
			return slices.Delete(list, i, i+1)
		}
	}
	return list
}

// updateUsage recomputes the request's memory usage. It must be called after every change to recvBuf.
func (x *stream) updateUsage() {
	c, usedBytes, hasLargeWindow := x.c, 0, false
	if !x.closed || x.running {
		usedBytes = x.fieldBytes + x.recvBuf.sizeBytes()
		hasLargeWindow = x.recvBuf.window > streamWindow
	}
	freed := usedBytes < x.countedBytes || x.largeWindow && !hasLargeWindow
	c.requestBytes += usedBytes - x.countedBytes
	if x.complete {
		c.completeRequestBytes += usedBytes - x.countedBytes
	}
	x.countedBytes = usedBytes
	if hasLargeWindow != x.largeWindow {
		x.largeWindow = hasLargeWindow
		if hasLargeWindow {
			c.largeWindows++
		} else {
			c.largeWindows--
		}
	}
	if freed && len(c.stalled) > 0 {
		c.resumeStalled()
	}
}

func (x *stream) markComplete() {
	x.complete = true
	x.c.completeRequestBytes += x.countedBytes
}

// canGrantWindow reports whether the client may send n more bytes of a request. A regular window is always
// granted. When memory is short, only one large request may proceed at a time, and even that one waits while
// complete requests hold a lot of memory, because their handlers will free it.
func (c *conn) canGrantWindow(n int) bool {
	return n <= streamWindow || c.requestBytes+n <= maxRequestBytes/2 || c.largeWindows == 0 && c.completeRequestBytes <= maxRequestBytes/4
}

// extendWindow grants the client more receive window on a stream, either now or once memory is available.
func (c *conn) extendWindow(x *stream) {
	n := x.recvBuf.windowIncrement()
	switch {
	case n == 0 || x.closed || x.stalled:
	case c.canGrantWindow(n):
		x.recvBuf.window += n
		x.updateUsage()
		c.sendWindowUpdate(x.id, n)
	default:
		x.stalled = true
		c.stalled = append(c.stalled, x)
	}
}

// resumeStalled extends the windows of stalled requests while memory is available.
func (c *conn) resumeStalled() {
	for len(c.stalled) > 0 {
		x := c.stalled[0]
		if !c.canGrantWindow(x.recvBuf.windowIncrement()) {
			return
		}
		c.stalled = c.stalled[1:]
		x.stalled = false
		c.extendWindow(x)
	}
	c.stalled = nil
}

// admit reports whether an RPC may start now. If not, it queues the RPC.
func (c *conn) admit(x *stream) bool {
	if len(c.waiting) == 0 && !c.isOverLimit() {
		x.start()
		return true
	}
	c.waiting = append(c.waiting, x)
	x.watchDeadline()
	return false
}

func (c *conn) isOverLimit() bool {
	return c.abandonedHandlers >= maxAbandonedHandlers || c.unreadResponseBytes > maxUnreadResponseBytes && c.unreadResponseBytes-c.largestUnreadResponse() > maxUnreadResponseBytes ||
		c.unreservedBytes > unreservedAllowanceBytes && c.s.unreservedBytes.Load() > c.s.opts.MaxUnreservedBytes
}

func (c *conn) largestUnreadResponse() (n int) {
	for _, x := range c.parked {
		if x.finalStatus != nil {
			n = max(n, x.unsentBytes)
		}
	}
	return n
}

// admitWaiting starts queued RPCs while the limits allow it.
func (c *conn) admitWaiting() {
	for len(c.waiting) > 0 && !c.isOverLimit() {
		x := c.waiting[0]
		c.waiting = c.waiting[1:]
		x.start()
		c.s.workers.submit(x)
	}
	if len(c.waiting) == 0 {
		c.waiting = nil
	}
}

func (x *stream) start() {
	x.running = true
	if x.stopDeadlineWatch != nil {
		x.stopDeadlineWatch()
		x.stopDeadlineWatch = nil
	}
}

// handlerReturned releases the resources of the RPC's request.
func (x *stream) handlerReturned() {
	x.running, x.request = false, nil
	x.recvBuf.clear()
	x.updateUsage()
	if x.abandoned {
		x.abandoned = false
		x.c.abandonedHandlers--
		x.c.admitWaiting()
	}
}

// watchDeadline fails an RPC at its deadline if its handler has not started by then. A running handler is
// responsible for its own deadline.
func (x *stream) watchDeadline() {
	if !x.deadline.IsZero() && x.stopDeadlineWatch == nil {
		x.ensureContext()
		x.stopDeadlineWatch = context.AfterFunc(x.ctx, x.expire)
	}
}

func (x *stream) expire() {
	c := x.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !x.running && !x.closed && x.finalStatus == nil {
		c.reject(x, status.FromContextError(x.ctx.Err()))
		c.scheduleWrite()
	}
}

// reject ends an RPC with a status from the transport itself. A plain HTTP response cannot carry a status
// after its body and would look complete, so its stream is reset instead.
func (c *conn) reject(x *stream, st *status.Status) {
	if x.reqHeader.isHTTP {
		c.resetCall(x, http2.ErrCodeInternal)
		return
	}
	x.drop()
	x.finalStatus = st
	x.finish()
}

// resetCall ends an RPC without a response by resetting its stream.
func (c *conn) resetCall(x *stream, code http2.ErrCode) {
	x.drop()
	c.queueReset(x.id, code)
	c.deleteStream(x)
}

// checkRequestBytes returns a stream error for x if the connection's requests exceed maxRequestBytes.
func (c *conn) checkRequestBytes(x *stream) error {
	if c.requestBytes <= maxRequestBytes {
		return nil
	}
	code := http2.ErrCodeRefusedStream // no handler has started, so the client may retry
	if x.running {
		code = http2.ErrCodeEnhanceYourCalm
	}
	return http2.StreamError{StreamID: x.id, Code: code}
}
