package grpcserver

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/status"
)

const (
	// readBufferBytes holds several small requests. Each connection keeps a buffer of this size,
	// even when it is idle.
	readBufferBytes = 4 << 10
	// maxHeaderBytes limits the header fields of a request, both before and after decoding.
	maxHeaderBytes = 1 << 20
	// maxHeads limits the heads that a connection remembers, and maxHeadBytes limits the size of
	// all their fields together.
	maxHeads     = 64
	maxHeadBytes = 16 << 10
	// maxReusedFields is the capacity up to which reader.fields is used again.
	maxReusedFields = 64
)

// reader is the state of the goroutine that reads a connection. No other goroutine uses it.
type reader struct {
	c        *conn
	buffered *bufio.Reader
	frames   *http2.Framer
	decoder  *hpack.Decoder

	// fields, fieldBytes and timeout are the decoded header fields of the current request.
	// timeout is separate because it differs from call to call. packed collects the encoded
	// block if it comes in several frames, and packedBytes is its size with its frame headers.
	fields      []hpack.HeaderField
	timeout     string
	fieldBytes  int
	packed      []byte
	packedBytes int
	endsStream  bool // the stream ends with this header block

	// heads holds the head of the last call to each path. headBytes is the size of all of them.
	heads     map[string]*head
	headBytes int
	// remembered is the head for the current header fields, or nil if it is not in heads.
	remembered  *head
	packedHeads packedHeads
	// uncredited is the data received since the last update of the connection's window.
	uncredited int
	// withDeadline holds new calls that have a deadline and wait for the rest of their request,
	// until watchDeadlines handles them.
	withDeadline []*stream

	// handle leaves work in these fields, and process does it once conn.mu is released: start a
	// call, abort a call that was reset, or answer inlineMessage on this goroutine. inlineMessage
	// is valid until the next frame is read.
	toStart, toAbort, toAnswer *stream
	inlineMessage              []byte
	// response is the buffer for answers from this goroutine.
	response []byte
}

func newReader(c *conn) *reader {
	r := &reader{c: c, buffered: bufio.NewReaderSize(c, readBufferBytes), heads: map[string]*head{}, packedHeads: packedHeads{}}
	r.frames = http2.NewFramer(nil, r.buffered)
	r.frames.SetReuseFrames()
	r.frames.SetMaxReadFrameSize(initialMaxFrame)
	r.decoder = hpack.NewDecoder(initialTableSize, r.field)
	return r
}

// greet reads the client's preface and sends the first frames.
func (r *reader) greet() error {
	c := r.c
	_ = c.nc.SetReadDeadline(time.Now().Add(greetingTime)) // fails only if the connection is closed
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(r.buffered, preface); err != nil {
		return fmt.Errorf("read the preface: %w", err)
	}
	if !bytes.Equal(preface, []byte(http2.ClientPreface)) {
		return errors.New("the client does not speak HTTP/2")
	}
	_ = c.nc.SetReadDeadline(time.Time{})
	settings := []http2.Setting{
		{ID: http2.SettingInitialWindowSize, Val: streamWindow},
		{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBytes},
	}
	if most := c.s.o.MaxConcurrentStreams; most != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: most})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.greeted = true
	c.frame(func(fr *http2.Framer) error { return fr.WriteSettings(settings...) })
	c.sendWindowUpdate(0, connWindow-initialWindow)
	c.writeSoon()
	return nil
}

func (r *reader) run() {
	for {
		f, err := r.frames.ReadFrame()
		if err == nil {
			err = r.process(f)
		}
		if err != nil && !r.afterError(err) {
			return
		}
	}
}

// afterError resets the stream that an error belongs to. If the error concerns the whole
// connection, afterError hangs up and returns false.
func (r *reader) afterError(err error) bool {
	var mistake http2.StreamError
	if !errors.As(err, &mistake) {
		r.hangUp(err)
		return false
	}
	r.resetStream(mistake.StreamID, mistake.Code)
	return true
}

// process handles a frame. Then it starts, aborts or answers the call that the frame concerns.
func (r *reader) process(f http2.Frame) error {
	c := r.c
	c.mu.Lock()
	if c.queued() > unreadBytes {
		c.awaitWriter()
	}
	err := net.ErrClosed // close has aborted all calls, so nobody would abort a new one
	if !c.closed {
		err = r.handle(f)
	}
	r.admitNewCall()
	if !r.hasNextFrame() {
		r.watchDeadlines()
		c.writeBeforeReading()
	}
	c.mu.Unlock()
	if x := r.toAbort; x != nil {
		r.toAbort = nil
		x.abort()
	}
	if x := r.toAnswer; x != nil {
		r.toAnswer = nil
		if x.isUnary() {
			r.answerInlineCall(x)
		} else {
			r.answerInlineMessage(x)
		}
	}
	if x := r.toStart; x != nil {
		r.toStart = nil
		c.s.workers.do(x)
	}
	return err
}

