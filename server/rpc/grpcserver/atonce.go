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
type AtOnce func(ctx context.Context) Answerer

// InlineHandler serves a unary RPC on the goroutine that reads the connection, so it must never block. It
// appends the encoded response to dst, and must retain neither dst nor request. A connection never calls its
// InlineHandlers concurrently.
type Answerer func(d *Deferred, request, to []byte) (response []byte, o Outcome)

// InlineResult says what an InlineHandler did with an RPC.
type Outcome int

const (
	// InlineDeclined means that the method's regular handler must serve the RPC.
	ForHandler Outcome = iota
	// InlineResponded means that the InlineHandler returned the response.
	Answered
	// InlineDeferred means that the response is, or already was, sent through the DeferredCall.
	AnsweredLater
)

// DeferredCall is a unary RPC whose response is sent after its InlineHandler has returned.
type Deferred stream

// Go runs f on a worker goroutine, which the server waits for when it stops.
func (d *Deferred) Go(f func()) { d.c.s.workers.do(function(f)) }

// Deadline returns the RPC's deadline, or the zero time if it has none.
func (d *Deferred) Deadline() time.Time { return d.deadline }

// Respond ends the RPC with a response or an error, without blocking on the client. Once both NotifyOnCancel
// and Respond have been called, the stream may be reused for another RPC. Respond may be called twice only
// for an RPC whose CancelListener was invoked.
func (d *Deferred) Answer(response any, err error) { (*stream)(d).answer(response, err, false) }

// CancelListener is notified when the client no longer waits for a response. OnCancel is called at most once.
type Forgetter interface{ Forgotten() }

// NotifyOnCancel arranges for f.OnCancel to be called if the client resets the stream before Continue takes
// over. If the RPC has already ended, OnCancel is called immediately. Call NotifyOnCancel at most once, and
// afterwards use d only to end the RPC.
func (d *Deferred) Forget(f Forgetter) {
	d.c.mu.Lock()
	gone := d.closed && !d.handedOver
	if !d.closed && !d.handedOver { // for a closed stream, f is called below, so abort must not call it too
		d.forgetter = f
	}
	d.c.mu.Unlock()
	if gone { // the client has reset the stream or already has its response
		f.Forgotten()
	}
}

// singleMessage returns the message in a frame if the frame holds exactly one uncompressed message.
func (in *inbox) singleMessage(f *http2.DataFrame, limit int) ([]byte, bool) {
	b := f.Data()
	if len(in.messages) > 0 || in.prefixLen > 0 || len(b) < prefixBytes || len(b)-prefixBytes > limit ||
		b[0] != 0 || binary.BigEndian.Uint32(b[1:]) != uint32(len(b)-prefixBytes) {
		return nil, false
	}
	return b[prefixBytes:], true
}

// beginInlineCall starts an RPC for inline handling if the frame holds its whole request. If it returns true,
// serveInlineCall must follow. The caller holds conn.mu.
func (r *reader) beginInlineCall(x *stream, f *http2.DataFrame) bool {
	c := r.c
	if x.head.answerer == nil || !f.StreamEnded() || len(c.waiting) > 0 || c.isFull() {
		return false
	}
	message, ok := x.inbox.singleMessage(f, c.s.o.AtOnceBytes)
	if !ok {
		return false
	}
	x.finishRequest()
	r.withDeadline = removeStream(r.withDeadline, x)
	x.inbox.ended, x.inbox.window, x.inbox.unread = true, 0, messageBytes+len(message)
	x.markComplete()
	x.start()
	x.updateUsage()
	r.toAnswer, r.inlineMessage = x, message
	return true
}

// serveInlineCall runs the RPC's InlineHandler, and falls back to the regular handler if that declines.
func (r *reader) answerInlineCall(x *stream) {
	response, o := x.head.answerer((*Deferred)(x), r.inlineMessage, r.response[:0])
	if o == AnsweredLater {
		return
	}
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case o == Answered:
		r.response = response
		wasOpen := !x.closed
		if x.endWith(finalMessage{copied: response}, succeeded); wasOpen && x.closed {
			x.reuse()
		}
	case x.closed:
		x.handlerReturned()
	default:
		x.running = false
		x.request = []message{{data: bytes.Clone(r.inlineMessage)}}
		x.makeContext()
		r.toStart = x
		r.admitNewCall()
	}
	if !r.hasNextFrame() {
		c.writeBeforeReading()
	}
}

// streamPool recycles streams. Without it, a single-key read costs about 10% more CPU (make bench
// WORKLOAD=get-1000).
var spareStreams = sync.Pool{New: func() any { return new(stream) }}

// recycle returns the stream of a finished inline RPC to streamPool. A stream with a context is not recycled,
// because a handler or timer may still refer to it.
func (x *stream) reuse() {
	if x.ctx == nil {
		spareStreams.Put(x)
	}
}

// Continue runs rest, which may block, on a worker goroutine and ends the RPC with its result. rest receives
// the same context as a regular handler, and the CancelListener is no longer called. If the client has
// already reset the stream, Continue ends the RPC and returns false.
func (d *Deferred) Continue(rest func(context.Context) (response any, err error)) bool {
	x, c := (*stream)(d), d.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.closed {
		x.handlerReturned()
		return false
	}
	x.forgetter, x.handedOver = nil, true
	x.makeContext()
	c.s.workers.do(function(func() {
		response, err := rest(x.handlerContext())
		x.answer(response, err, true)
	}))
	return true
}
