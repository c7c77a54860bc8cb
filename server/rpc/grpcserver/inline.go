package grpcserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// InlineHandlerFactory returns the InlineHandler for all RPCs to one method that have the same header fields.
// ctx carries their metadata and peer. The factory returns nil if the method's regular handler must serve
// these RPCs.
type InlineHandlerFactory func(ctx context.Context) InlineHandler

// InlineHandler serves a unary RPC on the goroutine that reads the connection, so it must never block. It
// appends the encoded response to dst, and must retain neither dst nor request. A connection never calls its
// inline handlers concurrently.
type InlineHandler func(d *DeferredCall, request, dst []byte) (response []byte, o InlineResult)

// InlineResult reports whether a non-blocking handler (InlineHandler) responded to an RPC, will respond
// later, or left the RPC to the regular handler.
type InlineResult int

const (
	// InlineDeclined means that the non-blocking handler cannot serve the RPC, so the method's regular
	// handler must.
	InlineDeclined InlineResult = iota
	// InlineResponded means that the InlineHandler returned the response.
	InlineResponded
	// InlineDeferred means that the handler returned no response, and sends it with DeferredCall.Respond
	// instead.
	InlineDeferred
)

// DeferredCall is a handle on a unary RPC. It lets a non-blocking handler (InlineHandler) return immediately
// and send the response later, from another goroutine.
type DeferredCall stream

// RunOnWorker runs f on a worker goroutine, which the server waits for when it stops.
func (d *DeferredCall) RunOnWorker(f func()) { d.conn.server.workers.submit(workerTaskFunc(f)) }

// Deadline returns the RPC's deadline, or the zero time if it has none.
func (d *DeferredCall) Deadline() time.Time { return d.deadline }

// Respond ends the RPC with a response or an error, without blocking on the client. Call it only once; a
// second call is allowed only if the RPC's CancelListener has been notified. After both NotifyOnCancel and
// Respond have been called, d may be reused for another RPC.
func (d *DeferredCall) Respond(response any, err error) {
	(*stream)(d).sendUnaryResponse(response, err, false)
}

// CancelListener is notified when the client no longer waits for a response. OnCancel is called at most once.
type CancelListener interface{ OnCancel() }

// NotifyOnCancel registers f to be notified if the client cancels the RPC. If the RPC has already ended,
// f.OnCancel is called immediately. f is not notified after HandOffToWorker has been called. Call
// NotifyOnCancel at most once, and afterwards use d only to end the RPC.
func (d *DeferredCall) NotifyOnCancel(f CancelListener) {
	d.conn.mu.Lock()
	ended := d.closed && !d.handedOffToWorker
	// Register f only if the stream is still open. If it is closed, f.OnCancel is called directly below, and
	// registering f could cause a second call.
	if !d.closed && !d.handedOffToWorker {
		d.cancelListener = f
	}
	d.conn.mu.Unlock()
	if ended { // the client has reset the stream or already has its response
		f.OnCancel()
	}
}

// extractSingleMessage returns the message in a frame if the frame holds exactly one uncompressed message.
func (in *recvBuffer) extractSingleMessage(f *http2.DataFrame, limit int) ([]byte, bool) {
	b := f.Data()
	if len(in.messages) > 0 || in.receivedPrefixBytes > 0 || len(b) < messagePrefixBytes || len(b)-messagePrefixBytes > limit ||
		b[0] != 0 || binary.BigEndian.Uint32(b[1:]) != uint32(len(b)-messagePrefixBytes) {
		return nil, false
	}
	return b[messagePrefixBytes:], true
}

// beginInlineCall prepares a unary RPC to be served on the goroutine that reads the connection, if the frame
// holds its whole request. If it returns true, the caller must then call serveInlineCall. The caller holds
// conn.mu.
func (r *connReader) beginInlineCall(x *stream, f *http2.DataFrame) bool {
	c := r.conn
	if x.reqHeader.inlineHandler == nil || !f.StreamEnded() || len(c.streamsAwaitingAdmission) > 0 || c.exceedsResourceLimits() {
		return false
	}
	message, ok := x.recvBuf.extractSingleMessage(f, c.server.opts.MaxInlineRequestBytes)
	if !ok {
		return false
	}
	x.stopAwaitingRequest()
	r.streamsNeedingDeadlineTimer = removeStream(r.streamsNeedingDeadlineTimer, x)
	x.recvBuf.receivedEndStream = true
	x.recvBuf.recvWindowBytes = 0
	x.recvBuf.unreadBytes = messageOverheadBytes + len(message)
	x.markRequestComplete()
	x.markHandlerRunning()
	x.updateRequestMemoryUsage()
	r.streamToServeInline = x
	r.inlineMessage = message
	return true
}

// serveInlineCall runs the RPC's non-blocking handler on the reader goroutine. If that handler declines the
// RPC, the regular handler is started instead.
func (r *connReader) serveInlineCall(x *stream) {
	response, o := x.reqHeader.inlineHandler((*DeferredCall)(x), r.inlineMessage, r.inlineResponseBuf[:0])
	if o == InlineDeferred {
		return
	}
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case o == InlineResponded:
		r.inlineResponseBuf = response
		wasOpen := !x.closed
		if x.endRPCLocked(finalMessage{borrowedBytes: response}, statusOK); wasOpen && x.closed {
			x.recycle()
		}
	case x.closed:
		x.onHandlerReturned()
	default:
		x.handlerRunning = false
		x.unaryRequest = []encodedMessage{{data: bytes.Clone(r.inlineMessage)}}
		x.ensureContext()
		r.streamToStart = x
		r.admitNewCall()
	}
	if !r.hasNextFrame() {
		c.flushBeforeRead()
	}
}

// streamPool recycles streams. Without it, a single-key read costs about 10% more CPU (make bench
// WORKLOAD=get-1000).
var streamPool = sync.Pool{New: func() any { return new(stream) }}

// recycle returns the stream of a finished RPC to streamPool. Only streams that never got a context are
// recycled, because otherwise a handler or timer may still refer to the stream.
func (x *stream) recycle() {
	if x.ctx == nil {
		streamPool.Put(x)
	}
}

// HandOffToWorker calls the function rest on a worker goroutine, where it may block, and ends the RPC with
// its result. rest receives the same context as a regular handler, and the CancelListener is no longer
// called. If the client has already reset the stream, HandOffToWorker ends the RPC and returns false.
func (d *DeferredCall) HandOffToWorker(rest func(context.Context) (response any, err error)) bool {
	x := (*stream)(d)
	c := d.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.closed {
		x.onHandlerReturned()
		return false
	}
	x.cancelListener = nil
	x.handedOffToWorker = true
	x.ensureContext()
	c.server.workers.submit(workerTaskFunc(func() {
		response, err := rest(x.handlerContext())
		x.sendUnaryResponse(response, err, true)
	}))
	return true
}
