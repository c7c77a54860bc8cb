package grpcserver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/status"
)

// Limits of one connection. They count what the client has sent, not what it has announced.
// docs/limits.md describes them for users.
const (
	// maxUnfinished limits the calls that have not started because their request is
	// incomplete. Further calls are refused, and gRPC clients retry them.
	maxUnfinished = 16 << 10
	// maxAbandoned limits the handlers that still run after the client has reset their call.
	// At the limit, no new call starts.
	maxAbandoned = 100
	// maxRequestBytes limits the memory of all requests, from their first byte until their
	// handlers return. Above half of it, large requests are received one after the other.
	maxRequestBytes = 64 << 20
	// maxAnswerBytes limits the finished answers that the client has not read yet, without the largest.
	// Above it, no new call starts. A single large list holds up nothing.
	maxAnswerBytes = 16 << 20
)

// usage counts what the calls of a connection use, for the limits above. conn.mu guards it.
type usage struct {
	unfinished   int
	abandoned    int
	requestBytes int
	// completeBytes is the part of requestBytes that belongs to complete requests. Their
	// handlers free it, without further data from the client.
	completeBytes int
	// answerBytes is the unread part of all answers. unreservedBytes counts only the answers for which
	// no handler reserves memory.
	answerBytes, unreservedBytes int
	// untaken calls checkUntaken; nil: no answer waits for the client.
	untaken *time.Timer
	// largeWindows counts the requests with a window above streamWindow.
	largeWindows int
	// waiting holds the calls that may not start yet. stalled holds the requests whose client
	// may not send more yet. The oldest come first.
	waiting, stalled []*stream
}

// removeStream removes a stream from a list. It searches from the end, because clients
// usually reset their newest calls.
func removeStream(list []*stream, x *stream) []*stream {
	for i := len(list) - 1; i >= 0; i-- {
		if list[i] == x {
			return slices.Delete(list, i, i+1)
		}
	}
	return list
}

// updateUsage counts the memory of the request again. Call it after each change to the inbox.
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

// hasRoom tells whether the client may send n more bytes of a request. A normal window is
// always allowed. When memory is short, one large request at a time may continue. It waits if
// complete requests hold much memory, because their handlers will free it.
func (c *conn) hasRoom(n int) bool {
	return n <= streamWindow || c.requestBytes+n <= maxRequestBytes/2 || c.largeWindows == 0 && c.completeBytes <= maxRequestBytes/4
}

// extendWindow lets the client send more of a request, now or when there is room.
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

// resumeStalled extends the windows of stalled requests while there is room.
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

// admit tells whether a call may start now. If not, it queues the call.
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

// admitWaiting starts queued calls while the limits allow it.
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

// handlerReturned releases what the request of a call used.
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

// watchDeadline ends a call at its deadline if its handler has not started by then. A handler
// that has started ends its call itself.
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

// refuse ends a call with a status from the transport itself. A plain HTTP response cannot carry
// a status after its body and would look complete, so refuse resets its stream.
func (c *conn) refuse(x *stream, st *status.Status) {
	if x.head.web {
		c.resetCall(x, http2.ErrCodeInternal)
		return
	}
	x.drop()
	x.final = st
	x.finish()
}

// resetCall ends a call without an answer and resets its stream.
func (c *conn) resetCall(x *stream, code http2.ErrCode) {
	x.drop()
	c.reset(x.id, code)
	c.forget(x)
}

// checkRequestBytes returns an error that resets x if all requests together exceed
// maxRequestBytes.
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
