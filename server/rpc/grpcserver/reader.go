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
	// readBufferBytes is the size of a connection's read buffer. It fits several small requests, and is kept
	// small because idle connections hold one too.
	readBufferBytes = 4 << 10
	// maxHeaderBytes limits the header fields of a request, both before and after decoding.
	maxHeaderBytes = 1 << 20
	// maxCachedHeaders limits the number of parsed request headers that a connection caches.
	maxCachedHeaders = 64
	// maxCachedHeaderBytes limits the total size of the parsed request headers that a connection caches.
	maxCachedHeaderBytes = 16 << 10
	// maxRetainedHeaderFields is the largest capacity of the connReader.headerFields slice that is kept for the
	// next request. A larger slice is freed.
	maxRetainedHeaderFields = 64
)

// connReader is the state of the goroutine that reads a connection. No other goroutine uses it.
type connReader struct {
	conn         *conn
	bufReader    *bufio.Reader
	framer       *http2.Framer
	hpackDecoder *hpack.Decoder

	// headerFields holds the decoded header fields of the current request, except grpc-timeout.
	headerFields []hpack.HeaderField
	// grpcTimeoutValue is the current request's grpc-timeout field. It differs between RPCs, so it is kept out of
	// headerFields to let RPCs share a cached header.
	grpcTimeoutValue string
	// headerFieldBytes is the decoded size of all header fields of the current request.
	headerFieldBytes int
	// partialHeaderBlock collects a header block that spans several frames.
	partialHeaderBlock []byte
	// headerBlockBytes is the encoded size of the current header block, including its frame headers.
	headerBlockBytes int
	headerEndsStream bool // the current header block has END_STREAM set

	// lastHeaderByPath caches the parsed header of the last RPC to each :path.
	lastHeaderByPath map[string]*requestHeader
	// cachedHeaderBytes is the total size of the headers in lastHeaderByPath.
	cachedHeaderBytes int
	// currentCachedHeader is the cached parsed header that the current request uses, or nil if the request's
	// header is not in lastHeaderByPath.
	currentCachedHeader *requestHeader
	headerBlockCache    headerBlockCache
	// bytesSinceWindowUpdate is the data received since the last WINDOW_UPDATE for the connection.
	bytesSinceWindowUpdate int
	// streamsNeedingDeadlineTimer holds new RPCs that have a deadline but whose request has not fully arrived.
	// armDeadlineTimers starts their deadline timers once all buffered frames are processed.
	streamsNeedingDeadlineTimer []*stream

	// handleFrame runs under conn.mu, and records in these fields the work that processFrame must do after
	// releasing the lock: start an RPC's handler, cancel one, or serve an RPC on this goroutine.
	streamToStart, streamToAbort, streamToServeInline *stream
	// inlineMessage is the received message that the reader goroutine is about to handle itself, on the
	// stream streamToServeInline. It is valid until the next frame is read.
	inlineMessage []byte
	// inlineResponseBuf is a reusable buffer for the responses that are built on this goroutine.
	inlineResponseBuf []byte
}

func newConnReader(c *conn) *connReader {
	r := &connReader{
		conn: c, bufReader: bufio.NewReaderSize(c, readBufferBytes), lastHeaderByPath: map[string]*requestHeader{},
		headerBlockCache: headerBlockCache{},
	}
	r.framer = http2.NewFramer(nil, r.bufReader)
	r.framer.SetReuseFrames()
	r.framer.SetMaxReadFrameSize(initialMaxFrameBytes)
	r.hpackDecoder = hpack.NewDecoder(initialHPACKTableBytes, r.onHeaderField)
	return r
}

// exchangePreface reads the client's connection preface and queues the server's initial frames.
func (r *connReader) exchangePreface() error {
	c := r.conn
	// The error is ignored, because the call fails only if the connection is already closed.
	_ = c.netConn.SetReadDeadline(time.Now().Add(prefaceTimeout))
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(r.bufReader, preface); err != nil {
		return fmt.Errorf("read HTTP/2 connection preface: %w", err)
	}
	if !bytes.Equal(preface, []byte(http2.ClientPreface)) {
		return errors.New("invalid HTTP/2 connection preface")
	}
	_ = c.netConn.SetReadDeadline(time.Time{})
	settings := []http2.Setting{
		{ID: http2.SettingInitialWindowSize, Val: streamRecvWindowBytes},
		{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBytes},
	}
	if limit := c.server.opts.MaxConcurrentStreams; limit != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: limit})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefaceExchanged = true
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteSettings(settings...) })
	c.sendWindowUpdate(0, connRecvWindowBytes-initialWindowBytes)
	c.scheduleWrite()
	return nil
}

