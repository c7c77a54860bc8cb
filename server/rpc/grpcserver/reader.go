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
	maxCachedHeaders     = 64
	maxCachedHeaderBytes = 16 << 10
	// maxReusedFields is the largest capacity at which connReader.headerFields is reused.
	maxReusedFields = 64
)

// reader is the state of the goroutine that reads a connection. No other goroutine uses it.
type reader struct {
	c        *conn
	buffered *bufio.Reader
	framer   *http2.Framer
	decoder  *hpack.Decoder

	// headerFields, headerFieldBytes and grpcTimeoutValue describe the decoded header of the current request.
	// grpcTimeoutValue is separate because it differs between RPCs. partialHeaderBlock collects a header
	// block that spans several frames, and headerBlockBytes is its size including frame headers.
	fields     []hpack.HeaderField
	timeout    string
	fieldBytes int
	block      []byte
	blockBytes int
	endsStream bool // the current header block has END_STREAM set

	// headerCache holds the header of the last RPC to each path, and headerCacheBytes is their total size.
	headerCache      map[string]*requestHeader
	headerCacheBytes int
	// cachedHeader is the entry of headerCache for the current fields, or nil if there is none.
	cachedHeader *requestHeader
	blockCache   headerBlockCache
	// uncreditedBytes is the data received since the last WINDOW_UPDATE for the connection.
	uncreditedBytes int
	// withDeadline holds new RPCs that have a deadline and an incomplete request, until watchDeadlines
	// processes them.
	withDeadline []*stream

	// handleFrame records work in these fields, which processFrame does after releasing conn.mu: start an
	// RPC, abort an RPC that was reset, or serve inlineMessage on this goroutine. inlineMessage is valid
	// until the next frame is read.
	toStart, toAbort, toServeInline *stream
	inlineMessage                   []byte
	// response is the reusable buffer for inline responses.
	response []byte
}

func newReader(c *conn) *reader {
	r := &reader{c: c, buffered: bufio.NewReaderSize(c, readBufferBytes), headerCache: map[string]*requestHeader{}, blockCache: headerBlockCache{}}
	r.framer = http2.NewFramer(nil, r.buffered)
	r.framer.SetReuseFrames()
	r.framer.SetMaxReadFrameSize(initialMaxFrame)
	r.decoder = hpack.NewDecoder(initialTableSize, r.onHeaderField)
	return r
}

// exchangePreface reads the client's connection preface and queues the server's initial frames.
func (r *reader) exchangePreface() error {
	c := r.c
	_ = c.nc.SetReadDeadline(time.Now().Add(prefaceTimeout)) // fails only if the connection is closed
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
	if limit := c.s.opts.MaxConcurrentStreams; limit != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: limit})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefaceDone = true
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteSettings(settings...) })
	c.sendWindowUpdate(0, connWindow-initialWindow)
	c.scheduleWrite()
	return nil
}

func (r *reader) run() {
	for {
		f, err := r.framer.ReadFrame()
		if err == nil {
			err = r.process(f)
		}
		if err != nil && !r.handleError(err) {
			return
		}
	}
}

// handleError resets the affected stream after a stream error. After any other error, it shuts the connection
// down and returns false.
func (r *reader) handleError(err error) bool {
	var streamErr http2.StreamError
	if !errors.As(err, &streamErr) {
		r.sendGoAwayForError(err)
		return false
	}
	r.resetStream(streamErr.StreamID, streamErr.Code)
	return true
}

// process handles a frame, and then starts, aborts or serves inline the RPC that the frame belongs to.
func (r *reader) process(f http2.Frame) error {
	c := r.c
	c.mu.Lock()
	if c.bufferedBytes() > pauseReadingBytes {
		c.awaitWriter()
	}
	err := net.ErrClosed // close has already aborted all RPCs, so a new one would never be aborted
	if !c.closed {
		err = r.handleFrame(f)
	}
	r.admitNewCall()
	if !r.hasNextFrame() {
		r.watchDeadlines()
		c.flushBeforeRead()
	}
	c.mu.Unlock()
	if x := r.toAbort; x != nil {
		r.toAbort = nil
		x.abort()
	}
	if x := r.toServeInline; x != nil {
		r.toServeInline = nil
		if x.isUnary() {
			r.serveInlineCall(x)
		} else {
			r.serveInlineMessage(x)
		}
	}
	if x := r.toStart; x != nil {
		r.toStart = nil
		c.s.workers.submit(x)
	}
	return err
}

