package lean

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net/url"
	"strconv"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// connReader holds the state that belongs to the reader goroutine.
type connReader struct {
	conn         *Conn
	bufReader    *bufio.Reader
	framer       *http2.Framer
	hpackDecoder *hpack.Decoder
	// decodedStatus collects the fields of the header block that is being decoded.
	decodedStatus          responseStatus
	headerBlockBytes       int
	headerEndsStream       bool // This is true if the current header block has the END_STREAM flag.
	bytesSinceWindowUpdate int  // bytesSinceWindowUpdate counts the bytes received since the last connection-level WINDOW_UPDATE.
	settingsReceived       bool // This is true once the server's first SETTINGS frame has arrived.
	// finishedStreams holds the streams that the current frame has completed. Their handlers are notified after mu
	// is released.
	finishedStreams []finishedStream
}

// finishedStream is a completed stream with its result.
type finishedStream struct {
	stream *http2Stream
	err    error
}

func (r *connReader) run() {
	for {
		r.flushIfNoFrameBuffered()
		f, err := r.framer.ReadFrame()
		if err != nil {
			r.conn.closeWithError(newTransportError("read", err))
			return
		}
		r.conn.mu.Lock()
		r.conn.flushDeferred = true
		err = r.handleFrame(f)
		r.conn.mu.Unlock()
		for _, e := range r.finishedStreams {
			e.stream.handler.onFinished(e.err)
		}
		clear(r.finishedStreams)
		r.finishedStreams = r.finishedStreams[:0]
		if err != nil {
			r.conn.closeWithError(status.Errorf(codes.Internal, "HTTP/2 protocol error: %v", err))
			return
		}
	}
}

// flushIfNoFrameBuffered wakes the writer goroutine if the read buffer holds no complete frame, because the
// next read may then block. Otherwise it delays the write, so that more requests are batched into it.
func (r *connReader) flushIfNoFrameBuffered() {
	if n := r.bufReader.Buffered(); n >= frameHeaderBytes {
		b, _ := r.bufReader.Peek(3)
		if n >= frameHeaderBytes+(int(b[0])<<16|int(b[1])<<8|int(b[2])) {
			return
		}
	}
	r.conn.mu.Lock()
	r.conn.flushDeferred = false
	empty := len(r.conn.writeBuf) == 0
	r.conn.mu.Unlock()
	if !empty {
		r.conn.wakeWriter()
	}
}

// handleFrame processes one frame. The caller must hold mu, as for all the methods below.
func (r *connReader) handleFrame(f http2.Frame) error {
	c := r.conn
	switch f := f.(type) {
	case *http2.DataFrame:
		return r.handleData(f)
	case *http2.HeadersFrame:
		r.decodedStatus = responseStatus{}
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
		if !f.IsAck() {
			c.writeFrame(func(fr *http2.Framer) error { return fr.WritePing(true, f.Data) })
		}
	case *http2.RSTStreamFrame:
		if x := c.openStreamByID[f.StreamID]; x != nil {
			c.removeStream(x)
			r.finishStream(x, status.Errorf(codes.Unavailable, "the server reset the stream: %s", f.ErrCode))
		}
	case *http2.GoAwayFrame:
		r.handleGoAway(f)
	case *http2.PushPromiseFrame:
		return fmt.Errorf("received PUSH_PROMISE although push is disabled")
	}
	return nil
}

// finishStream records a stream's result. If another stream is waiting for the server's limit on concurrent
// streams, that stream is opened.
func (r *connReader) finishStream(x *http2Stream, err error) {
	r.finishedStreams = append(r.finishedStreams, finishedStream{x, err})
	r.resumeBlockedStreams()
}

func (r *connReader) resumeBlockedStreams() {
	if len(r.conn.streamsAwaitingOpen) == 0 && len(r.conn.streamsAwaitingWindow) == 0 {
		return
	}
	for _, x := range r.conn.resumeBlockedStreams() {
		r.finishedStreams = append(r.finishedStreams, finishedStream{x, errStreamIDsExhausted})
	}
}

func (r *connReader) handleData(f *http2.DataFrame) error {
	c := r.conn
	n := int(f.Length)
	if r.bytesSinceWindowUpdate += n; r.bytesSinceWindowUpdate >= c.opts.ConnRecvWindowBytes/2 {
		c.sendWindowUpdate(0, &r.bytesSinceWindowUpdate)
	}
	x := c.openStreamByID[f.StreamID]
	if x == nil {
		return nil
	}
	x.handler.onResponseData(f.Data())
	x.bytesSinceWindowUpdate += n - len(f.Data()) // Padding also counts against the flow control window.
	if f.StreamEnded() {
		r.handleEndStream(x)
	}
	return nil
}