func (r *connReader) run() {
	for {
		f, err := r.framer.ReadFrame()
		if err == nil {
			err = r.processFrame(f)
		}
		if err != nil && !r.handleError(err) {
			return
		}
	}
}

// handleError resets the affected stream after a stream error. After any other error, it shuts the connection
// down and returns false.
func (r *connReader) handleError(err error) bool {
	var streamErr http2.StreamError
	if !errors.As(err, &streamErr) {
		r.sendGoAwayForError(err)
		return false
	}
	r.resetStream(streamErr.StreamID, streamErr.Code)
	return true
}

// processFrame handles a frame. After releasing conn.mu, it starts or cancels the frame's RPC if necessary,
// or serves the RPC directly on this goroutine.
func (r *connReader) processFrame(f http2.Frame) error {
	c := r.conn
	c.mu.Lock()
	if c.writeBufLen() > writeBufferHighWatermarkBytes {
		c.waitForWriteBufferSpace()
	}
	// Do not start an RPC on a closed connection: closing has already canceled all RPCs, so a new one would
	// never be canceled.
	err := net.ErrClosed
	if !c.closed {
		err = r.handleFrame(f)
	}
	r.admitNewCall()
	if !r.hasNextFrame() {
		r.armDeadlineTimers()
		c.flushBeforeRead()
	}
	c.mu.Unlock()
	if x := r.streamToAbort; x != nil {
		r.streamToAbort = nil
		x.cancelHandler()
	}
	if x := r.streamToServeInline; x != nil {
		r.streamToServeInline = nil
		if x.isUnary() {
			r.serveInlineCall(x)
		} else {
			r.serveInlineMessage(x)
		}
	}
	if x := r.streamToStart; x != nil {
		r.streamToStart = nil
		c.server.workers.submit(x)
	}
	return err
}

// waitForWriteBufferSpace blocks until the write buffer is below writeBufferHighWatermarkBytes. If that takes longer than
// SendTimeout, the client is dead or never reads, and the connection is closed. The caller holds mu.
func (c *conn) waitForWriteBufferSpace() {
	defer time.AfterFunc(c.server.opts.SendTimeout, c.close).Stop()
	for c.writeBufLen() > writeBufferHighWatermarkBytes && !c.closed {
		c.scheduleWrite()
		c.writeBufTakenCond.Wait()
	}
}

// admitNewCall checks the new RPC in r.streamToStart against the connection's resource limits. If they are
// exceeded, it queues the RPC for later and clears r.streamToStart. The caller holds conn.mu.
func (r *connReader) admitNewCall() {
	if r.streamToStart != nil && !r.conn.admitOrQueueRPC(r.streamToStart) {
		r.streamToStart = nil
	}
}

// armDeadlineTimers starts the deadline timers of new RPCs whose request has not fully arrived. It runs only
// after all buffered frames are processed, because most requests are complete by then and need no timer.
func (r *connReader) armDeadlineTimers() {
	for i, x := range r.streamsNeedingDeadlineTimer {
		if x.awaitingRequest {
			x.armDeadlineTimer()
		}
		r.streamsNeedingDeadlineTimer[i] = nil
	}
	r.streamsNeedingDeadlineTimer = r.streamsNeedingDeadlineTimer[:0]
}

// serveInlineMessage responds to a message of a streaming RPC on the goroutine that reads the connection,
// without waking the RPC's handler (see SetInlineMessageHandler).
func (r *connReader) serveInlineMessage(x *stream) {
	response, ok := x.inlineMessageHandler(r.inlineMessage, r.inlineResponseBuf[:0])
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case x.closed:
	case !ok:
		x.recvBuf.addMessage(encodedMessage{data: bytes.Clone(r.inlineMessage)})
		x.updateRequestMemoryUsage()
		signalNonBlocking(x.messageArrivedCh)
	default:
		r.inlineResponseBuf = response
		x.queueMessageCopy(response)
		if !r.hasNextFrame() {
			c.flushBeforeRead()
		}
	}
}

// hasNextFrame reports whether the read buffer holds another complete frame.
func (r *connReader) hasNextFrame() bool {
	n := r.bufReader.Buffered()
	if n < frameHeaderBytes {
		return false
	}
	b, _ := r.bufReader.Peek(3) // Peek cannot fail, because the bytes are already buffered
	return n >= frameHeaderBytes+(int(b[0])<<16|int(b[1])<<8|int(b[2]))
}

