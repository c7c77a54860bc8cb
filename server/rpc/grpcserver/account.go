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
	maxUnfinished = 16 << 10
	// maxAbandonedHandlers limits the handlers that are still running after the client reset their stream. At
	// the limit, no new RPC starts.
	maxAbandoned = 100
	// maxRequestBytes limits the memory of all requests, from their first byte until their handlers return.
	// Above half of this limit, large requests are received one at a time.
	maxRequestBytes = 64 << 20
	// maxUnreadResponseBytes limits the finished responses that the client has not read yet. Above it, no new
	// RPC starts. The largest response is excluded, so that a single large range blocks nothing.
	maxAnswerBytes = 16 << 20
)

// usage tracks a connection's resources against the limits above. conn.mu guards it.
type usage struct {
	unfinished   int
	abandoned    int
	requestBytes int
	// completeRequestBytes is the part of requestBytes that belongs to complete requests. Their handlers will
	// free it without further data from the client.
	completeBytes int
	// unreadResponseBytes is the unsent part of all finished responses. unreservedBytes is the part of that
	// for which the handlers hold no memory reservation.
	answerBytes, unreservedBytes int
	// sendTimer calls resetStalledResponses. It is nil if no response is waiting for the client.
	untaken *time.Timer
	// largeWindows counts the requests whose receive window exceeds streamWindow.
	largeWindows int
	// waiting queues the RPCs that may not start yet. stalled queues the requests whose window update is
	// being withheld. Both are ordered oldest first.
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
	c, now, promised := x.c, 0, false
	if !x.closed || x.running {
		now = x.fieldBytes + x.inbox.bytes()
		promised = x.inbox.window > streamWindow
	}
	less := now < x.countedBytes || x.largeWindow && !promised
	c.requestBytes += now - x.countedBytes
	if x.complete {
		c.completeBytes += now - x.countedBytes
	}
	x.countedBytes = now
	if promised != x.largeWindow {
		x.largeWindow = promised
		if promised {
			c.largeWindows++
		} else {
			c.largeWindows--
		}
	}
	if less && len(c.stalled) > 0 {
		c.resumeStalled()
	}
}

func (x *stream) markComplete() {
	x.complete = true
	x.c.completeBytes += x.countedBytes
}

// canGrantWindow reports whether the client may send n more bytes of a request. A regular window is always
// granted. When memory is short, only one large request may proceed at a time, and even that one waits while
// complete requests hold a lot of memory, because their handlers will free it.
func (c *conn) hasRoom(n int) bool {
	return n <= streamWindow || c.requestBytes+n <= maxRequestBytes/2 || c.largeWindows == 0 && c.completeBytes <= maxRequestBytes/4
}

// extendWindow grants the client more receive window on a stream, either now or once memory is available.
func (c *conn) extendWindow(x *stream) {
	n := x.inbox.wantedWindow()
	switch {
	case n == 0 || x.closed || x.stalled:
	case c.hasRoom(n):
		x.inbox.window += n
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
		if !c.hasRoom(x.inbox.wantedWindow()) {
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
	if len(c.waiting) == 0 && !c.isFull() {
		x.start()
		return true
	}
	c.waiting = append(c.waiting, x)
	x.watchDeadline()
	return false
}

func (c *conn) isFull() bool {
	return c.abandoned >= maxAbandoned || c.answerBytes > maxAnswerBytes && c.answerBytes-c.largestAnswer() > maxAnswerBytes ||
		c.unreservedBytes > fewAnswerBytes && c.s.unreservedBytes.Load() > c.s.o.UnreadBytes
}

func (c *conn) largestAnswer() (n int) {
	for _, x := range c.parked {
		if x.final != nil {
			n = max(n, x.unsentLen)
		}
	}
	return n
}

// admitWaiting starts queued RPCs while the limits allow it.
func (c *conn) admitWaiting() {
	for len(c.waiting) > 0 && !c.isFull() {
		x := c.waiting[0]
		c.waiting = c.waiting[1:]
		x.start()
		c.s.workers.do(x)
	}
	if len(c.waiting) == 0 {
		c.waiting = nil
	}
}

func (x *stream) start() {
	x.running = true
	if x.unwatch != nil {
		x.unwatch()
		x.unwatch = nil
	}
}

// handlerReturned releases the resources of the RPC's request.
func (x *stream) handlerReturned() {
	x.running, x.request = false, nil
	x.inbox.clear()
	x.updateUsage()
	if x.abandoned {
		x.abandoned = false
		x.c.abandoned--
		x.c.admitWaiting()
	}
}

// watchDeadline fails an RPC at its deadline if its handler has not started by then. A running handler is
// responsible for its own deadline.
func (x *stream) watchDeadline() {
	if !x.deadline.IsZero() && x.unwatch == nil {
		x.makeContext()
		x.unwatch = context.AfterFunc(x.ctx, x.expire)
	}
}

func (x *stream) expire() {
	c := x.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if !x.running && !x.closed && x.final == nil {
		c.refuse(x, status.FromContextError(x.ctx.Err()))
		c.writeSoon()
	}
}

// reject ends an RPC with a status from the transport itself. A plain HTTP response cannot carry a status
// after its body and would look complete, so its stream is reset instead.
func (c *conn) refuse(x *stream, st *status.Status) {
	if x.head.web {
		c.resetCall(x, http2.ErrCodeInternal)
		return
	}
	x.drop()
	x.final = st
	x.finish()
}

// resetCall ends an RPC without a response by resetting its stream.
func (c *conn) resetCall(x *stream, code http2.ErrCode) {
	x.drop()
	c.reset(x.id, code)
	c.forget(x)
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