// awaitWriter waits until the client has taken more of the replies. A client that takes nothing for
// too long is gone, or only sends. The caller holds mu.
func (c *conn) awaitWriter() {
	defer time.AfterFunc(c.s.o.UntakenTime, c.close).Stop()
	for c.queued() > unreadBytes && !c.closed {
		c.writeSoon()
		c.outTaken.Wait()
	}
}

// admitNewCall queues the call in toStart if it may not start yet. The caller holds mu.
func (r *reader) admitNewCall() {
	if r.toStart != nil && !r.c.admit(r.toStart) {
		r.toStart = nil
	}
}

// watchDeadlines watches the deadlines of new calls whose requests are still incomplete. It is
// called once all data that has arrived is processed, because most requests are complete by then.
func (r *reader) watchDeadlines() {
	for i, x := range r.withDeadline {
		if x.unfinished {
			x.watchDeadline()
		}
		r.withDeadline[i] = nil
	}
	r.withDeadline = r.withDeadline[:0]
}

// answerInlineMessage answers a message in place of the stream's handler (see AnswerAtOnce).
func (r *reader) answerInlineMessage(x *stream) {
	response, ok := x.inlineHandler(r.inlineMessage, r.response[:0])
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case x.closed:
	case !ok:
		x.inbox.addMessage(message{data: bytes.Clone(r.inlineMessage)})
		x.updateUsage()
		wake(x.arrived)
	default:
		r.response = response
		x.queueCopy(response)
		if !r.hasNextFrame() {
			c.writeBeforeReading()
		}
	}
}

// hasNextFrame tells whether the buffer holds another complete frame.
func (r *reader) hasNextFrame() bool {
	n := r.buffered.Buffered()
	if n < frameHeaderBytes {
		return false
	}
	b, _ := r.buffered.Peek(3) // cannot fail: the bytes are buffered
	return n >= frameHeaderBytes+(int(b[0])<<16|int(b[1])<<8|int(b[2]))
}

// hangUp tells the client which rule it broke, and gives it time to hang up. After any other error
// the connection has failed, and hangUp does nothing.
func (r *reader) hangUp(err error) {
	var rule http2.ConnectionError
	var calm tooManyPings
	code, why := http2.ErrCodeProtocol, ""
	switch {
	case errors.As(err, &calm):
		code, why = http2.ErrCodeEnhanceYourCalm, calm.Error()
	case errors.As(err, &rule):
		code = http2.ErrCode(rule)
	case errors.Is(err, http2.ErrFrameTooLarge):
		code = http2.ErrCodeFrameSize
	default:
		return
	}
	c := r.c
	_ = c.nc.SetDeadline(time.Now().Add(lingerTime)) // fails only if the connection is closed
	c.mu.Lock()
	c.frame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastID, code, []byte(why)) })
	c.writeSoon()
	c.mu.Unlock()
	_, _ = io.Copy(io.Discard, c.nc) // see lingerTime
}