// awaitWriter blocks until the write buffer is below pauseReadingBytes. If that takes longer than
// SendTimeout, the client is dead or never reads, and the connection is closed. The caller holds mu.
func (c *conn) awaitWriter() {
	defer time.AfterFunc(c.s.opts.SendTimeout, c.close).Stop()
	for c.bufferedBytes() > pauseReadingBytes && !c.closed {
		c.scheduleWrite()
		c.writeBufTaken.Wait()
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
		if x.awaitingRequest {
			x.watchDeadline()
		}
		r.withDeadline[i] = nil
	}
	r.withDeadline = r.withDeadline[:0]
}

// serveInlineMessage responds to a stream message in place of the handler (see SetInlineMessageHandler).
func (r *reader) serveInlineMessage(x *stream) {
	response, ok := x.inlineMessageHandler(r.inlineMessage, r.response[:0])
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case x.closed:
	case !ok:
		x.recvBuf.addMessage(message{data: bytes.Clone(r.inlineMessage)})
		x.updateUsage()
		wake(x.arrived)
	default:
		r.response = response
		x.queueCopy(response)
		if !r.hasNextFrame() {
			c.flushBeforeRead()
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
func (r *reader) sendGoAwayForError(err error) {
	var connErr http2.ConnectionError
	var pingErr tooManyPingsError
	code, debugData := http2.ErrCodeProtocol, ""
	switch {
	case errors.As(err, &pingErr):
		code, debugData = http2.ErrCodeEnhanceYourCalm, pingErr.Error()
	case errors.As(err, &connErr):
		code = http2.ErrCode(connErr)
	case errors.Is(err, http2.ErrFrameTooLarge):
		code = http2.ErrCodeFrameSize
	default:
		return
	}
	c := r.c
	_ = c.nc.SetDeadline(time.Now().Add(lingerTimeout)) // fails only if the connection is closed
	c.mu.Lock()
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastID, code, []byte(debugData)) })
	c.scheduleWrite()
	c.mu.Unlock()
	_, _ = io.Copy(io.Discard, c.nc) // see lingerTimeout
}

