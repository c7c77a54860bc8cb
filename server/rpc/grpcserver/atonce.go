package grpcserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// AtOnce returns an Answerer for the calls of a method that have the same header fields. ctx
// carries their metadata and peer. If the method's handler has to serve these calls, AtOnce
// returns nil.
type AtOnce func(ctx context.Context) Answerer

// Answerer answers a call without a handler, on the goroutine that reads the connection. So it
// must never wait. It appends the encoded response to the slice to, and keeps neither that
// slice nor the encoded request. A connection calls its Answerers one at a time.
type Answerer func(d *Deferred, request, to []byte) (response []byte, o Outcome)

// Outcome says how an Answerer has dealt with a call.
type Outcome int

const (
	// ForHandler: the method's handler has to serve the call.
	ForHandler Outcome = iota
	// Answered: the Answerer returned the response.
	Answered
	// AnsweredLater: the Deferred answers the call, or has already answered it.
	AnsweredLater
)

// Deferred is a unary call that an Answerer answers later.
type Deferred stream

// Go runs f on another goroutine. The server waits for it when it stops.
func (d *Deferred) Go(f func()) { d.c.s.workers.do(function(f)) }

// Deadline is when the client gives up; zero: never.
func (d *Deferred) Deadline() time.Time { return d.deadline }

// Answer ends the call with a response or an error. It does not wait for the client. Once both Forget and
// Answer have been called, the stream may serve another call. Only a call whose Forgetter is called may be
// answered twice.
func (d *Deferred) Answer(response any, err error) { (*stream)(d).answer(response, err, false) }

// Forgetter learns that the client no longer waits for an answer. Forgotten is called once.
type Forgetter interface{ Forgotten() }

// Forget calls f.Forgotten if the client resets the call before a handler takes it over, or if the call has
// ended already. Call it at most once. Afterwards, use d only to end the call.
func (d *Deferred) Forget(f Forgetter) {
	d.c.mu.Lock()
	gone := d.closed && !d.handedOver
	if !d.closed && !d.handedOver { // if the call is closed, abort must not find f as well
		d.forgetter = f
	}
	d.c.mu.Unlock()
	if gone { // the client has reset the call, or has got its answer
		f.Forgotten()
	}
}

// singleMessage returns the message of a frame that holds exactly one uncompressed message.
func (in *inbox) singleMessage(f *http2.DataFrame, limit int) ([]byte, bool) {
	b := f.Data()
	if len(in.messages) > 0 || in.prefixLen > 0 || len(b) < prefixBytes || len(b)-prefixBytes > limit ||
		b[0] != 0 || binary.BigEndian.Uint32(b[1:]) != uint32(len(b)-prefixBytes) {
		return nil, false
	}
	return b[prefixBytes:], true
}

// beginInlineCall starts a call that an Answerer may answer, if the frame holds its whole
// request. It returns true if the caller now has to call answerInlineCall. The caller holds mu.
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

// answerInlineCall has the Answerer answer a call, or leaves the call to its handler.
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

// spareStreams are streams that nobody refers to. Without them, a read of one key costs about a tenth more CPU
// (make bench WORKLOAD=get-1000).
var spareStreams = sync.Pool{New: func() any { return new(stream) }}

// reuse keeps the stream for another call. It is for inline calls that have been answered. A stream with a
// context is not kept, since a handler or a timer may still use it.
func (x *stream) reuse() {
	if x.ctx == nil {
		spareStreams.Put(x)
	}
}

// Continue lets another goroutine end the call with the result of rest, which may wait. rest gets the
// context that a handler would get. From now on, the call's Forgetter is no longer called. If the client has
// reset the call already, Continue ends it and returns false.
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