// sendWindowUpdate queues a WINDOW_UPDATE frame that lets the server send *n more bytes, and resets *n to 0.
// The caller must hold mu.
func (c *Conn) sendWindowUpdate(id uint32, n *int) {
	c.writeBuf = appendFrameHeader(c.writeBuf, 4, http2.FrameWindowUpdate, 0, id)
	c.writeBuf = binary.BigEndian.AppendUint32(c.writeBuf, uint32(*n))
	*n = 0
}

func (r *connReader) handleHeaderFragment(id uint32, fragment []byte, last bool) error {
	if r.headerBlockBytes += len(fragment); r.headerBlockBytes > maxHeaderBytes {
		return fmt.Errorf("header block exceeds %d bytes", maxHeaderBytes)
	}
	if _, err := r.hpackDecoder.Write(fragment); err != nil {
		return err
	}
	if !last {
		return nil
	}
	if err := r.hpackDecoder.Close(); err != nil {
		return err
	}
	x := r.conn.openStreamByID[id]
	if x == nil {
		return nil
	}
	if r.decodedStatus.httpStatus != "" {
		x.responseStatus.httpStatus = r.decodedStatus.httpStatus
	}
	if r.decodedStatus.grpcStatus != "" {
		x.responseStatus.grpcStatus = r.decodedStatus.grpcStatus
		x.responseStatus.grpcMessage = r.decodedStatus.grpcMessage
	}
	if r.headerEndsStream {
		r.handleEndStream(x)
	}
	return nil
}

// onHeaderField is the HPACK decoder's callback for each header field.
func (r *connReader) onHeaderField(f hpack.HeaderField) {
	switch f.Name {
	case ":status":
		r.decodedStatus.httpStatus = f.Value
	case "grpc-status":
		r.decodedStatus.grpcStatus = f.Value
	case "grpc-message":
		r.decodedStatus.grpcMessage = f.Value
	}
}

// handleEndStream finishes a stream whose response is complete.
func (r *connReader) handleEndStream(x *http2Stream) {
	if x.sentEndStream {
		r.conn.removeStream(x)
	} else {
		r.conn.resetStream(x)
	}
	r.finishStream(x, x.responseStatus.toStatusError())
}

// toStatusError converts the status fields to a gRPC status error, or nil on success.
func (a *responseStatus) toStatusError() error {
	switch {
	case a.grpcStatus == "0":
		return nil
	case a.grpcStatus == "" && a.httpStatus != "200":
		return status.Errorf(codes.Unavailable, "HTTP status %q", a.httpStatus)
	case a.grpcStatus == "":
		return status.Error(codes.Internal, "the response has no grpc-status")
	}
	code, err := strconv.ParseUint(a.grpcStatus, 10, 32)
	if err != nil {
		return status.Errorf(codes.Internal, "invalid grpc-status %q", a.grpcStatus)
	}
	message, err := url.PathUnescape(a.grpcMessage)
	if err != nil {
		message = a.grpcMessage
	}
	return status.Error(codes.Code(code), message)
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
			for _, x := range c.openStreamByID {
				x.sendWindowBytes += int64(s.Val) - c.peerSettings.initialWindowBytes
			}
			c.peerSettings.initialWindowBytes = int64(s.Val)
		case http2.SettingMaxFrameSize:
			c.peerSettings.maxFrameBytes = int(s.Val)
		case http2.SettingMaxConcurrentStreams:
			c.peerSettings.maxConcurrentStreams = s.Val
		case http2.SettingHeaderTableSize:
			c.headerCache.resizeDynamicTable(s.Val)
		}
		return nil
	})
	c.writeFrame(func(fr *http2.Framer) error { return fr.WriteSettingsAck() })
	r.resumeBlockedStreams()
	if !r.settingsReceived {
		r.settingsReceived = true
		close(c.settingsReceivedCh)
	}
	return err
}

func (r *connReader) handleWindowUpdate(f *http2.WindowUpdateFrame) error {
	c := r.conn
	window := &c.sendWindowBytes
	if f.StreamID != 0 {
		x := c.openStreamByID[f.StreamID]
		if x == nil {
			return nil
		}
		window = &x.sendWindowBytes
	}
	if *window += int64(f.Increment); *window > maxWindowBytes {
		return fmt.Errorf("flow control window overflow: %d bytes", *window)
	}
	r.resumeBlockedStreams()
	return nil
}

// handleGoAway fails the streams that the server will not process.
func (r *connReader) handleGoAway(f *http2.GoAwayFrame) {
	c := r.conn
	gone := status.Errorf(codes.Unavailable, "the server sent GOAWAY: %s %s", f.ErrCode, f.DebugData())
	if c.closeErr == nil {
		c.closeErr = gone
	}
	for _, x := range c.streamsAwaitingOpen {
		r.finishedStreams = append(r.finishedStreams, finishedStream{x, gone})
	}
	c.streamsAwaitingOpen = nil
	for id, x := range c.openStreamByID {
		if id > f.LastStreamID {
			c.removeStream(x)
			r.finishedStreams = append(r.finishedStreams, finishedStream{x, gone})
		}
	}
}