// handleFrame dispatches a frame by its type. The caller holds conn.mu.
func (r *reader) handleFrame(f http2.Frame) error {
	c := r.c
	switch f := f.(type) {
	case *http2.DataFrame:
		return r.handleData(f)
	case *http2.HeadersFrame:
		if f.HasPriority() && f.Priority.StreamDep == f.StreamID {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		r.fields, r.timeout, r.fieldBytes, r.blockBytes, r.endsStream = r.fields[:0], "", 0, 0, f.StreamEnded()
		return r.handleHeaderFragment(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.ContinuationFrame:
		return r.handleHeaderFragment(f.StreamID, f.HeaderBlockFragment(), f.HeadersEnded())
	case *http2.SettingsFrame:
		return r.handleSettings(f)
	case *http2.WindowUpdateFrame:
		return r.handleWindowUpdate(f)
	case *http2.PingFrame:
		return r.handlePing(f)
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
func (c *conn) isIdle(id uint32) bool { return id > c.lastID && !c.closing }

// drop discards an RPC that the client has reset, or whose stream the server is about to reset.
func (r *reader) drop(x *stream) {
	if x == nil {
		return
	}
	x.drop()
	r.c.deleteStream(x)
	r.c.admitWaiting() // the RPC may have had an unread response
	r.toAbort = x
}

// resetStream resets a stream after a stream error.
func (r *reader) resetStream(id uint32, code http2.ErrCode) {
	c := r.c
	c.mu.Lock()
	x := c.streams[id]
	r.drop(x)
	c.queueReset(id, code)
	c.scheduleWrite()
	c.mu.Unlock()
	if r.toAbort = nil; x != nil {
		x.abort()
	}
}

func (r *reader) handleData(f *http2.DataFrame) error {
	c, n := r.c, int(f.Length)
	if r.uncreditedBytes += n; r.uncreditedBytes >= connWindow/2 {
		c.sendWindowUpdate(0, r.uncreditedBytes)
		r.uncreditedBytes = 0
	}
	x := c.streams[f.StreamID]
	switch {
	case x == nil && c.isIdle(f.StreamID):
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case x == nil && (f.StreamID > c.lastID || c.reconnectForced):
		return nil // the connection is closing and has ignored this stream
	case x == nil || x.recvBuf.ended:
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	case x.finalStatus != nil: // the response is already being sent
		x.recvBuf.ended = f.StreamEnded()
		return nil
	}
	if x.recvBuf.window -= n; x.recvBuf.window < 0 {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	x.receivedBytes += int64(len(f.Data()))
	if want := x.reqHeader.contentLength; want >= 0 && (x.receivedBytes > want || f.StreamEnded() && x.receivedBytes < want) {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
	}
	if message, ok := x.inlineMessage(f); ok {
		x.updateUsage()
		c.extendWindow(x)
		r.toServeInline, r.inlineMessage = x, message
		return nil
	}
	if r.beginInlineCall(x, f) {
		return nil
	}
	st := x.recvBuf.add(f.Data(), c.s.opts.MaxReceiveBytes)
	if st == nil && x.isUnary() && len(x.recvBuf.messages) > 0 && (len(x.recvBuf.messages) > 1 || x.recvBuf.prefixLen > 0) {
		st = statusMultipleRequests
	}
	if st != nil {
		r.reject(x, st)
		return nil
	}
	x.updateUsage()
	if err := c.checkRequestBytes(x); err != nil {
		return err
	}
	if f.StreamEnded() {
		r.handleEndStream(x)
	} else if c.extendWindow(x); x.awaitingRequest && !x.needsCompleteRequest() {
		x.stopAwaitingRequest()
		x.ensureContext()
		r.toStart = x
	}
	wake(x.arrived)
	return nil
}

// inlineMessage returns the message in a frame if the reader may serve it inline (see
// SetInlineMessageHandler). While earlier responses are unsent, messages go to the handler instead, because
// only SendMsg can block on a slow client.
func (x *stream) inlineMessage(f *http2.DataFrame) ([]byte, bool) {
	if x.inlineMessageHandler == nil || !x.receiving || x.unsentBytes > 0 || f.StreamEnded() {
		return nil, false
	}
	return x.recvBuf.singleMessage(f, x.c.s.opts.MaxReceiveBytes)
}

// handleEndStream marks a request as complete, and starts the RPC if it was waiting for that.
func (r *reader) handleEndStream(x *stream) {
	x.recvBuf.ended, x.recvBuf.window = true, 0
	wake(x.arrived)
	if x.awaitingRequest {
		x.stopAwaitingRequest()
		x.ensureContext()
		r.toStart = x
	}
	if x.isUnary() {
		x.request, x.recvBuf.messages = x.recvBuf.messages, nil
		x.markComplete()
	}
}

func (r *reader) reject(x *stream, st *status.Status) {
	r.c.reject(x, st)
	r.toAbort = x
}

// sendWindowUpdate lets the client send n more bytes on a stream, or on the connection if id is 0.
func (c *conn) sendWindowUpdate(id uint32, n int) {
	if !c.closed {
		b := appendFrameHeader(c.writeBuffer(), 4, http2.FrameWindowUpdate, 0, id)
		*c.writeBuf = binary.BigEndian.AppendUint32(b, uint32(n))
	}
}

func (r *reader) handleSettings(f *http2.SettingsFrame) error {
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
				if x.sendWindow += int64(s.Val) - c.peer.window; x.sendWindow > maxWindow {
					return http2.ConnectionError(http2.ErrCodeFlowControl)
				}
			}
			c.peer.window = int64(s.Val)
		case http2.SettingMaxFrameSize:
			c.peer.maxFrame = int(min(s.Val, maxWriteBufferBytes))
		case http2.SettingHeaderTableSize:
			c.headerEncoder.resize(s.Val)
		case http2.SettingMaxHeaderListSize:
			c.headerEncoder.limit = int(s.Val)
		}
		return nil
	})
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteSettingsAck() })
	c.sendParked()
	return err
}

func (r *reader) handleWindowUpdate(f *http2.WindowUpdateFrame) error {
	c := r.c
	if f.StreamID == 0 {
		if c.sendWindow += int64(f.Increment); c.sendWindow > maxWindow {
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
	if x.sendWindow += int64(f.Increment); x.sendWindow > maxWindow {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	c.sendParked()
	return nil
}