// sendGoAwayForError reports a protocol violation in a GOAWAY frame and gives the client time to close the
// connection. Any other error means that the connection is broken, and nothing is sent.
func (r *connReader) sendGoAwayForError(err error) {
	var connErr http2.ConnectionError
	var pingErr tooManyPingsError
	code := http2.ErrCodeProtocol
	debugData := ""
	switch {
	case errors.As(err, &pingErr):
		code = http2.ErrCodeEnhanceYourCalm
		debugData = pingErr.Error()
	case errors.As(err, &connErr):
		code = http2.ErrCode(connErr)
	case errors.Is(err, http2.ErrFrameTooLarge):
		code = http2.ErrCodeFrameSize
	default:
		return
	}
	c := r.conn
	// The error is ignored, because the call fails only if the connection is already closed.
	_ = c.netConn.SetDeadline(time.Now().Add(closeLingerTimeout))
	c.mu.Lock()
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastStreamID, code, []byte(debugData)) })
	c.scheduleWrite()
	c.mu.Unlock()
	// Wait for the client to close, because closing with unread data could make it lose the GOAWAY frame.
	_, _ = io.Copy(io.Discard, c.netConn)
}

// handleFrame dispatches a frame by its type. The caller holds conn.mu.
func (r *connReader) handleFrame(f http2.Frame) error {
	c := r.conn
	switch f := f.(type) {
	case *http2.DataFrame:
		return r.handleData(f)
	case *http2.HeadersFrame:
		if f.HasPriority() && f.Priority.StreamDep == f.StreamID {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		r.headerFields = r.headerFields[:0]
		r.grpcTimeoutValue = ""
		r.headerFieldBytes = 0
		r.headerBlockBytes = 0
		r.headerEndsStream = f.StreamEnded()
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
		if c.isIdleStream(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		r.discardStream(c.streamByID[f.StreamID])
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	return nil
}

// isIdleStream reports whether a stream is in HTTP/2's idle state, that is, the client has not opened it yet. A
// closing connection no longer tracks this and returns false.
func (c *conn) isIdleStream(id uint32) bool { return id > c.lastStreamID && !c.sentFinalGoAway }

// discardStream discards an RPC that the client has reset, or whose stream the server is about to reset.
func (r *connReader) discardStream(x *stream) {
	if x == nil {
		return
	}
	x.closeWithoutSending()
	r.conn.deleteStream(x)
	// Dropping the RPC's unread response may have brought the connection back within its limits.
	r.conn.admitWaitingRPCs()
	r.streamToAbort = x
}

// resetStream resets a stream after a stream error.
func (r *connReader) resetStream(id uint32, code http2.ErrCode) {
	c := r.conn
	c.mu.Lock()
	x := c.streamByID[id]
	r.discardStream(x)
	c.queueRSTStream(id, code)
	c.scheduleWrite()
	c.mu.Unlock()
	if r.streamToAbort = nil; x != nil {
		x.cancelHandler()
	}
}

func (r *connReader) handleData(f *http2.DataFrame) error {
	c := r.conn
	n := int(f.Length)
	if r.bytesSinceWindowUpdate += n; r.bytesSinceWindowUpdate >= connRecvWindowBytes/2 {
		c.sendWindowUpdate(0, r.bytesSinceWindowUpdate)
		r.bytesSinceWindowUpdate = 0
	}
	x := c.streamByID[f.StreamID]
	switch {
	case x == nil && c.isIdleStream(f.StreamID):
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case x == nil && f.StreamID > c.lastStreamID, x == nil && c.reconnectForced:
		return nil // ignore the data: the connection is closing, and the server has ignored or already reset this stream
	case x == nil || x.recvBuf.receivedEndStream:
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	case x.finalStatus != nil: // the RPC has ended and its response is being sent, so discard further request data
		x.recvBuf.receivedEndStream = f.StreamEnded()
		return nil
	}
	if x.recvBuf.recvWindowBytes -= n; x.recvBuf.recvWindowBytes < 0 {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	x.receivedBytes += int64(len(f.Data()))
	if want := x.reqHeader.contentLength; want >= 0 {
		tooLong := x.receivedBytes > want
		tooShort := f.StreamEnded() && x.receivedBytes < want
		if tooLong || tooShort {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
	}
	if message, ok := x.extractMessageForInlineHandler(f); ok {
		x.updateRequestMemoryUsage()
		c.extendRecvWindow(x)
		r.streamToServeInline = x
		r.inlineMessage = message
		return nil
	}
	if r.beginInlineCall(x, f) {
		return nil
	}
	st := x.recvBuf.appendData(f.Data(), c.server.opts.MaxRecvMessageBytes)
	if st == nil && x.isUnary() && len(x.recvBuf.messages) > 0 {
		beganSecondMessage := len(x.recvBuf.messages) > 1 || x.recvBuf.receivedPrefixBytes > 0
		if beganSecondMessage {
			st = statusMultipleRequests
		}
	}
	if st != nil {
		r.rejectStream(x, st)
		return nil
	}
	x.updateRequestMemoryUsage()
	if err := c.checkRequestMemoryLimit(x); err != nil {
		return err
	}
	if f.StreamEnded() {
		r.handleEndStream(x)
	} else if c.extendRecvWindow(x); x.awaitingRequest && !x.needsCompleteRequest() {
		x.stopAwaitingRequest()
		x.ensureContext()
		r.streamToStart = x
	}
	signalNonBlocking(x.messageArrivedCh)
	return nil
}

// extractMessageForInlineHandler returns the gRPC message in a DATA frame if the reader goroutine may respond to it
// without waking the RPC's handler (see SetInlineMessageHandler). That is not allowed while earlier responses
// are unsent, because the reader goroutine must not block on a slow client.
func (x *stream) extractMessageForInlineHandler(f *http2.DataFrame) ([]byte, bool) {
	if x.inlineMessageHandler == nil || !x.isBlockedInRecvMsg || x.unsentBytes > 0 || f.StreamEnded() {
		return nil, false
	}
	return x.recvBuf.extractSingleMessage(f, x.conn.server.opts.MaxRecvMessageBytes)
}

// handleEndStream marks a request as complete, and starts the RPC if it was waiting for that.
func (r *connReader) handleEndStream(x *stream) {
	x.recvBuf.receivedEndStream = true
	x.recvBuf.recvWindowBytes = 0
	signalNonBlocking(x.messageArrivedCh)
	if x.awaitingRequest {
		x.stopAwaitingRequest()
		x.ensureContext()
		r.streamToStart = x
	}
	if x.isUnary() {
		x.unaryRequest = x.recvBuf.messages
		x.recvBuf.messages = nil
		x.markRequestComplete()
	}
}

func (r *connReader) rejectStream(x *stream, st *status.Status) {
	r.conn.rejectStream(x, st)
	r.streamToAbort = x
}

// sendWindowUpdate lets the client send n more bytes on a stream, or on the connection if id is 0.
func (c *conn) sendWindowUpdate(id uint32, n int) {
	if !c.closed {
		b := appendFrameHeader(c.ensureWriteBuffer(), 4, http2.FrameWindowUpdate, 0, id)
		*c.writeBuf = binary.BigEndian.AppendUint32(b, uint32(n))
	}
}

func (r *connReader) handleSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	c := r.conn
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			for _, x := range c.streamByID {
				if x.sendWindowBytes += int64(s.Val) - c.peerSettings.initialWindowBytes; x.sendWindowBytes > maxWindowBytes {
					return http2.ConnectionError(http2.ErrCodeFlowControl)
				}
			}
			c.peerSettings.initialWindowBytes = int64(s.Val)
		case http2.SettingMaxFrameSize:
			c.peerSettings.maxFrameBytes = int(min(s.Val, maxWriteBufferBytes))
		case http2.SettingHeaderTableSize:
			c.headerEncoder.resizeDynamicTable(s.Val)
		case http2.SettingMaxHeaderListSize:
			c.headerEncoder.maxHeaderListBytes = int(s.Val)
		}
		return nil
	})
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteSettingsAck() })
	c.resumeBlockedSends()
	return err
}

func (r *connReader) handleWindowUpdate(f *http2.WindowUpdateFrame) error {
	c := r.conn
	if f.StreamID == 0 {
		if c.sendWindowBytes += int64(f.Increment); c.sendWindowBytes > maxWindowBytes {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		c.resumeBlockedSends()
		return nil
	}
	x := c.streamByID[f.StreamID]
	if x == nil {
		if c.isIdleStream(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return nil
	}
	if x.sendWindowBytes += int64(f.Increment); x.sendWindowBytes > maxWindowBytes {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	c.resumeBlockedSends()
	return nil
}
