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

// reader holds the state that belongs to the reader goroutine.
type reader struct {
	c            *Conn
	buffered     *bufio.Reader
	framer       *http2.Framer
	hpackDecoder *hpack.Decoder
	// status collects the fields of the header block that is being decoded.
	status       responseStatus
	headerBytes  int
	endStream    bool // the current header block has END_STREAM set
	unackedBytes int  // received bytes not yet returned in a connection-level WINDOW_UPDATE
	gotSettings  bool // the first SETTINGS frame has arrived
	// finished holds the streams that the current frame has completed. Their handlers are notified after mu
	// is released.
	finished []finishedExchange
}

// finishedExchange is a completed stream with its result.
type finishedExchange struct {
	x   *exchange
	err error
}

func (r *reader) run() {
	for {
		r.flushIfIdle()
		f, err := r.framer.ReadFrame()
		if err != nil {
			r.c.fail(transportError("read", err))
			return
		}
		r.c.mu.Lock()
		r.c.flushDeferred = true
		err = r.handle(f)
		r.c.mu.Unlock()
		for _, e := range r.finished {
			e.x.handler.finish(e.err)
		}
		clear(r.finished)
		r.finished = r.finished[:0]
		if err != nil {
			r.c.fail(status.Errorf(codes.Internal, "HTTP/2 protocol error: %v", err))
			return
		}
	}
}

// flushIfIdle wakes the writer unless a complete frame is buffered, because the next read may block.
func (r *reader) flushIfIdle() {
	if n := r.buffered.Buffered(); n >= frameHeaderBytes {
		b, _ := r.buffered.Peek(3)
		if n >= frameHeaderBytes+(int(b[0])<<16|int(b[1])<<8|int(b[2])) {
			return
		}
	}
	r.c.mu.Lock()
	r.c.flushDeferred = false
	empty := len(r.c.out) == 0
	r.c.mu.Unlock()
	if !empty {
		r.c.wakeWriter()
	}
}

// handle processes one frame. The caller must hold mu, as for all the methods below.
func (r *reader) handle(f http2.Frame) error {
	c := r.c
	switch f := f.(type) {
	case *http2.DataFrame:
		return r.handleData(f)
	case *http2.HeadersFrame:
		r.status, r.headerBytes, r.endStream = responseStatus{}, 0, f.StreamEnded()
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
		if x := c.active[f.StreamID]; x != nil {
			c.remove(x)
			r.finish(x, status.Errorf(codes.Unavailable, "the server reset the stream: %s", f.ErrCode))
		}
	case *http2.GoAwayFrame:
		r.handleGoAway(f)
	case *http2.PushPromiseFrame:
		return fmt.Errorf("received PUSH_PROMISE although push is disabled")
	}
	return nil
}

// finish records a stream's result, and lets a waiting stream open in its place.
func (r *reader) finish(x *exchange, err error) {
	r.finished = append(r.finished, finishedExchange{x, err})
	r.resumeWaiting()
}

func (r *reader) resumeWaiting() {
	if len(r.c.queued) == 0 && len(r.c.blocked) == 0 {
		return
	}
	for _, x := range r.c.resumeWaiting() {
		r.finished = append(r.finished, finishedExchange{x, errNoMoreIDs})
	}
}

func (r *reader) handleData(f *http2.DataFrame) error {
	c, n := r.c, int(f.Length)
	if r.unackedBytes += n; r.unackedBytes >= c.opt.ConnWindow/2 {
		c.sendWindowUpdate(0, &r.unackedBytes)
	}
	x := c.active[f.StreamID]
	if x == nil {
		return nil
	}
	x.handler.deliver(f.Data())
	x.unackedBytes += n - len(f.Data()) // padding
	if f.StreamEnded() {
		r.handleEndStream(x)
	}
	return nil
}

