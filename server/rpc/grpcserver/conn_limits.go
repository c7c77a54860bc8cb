package grpcserver

import (
	"context"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/status"
)

// These limits apply to each connection. They count the bytes that the client has actually sent, not the
// sizes it has announced. A connection may be a proxy's, so a slow stream must not keep it at a limit (see
// stalled_streams.go). docs/reference/limits.md describes them for users.
const (
	// maxIncompleteRequests limits the RPCs that cannot start because their request is incomplete. Further
	// streams are refused, and gRPC clients retry them.
	maxIncompleteRequests = 16 << 10
	// maxHandlersRunningAfterReset limits the handlers that are still running after the client reset their stream. At
	// the limit, no new RPC starts.
	maxHandlersRunningAfterReset = 100
	// maxConnRequestBytes limits the total memory of a connection's requests, each counted from its first
	// byte until its handler returns. Above half of this limit, large requests are received one at a time.
	maxConnRequestBytes = 64 << 20
)

// connResourceUsage tracks the requests, handlers and unread responses of one connection, so that the
// per-connection limits can be enforced. conn.mu guards it.
type connResourceUsage struct {
	incompleteRequestCount    int
	handlersRunningAfterReset int
	requestBytes              int
	// fullyReceivedRequestBytes is the part of requestBytes that belongs to fully received requests. That memory
	// is freed when their handlers return, even if the client sends nothing more.
	fullyReceivedRequestBytes int
	// unbudgetedResponseBytes is the total size of the finished responses that the client has not read yet,
	// except those that the response memory budget bounds (see BudgetedResponse).
	unbudgetedResponseBytes int
	// stalledResponseTimer and stalledRequestTimer reset the streams that keep others in streamsAwaitingAdmission
	// and streamsAwaitingWindowUpdate. Each is nil unless it is running.
	stalledResponseTimer, stalledRequestTimer *time.Timer
	// sendTimeoutTimer resets the streams whose client has stopped reading the response. It is nil if no
	// response is waiting for the client.
	sendTimeoutTimer *time.Timer
	// largeWindowStreamCount counts the requests whose receive window exceeds streamRecvWindowBytes.
	largeWindowStreamCount int
	// streamsAwaitingAdmission queues the RPCs that may not start yet because the connection is over a
	// resource limit. streamsAwaitingWindowUpdate queues the streams that get no WINDOW_UPDATE until request memory
	// is freed. Both are ordered oldest first.
	streamsAwaitingAdmission, streamsAwaitingWindowUpdate []*stream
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

// updateRequestMemoryUsage recomputes how much memory the stream's request uses, and updates the connection's
// totals. It must be called after every change to recvBuf.
func (x *stream) updateRequestMemoryUsage() {
	c := x.conn
	usedBytes := 0
	hasLargeWindow := false
	if !x.closed || x.handlerRunning {
		usedBytes = x.headerFieldBytes + x.recvBuf.sizeBytes()
		hasLargeWindow = x.recvBuf.recvWindowBytes > streamRecvWindowBytes
	}
	releasedLargeWindow := x.hasLargeRecvWindow && !hasLargeWindow
	freed := usedBytes < x.accountedRequestBytes || releasedLargeWindow
	c.requestBytes += usedBytes - x.accountedRequestBytes
	if x.requestComplete {
		c.fullyReceivedRequestBytes += usedBytes - x.accountedRequestBytes
	}
	x.accountedRequestBytes = usedBytes
	if hasLargeWindow != x.hasLargeRecvWindow {
		x.hasLargeRecvWindow = hasLargeWindow
		if hasLargeWindow {
			c.largeWindowStreamCount++
		} else {
			c.largeWindowStreamCount--
		}
	}
	if freed && len(c.streamsAwaitingWindowUpdate) > 0 {
		c.sendWithheldWindowUpdates()
	}
}

func (x *stream) markRequestComplete() {
	x.requestComplete = true
	x.conn.fullyReceivedRequestBytes += x.accountedRequestBytes
}

// canGrantRecvWindow reports whether a stream's receive window may grow by n bytes. Small increments, up to
// streamRecvWindowBytes, are always allowed. A larger one is allowed if the connection's requests stay within
// half of maxConnRequestBytes. Beyond that, only one stream at a time gets a large window, and only once
// running handlers have freed most of their request memory.
func (c *conn) canGrantRecvWindow(n int) bool {
	if n <= streamRecvWindowBytes || c.requestBytes+n <= maxConnRequestBytes/2 {
		return true
	}
	return c.largeWindowStreamCount == 0 && c.fullyReceivedRequestBytes <= maxConnRequestBytes/4
}

// extendRecvWindow grants the client more receive window on a stream, either now or once memory is available.
func (c *conn) extendRecvWindow(x *stream) {
	n := x.recvBuf.windowIncrement()
	switch {
	case n == 0 || x.closed || x.awaitingWindowUpdate:
	case c.canGrantRecvWindow(n):
		x.recvBuf.recvWindowBytes += n
		x.updateRequestMemoryUsage()
		c.sendWindowUpdate(x.id, n)
	default:
		x.awaitingWindowUpdate = true
		c.streamsAwaitingWindowUpdate = append(c.streamsAwaitingWindowUpdate, x)
		c.armStalledRequestCheck()
	}
}

// sendWithheldWindowUpdates sends the WINDOW_UPDATE frames that were withheld because the connection's
// requests used too much memory. It goes from oldest to newest, and stops at the first one for which memory
// is still lacking.
func (c *conn) sendWithheldWindowUpdates() {
	for len(c.streamsAwaitingWindowUpdate) > 0 {
		x := c.streamsAwaitingWindowUpdate[0]
		if !c.canGrantRecvWindow(x.recvBuf.windowIncrement()) {
			return
		}
		c.streamsAwaitingWindowUpdate = c.streamsAwaitingWindowUpdate[1:]
		x.awaitingWindowUpdate = false
		c.extendRecvWindow(x)
	}
	c.streamsAwaitingWindowUpdate = nil
}

// admitOrQueueRPC reports whether an RPC may start now. If not, it queues the RPC.
func (c *conn) admitOrQueueRPC(x *stream) bool {
	if len(c.streamsAwaitingAdmission) == 0 && !c.exceedsResourceLimits() {
		x.markHandlerRunning()
		return true
	}
	c.streamsAwaitingAdmission = append(c.streamsAwaitingAdmission, x)
	c.armStalledResponseCheck()
	x.armDeadlineTimer()
	return false
}

func (c *conn) exceedsResourceLimits() bool {
	return c.handlersRunningAfterReset >= maxHandlersRunningAfterReset || c.exceedsUnbudgetedResponseLimit()
}

// admitWaitingRPCs starts queued RPCs, oldest first, as long as the connection is within its resource limits.
func (c *conn) admitWaitingRPCs() {
	for len(c.streamsAwaitingAdmission) > 0 && !c.exceedsResourceLimits() {
		x := c.streamsAwaitingAdmission[0]
		c.streamsAwaitingAdmission = c.streamsAwaitingAdmission[1:]
		x.markHandlerRunning()
		c.server.workers.submit(x)
	}
	if len(c.streamsAwaitingAdmission) == 0 {
		c.streamsAwaitingAdmission = nil
	}
}

func (x *stream) markHandlerRunning() {
	x.handlerRunning = true
	if x.stopDeadlineTimer != nil {
		x.stopDeadlineTimer()
		x.stopDeadlineTimer = nil
	}
}

// onHandlerReturned releases the resources of the RPC's request.
func (x *stream) onHandlerReturned() {
	x.handlerRunning = false
	x.unaryRequest = nil
	x.recvBuf.clear()
	x.updateRequestMemoryUsage()
	if x.resetWhileHandlerRunning {
		x.resetWhileHandlerRunning = false
		x.conn.handlersRunningAfterReset--
		x.conn.admitWaitingRPCs()
	}
}

// armDeadlineTimer arranges for the RPC to fail at its deadline if its handler has not started by then. A
// running handler is responsible for its own deadline.
func (x *stream) armDeadlineTimer() {
	if !x.deadline.IsZero() && x.stopDeadlineTimer == nil {
		x.ensureContext()
		x.stopDeadlineTimer = context.AfterFunc(x.ctx, x.failOnDeadline)
	}
}

func (x *stream) failOnDeadline() {
	c := x.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if !x.handlerRunning && !x.closed && x.finalStatus == nil {
		c.rejectStream(x, status.FromContextError(x.ctx.Err()))
		c.scheduleWrite()
	}
}

// rejectStream ends an RPC with an error status from the transport rather than from a handler. A plain HTTP
// request has its stream reset instead, because it has no status trailer and a truncated response would look
// complete.
func (c *conn) rejectStream(x *stream, st *status.Status) {
	if x.reqHeader.isPlainHTTP {
		c.resetRPCStream(x, http2.ErrCodeInternal)
		return
	}
	x.closeWithoutSending()
	x.finalStatus = st
	x.sendStatusAndClose()
}

// resetRPCStream ends an RPC without a response by resetting its stream.
func (c *conn) resetRPCStream(x *stream, code http2.ErrCode) {
	x.closeWithoutSending()
	c.queueRSTStream(x.id, code)
	c.deleteStream(x)
}

// checkRequestMemoryLimit returns a stream error for x if the connection's requests exceed maxConnRequestBytes.
func (c *conn) checkRequestMemoryLimit(x *stream) error {
	if c.requestBytes <= maxConnRequestBytes {
		return nil
	}
	return http2.StreamError{StreamID: x.id, Code: x.requestRefusalCode()}
}

// requestRefusalCode returns the error code with which to reset a stream for the memory that its request uses.
func (x *stream) requestRefusalCode() http2.ErrCode {
	if x.handlerRunning {
		return http2.ErrCodeEnhanceYourCalm
	}
	return http2.ErrCodeRefusedStream // no handler has started, so the client may retry
}
