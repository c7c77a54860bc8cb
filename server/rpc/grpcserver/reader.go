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
	// readBufferBytes is large enough for several small requests. Every connection holds a buffer of this
	// size, even when idle.
	readBufferBytes = 4 << 10
	// maxHeaderBytes limits the header fields of a request, both before and after decoding.
	maxHeaderBytes = 1 << 20
	// maxCachedHeaders limits the number of parsed headers that a connection caches, and maxCachedHeaderBytes
	// limits their total size.
	maxHeads     = 64
	maxHeadBytes = 16 << 10
	// maxReusedFields is the largest capacity at which reader.fields is reused.
	maxReusedFields = 64
)

// reader is the state of the goroutine that reads a connection. No other goroutine uses it.
type reader struct {
	c        *conn
	buffered *bufio.Reader
	frames   *http2.Framer
	decoder  *hpack.Decoder

	// fields, fieldBytes and timeout describe the decoded header of the current request. timeout is separate
	// because it differs between RPCs. block collects a header block that spans several frames, and
	// blockBytes is its size including frame headers.
	fields      []hpack.HeaderField
	timeout     string
	fieldBytes  int
	packed      []byte
	packedBytes int
	endsStream  bool // the current header block has END_STREAM set

	// headerCache holds the header of the last RPC to each path, and headerCacheBytes is their total size.
	heads     map[string]*head
	headBytes int
	// cachedHeader is the entry of headerCache for the current fields, or nil if there is none.
	remembered  *head
	packedHeads packedHeads
	// uncreditedBytes is the data received since the last WINDOW_UPDATE for the connection.
	uncredited int
	// withDeadline holds new RPCs that have a deadline and an incomplete request, until watchDeadlines
	// processes them.
	withDeadline []*stream

	// handleFrame records work in these fields, which process does after releasing conn.mu: start an RPC,
	// abort an RPC that was reset, or serve inlineMessage on this goroutine. inlineMessage is valid until the
	// next frame is read.
	toStart, toAbort, toAnswer *stream
	inlineMessage              []byte
	// response is the reusable buffer for inline responses.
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

// exchangePreface reads the client's connection preface and queues the server's initial frames.
func (r *reader) greet() error {
	c := r.c
	_ = c.nc.SetReadDeadline(time.Now().Add(greetingTime)) // fails only if the connection is closed
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(r.buffered, preface); err != nil {
		return fmt.Errorf("read HTTP/2 connection preface: %w", err)
	}
	if !bytes.Equal(preface, []byte(http2.ClientPreface)) {
		return errors.New("invalid HTTP/2 connection preface")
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

// handleError resets the affected stream after a stream error. After any other error, it shuts the connection
// down and returns false.
func (r *reader) afterError(err error) bool {
	var mistake http2.StreamError
	if !errors.As(err, &mistake) {
		r.hangUp(err)
		return false
	}
	r.resetStream(mistake.StreamID, mistake.Code)
	return true
}

// process handles a frame, and then starts, aborts or serves inline the RPC that the frame belongs to.
func (r *reader) process(f http2.Frame) error {
	c := r.c
	c.mu.Lock()
	if c.queued() > unreadBytes {
		c.awaitWriter()
	}
	err := net.ErrClosed // close has already aborted all RPCs, so a new one would never be aborted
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

// awaitWriter blocks until the write buffer is below pauseReadingBytes. If that takes longer than
// SendTimeout, the client is dead or never reads, and the connection is closed. The caller holds mu.
func (c *conn) awaitWriter() {
	defer time.AfterFunc(c.s.o.UntakenTime, c.close).Stop()
	for c.queued() > unreadBytes && !c.closed {
		c.writeSoon()
		c.outTaken.Wait()
	}
}

// admitNewCall queues the RPC in toStart if it may not start yet. The caller holds conn.mu.
func (r *reader) admitNewCall() {
	if r.toStart != nil && !r.c.admit(r.toStart) {
		r.toStart = nil
	}
}

// watchDeadlines arms the deadlines of new RPCs whose requests are still incomplete. It runs only after all
// buffered frames are processed, because most requests are complete by then.
func (r *reader) watchDeadlines() {
	for i, x := range r.withDeadline {
		if x.unfinished {
			x.watchDeadline()
		}
		r.withDeadline[i] = nil
	}
	r.withDeadline = r.withDeadline[:0]
}

// serveInlineMessage responds to a stream message in place of the handler (see SetInlineMessageHandler).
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

// hasNextFrame reports whether the read buffer holds another complete frame.
func (r *reader) hasNextFrame() bool {
	n := r.buffered.Buffered()
	if n < frameHeaderBytes {
		return false
	}
	b, _ := r.buffered.Peek(3) // cannot fail: the bytes are buffered
	return n >= frameHeaderBytes+(int(b[0])<<16|int(b[1])<<8|int(b[2]))
}

// sendGoAwayForError reports a protocol violation in a GOAWAY frame and gives the client time to close the
// connection. Any other error means that the connection is broken, and nothing is sent.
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
	_, _ = io.Copy(io.Discard, c.nc) // see lingerTimeout
}

// handleFrame dispatches a frame by its type. The caller holds conn.mu.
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

// isIdle reports whether a stream is in HTTP/2's idle state, that is, the client has not opened it yet. A
// closing connection no longer tracks this and returns false.
func (c *conn) isIdle(id uint32) bool { return id > c.lastID && !c.leaving }

// drop discards an RPC that the client has reset, or whose stream the server is about to reset.
func (r *reader) drop(x *stream) {
	if x == nil {
		return
	}
	x.drop()
	r.c.forget(x)
	r.c.admitWaiting() // the RPC may have had an unread response
	r.toAbort = x
}

// resetStream resets a stream after a stream error.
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
		return nil // the connection is closing and has ignored this stream
	case x == nil || x.inbox.ended:
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	case x.final != nil: // the response is already being sent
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

// inlineMessage returns the message in a frame if the reader may serve it inline (see
// SetInlineMessageHandler). While earlier responses are unsent, messages go to the handler instead, because
// only SendMsg can block on a slow client.
func (x *stream) inlineMessage(f *http2.DataFrame) ([]byte, bool) {
	if x.inlineHandler == nil || !x.receiving || x.unsentLen > 0 || f.StreamEnded() {
		return nil, false
	}
	return x.inbox.singleMessage(f, x.c.s.o.MaxReceiveBytes)
}

// handleEndStream marks a request as complete, and starts the RPC if it was waiting for that.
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