// sendWindowUpdate grants the server *n more bytes and resets *n to 0. The caller must hold mu.
func (c *Conn) sendWindowUpdate(id uint32, n *int) {
	c.out = appendFrameHeader(c.out, 4, http2.FrameWindowUpdate, 0, id)
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(*n))
	*n = 0
}

func (r *reader) handleHeaderFragment(id uint32, fragment []byte, last bool) error {
	if r.headerBytes += len(fragment); r.headerBytes > maxHeaderBytes {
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
	x := r.c.active[id]
	if x == nil {
		return nil
	}
	if r.status.httpStatus != "" {
		x.status.httpStatus = r.status.httpStatus
	}
	if r.status.code != "" {
		x.status.code, x.status.message = r.status.code, r.status.message
	}
	if r.endStream {
		r.handleEndStream(x)
	}
	return nil
}

// onHeaderField is the HPACK decoder's callback for each header field.
func (r *reader) onHeaderField(f hpack.HeaderField) {
	switch f.Name {
	case ":status":
		r.status.httpStatus = f.Value
	case "grpc-status":
		r.status.code = f.Value
	case "grpc-message":
		r.status.message = f.Value
	}
}

// handleEndStream finishes a stream whose response is complete.
func (r *reader) handleEndStream(x *exchange) {
	if x.sentEndStream {
		r.c.remove(x)
	} else {
		r.c.abort(x)
	}
	r.finish(x, x.status.err())
}

// err converts the status fields to a gRPC status error, or nil on success.
func (a *responseStatus) err() error {
	switch {
	case a.code == "0":
		return nil
	case a.code == "" && a.httpStatus != "200":
		return status.Errorf(codes.Unavailable, "HTTP status %q", a.httpStatus)
	case a.code == "":
		return status.Error(codes.Internal, "the response has no grpc-status")
	}
	code, err := strconv.ParseUint(a.code, 10, 32)
	if err != nil {
		return status.Errorf(codes.Internal, "invalid grpc-status %q", a.code)
	}
	message, err := url.PathUnescape(a.message)
	if err != nil {
		message = a.message
	}
	return status.Error(codes.Code(code), message)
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
			for _, x := range c.active {
				x.sendWindow += int64(s.Val) - c.peer.window
			}
			c.peer.window = int64(s.Val)
		case http2.SettingMaxFrameSize:
			c.peer.maxFrame = int(s.Val)
		case http2.SettingMaxConcurrentStreams:
			c.peer.maxStreams = s.Val
		case http2.SettingHeaderTableSize:
			c.headers.resize(s.Val)
		}
		return nil
	})
	c.writeFrame(func(fr *http2.Framer) error { return fr.WriteSettingsAck() })
	r.resumeWaiting()
	if !r.gotSettings {
		r.gotSettings = true
		close(c.settingsReceived)
	}
	return err
}

func (r *reader) handleWindowUpdate(f *http2.WindowUpdateFrame) error {
	c := r.c
	window := &c.sendWindow
	if f.StreamID != 0 {
		x := c.active[f.StreamID]
		if x == nil {
			return nil
		}
		window = &x.sendWindow
	}
	if *window += int64(f.Increment); *window > maxWindow {
		return fmt.Errorf("flow control window overflow: %d bytes", *window)
	}
	r.resumeWaiting()
	return nil
}

// handleGoAway fails the streams that the server will not process.
func (r *reader) handleGoAway(f *http2.GoAwayFrame) {
	c := r.c
	gone := status.Errorf(codes.Unavailable, "the server sent GOAWAY: %s %s", f.ErrCode, f.DebugData())
	if c.err == nil {
		c.err = gone
	}
	for _, x := range c.queued {
		r.finished = append(r.finished, finishedExchange{x, gone})
	}
	c.queued = nil
	for id, x := range c.active {
		if id > f.LastStreamID {
			c.remove(x)
			r.finished = append(r.finished, finishedExchange{x, gone})
		}
	}
}