// handle handles a frame while process holds mu.
func (r *reader) handle(f http2.Frame) error {
	c := r.c
	switch f := f.(type) {
	case *http2.DataFrame:
		return r.data(f)
	case *http2.HeadersFrame:
		if f.HasPriority() && f.Priority.StreamDep == f.StreamID {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		r.fields, r.timeout, r.fieldBytes, r.packedBytes, r.endsStream = r.fields[:0], "", 0, 0, f.StreamEnded()
		return r.fragment(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.ContinuationFrame:
		return r.fragment(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.SettingsFrame:
		return r.settings(f)
	case *http2.WindowUpdateFrame:
		return r.windowUpdate(f)
	case *http2.PingFrame:
		return r.ping(f)
	case *http2.RSTStreamFrame:
		if c.isIdle(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		r.drop(c.streams[f.StreamID])
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	return nil
}

// isIdle tells whether a stream is idle, which means that the client has never used it. A leaving
// connection no longer knows this, and isIdle returns false.
func (c *conn) isIdle(id uint32) bool { return id > c.lastID && !c.leaving }

// drop ends a call that the client has reset, or whose stream the server is about to reset.
func (r *reader) drop(x *stream) {
	if x == nil {
		return
	}
	x.drop()
	r.c.forget(x)
	r.c.admitWaiting() // the call may have had an unread answer
	r.toAbort = x
}

// resetStream ends a stream on which the client broke the rules.
func (r *reader) resetStream(id uint32, code http2.ErrCode) {
	c := r.c
	c.mu.Lock()
	x := c.streams[id]
	r.drop(x)
	c.reset(id, code)
	c.writeSoon()
	c.mu.Unlock()
	if r.toAbort = nil; x != nil {
		x.abort()
	}
}

func (r *reader) data(f *http2.DataFrame) error {
	c, n := r.c, int(f.Length)
	if r.uncredited += n; r.uncredited >= connWindow/2 {
		c.sendWindowUpdate(0, r.uncredited)
		r.uncredited = 0
	}
	x := c.streams[f.StreamID]
	switch {
	case x == nil && c.isIdle(f.StreamID):
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case x == nil && (f.StreamID > c.lastID || c.dismissed):
		return nil // the connection is leaving and has ignored this call
	case x == nil || x.inbox.ended:
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	case x.final != nil: // the answer is on its way
		x.inbox.ended = f.StreamEnded()
		return nil
	}
	if x.inbox.window -= n; x.inbox.window < 0 {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	x.received += int64(len(f.Data()))
	if want := x.head.length; want >= 0 && (x.received > want || f.StreamEnded() && x.received < want) {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
	}
	if message, ok := x.inlineMessage(f); ok {
		x.updateUsage()
		c.extendWindow(x)
		r.toAnswer, r.inlineMessage = x, message
		return nil
	}
	if r.beginInlineCall(x, f) {
		return nil
	}
	st := x.inbox.add(f.Data(), c.s.o.MaxReceiveBytes)
	if st == nil && x.isUnary() && len(x.inbox.messages) > 0 && (len(x.inbox.messages) > 1 || x.inbox.prefixLen > 0) {
		st = errManyRequests
	}
	if st != nil {
		r.refuse(x, st)
		return nil
	}
	x.updateUsage()
	if err := c.checkRequestBytes(x); err != nil {
		return err
	}
	if f.StreamEnded() {
		r.requestEnds(x)
	} else if c.extendWindow(x); x.unfinished && !x.needsCompleteRequest() {
		x.finishRequest()
		x.makeContext()
		r.toStart = x
	}
	wake(x.arrived)
	return nil
}

// inlineMessage returns the message of a frame if the reader may answer it (see AnswerAtOnce). If
// earlier answers are still unsent, the message goes to the handler, because SendMsg can wait for a
// slow client.
func (x *stream) inlineMessage(f *http2.DataFrame) ([]byte, bool) {
	if x.inlineHandler == nil || !x.receiving || x.unsentLen > 0 || f.StreamEnded() {
		return nil, false
	}
	return x.inbox.singleMessage(f, x.c.s.o.MaxReceiveBytes)
}

// requestEnds marks a request as complete, and starts its call if it has waited for this.
func (r *reader) requestEnds(x *stream) {
	x.inbox.ended, x.inbox.window = true, 0
	wake(x.arrived)
	if x.unfinished {
		x.finishRequest()
		x.makeContext()
		r.toStart = x
	}
	if x.isUnary() {
		x.request, x.inbox.messages = x.inbox.messages, nil
		x.markComplete()
	}
}

func (r *reader) refuse(x *stream, st *status.Status) {
	r.c.refuse(x, st)
	r.toAbort = x
}

// sendWindowUpdate lets the client send n more bytes on a stream, or on the connection if id is 0.
func (c *conn) sendWindowUpdate(id uint32, n int) {
	if !c.closed {
		b := appendFrame(c.outBuffer(), 4, http2.FrameWindowUpdate, 0, id)
		*c.out = binary.BigEndian.AppendUint32(b, uint32(n))
	}
}

func (r *reader) settings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	c := r.c
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			for _, x := range c.streams {
				if x.window += int64(s.Val) - c.peer.window; x.window > maxWindow {
					return http2.ConnectionError(http2.ErrCodeFlowControl)
				}
			}
			c.peer.window = int64(s.Val)
		case http2.SettingMaxFrameSize:
			c.peer.maxFrame = int(min(s.Val, outBytes))
		case http2.SettingHeaderTableSize:
			c.fields.resize(s.Val)
		case http2.SettingMaxHeaderListSize:
			c.fields.limit = int(s.Val)
		}
		return nil
	})
	c.frame(func(fr *http2.Framer) error { return fr.WriteSettingsAck() })
	c.sendParked()
	return err
}

func (r *reader) windowUpdate(f *http2.WindowUpdateFrame) error {
	c := r.c
	if f.StreamID == 0 {
		if c.window += int64(f.Increment); c.window > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		c.sendParked()
		return nil
	}
	x := c.streams[f.StreamID]
	if x == nil {
		if c.isIdle(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return nil
	}
	if x.window += int64(f.Increment); x.window > maxWindow {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	c.sendParked()
	return nil
}
