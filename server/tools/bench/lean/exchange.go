package lean

import (
	"encoding/binary"
	"math"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	frameHeaderBytes = 9
	// messagePrefixBytes is the size of the gRPC message prefix: a one-byte compression flag and a four-byte
	// length.
	messagePrefixBytes = 5
	// maxResponseBytes limits the size of a response.
	maxResponseBytes = math.MaxInt32
)

// responseHandler is the UnaryCall or Stream that receives an HTTP/2 stream's response. Its methods are
// called on the reader goroutine.
type responseHandler interface {
	// onResponseData receives bytes of the response body. The caller holds Conn.mu.
	onResponseData(b []byte)
	// onFinished is called once with the result. The caller holds no lock.
	onFinished(err error)
}

// http2Stream is one HTTP/2 stream: a request and its response. Conn.mu guards all fields except the first
// two, which are immutable while the stream is in use.
type http2Stream struct {
	method  string
	handler responseHandler

	id              uint32 // id is the HTTP/2 stream ID, or 0 until the stream is opened.
	sendWindowBytes int64  // This is the stream-level flow control window for sending.
	// unsentData holds request bytes that flow control has blocked. While it is not empty, an open stream is listed in
	// Conn.streamsAwaitingWindow.
	unsentData             []byte
	sendClosed             bool // sendClosed is true if no more request data follows unsentData.
	sentEndStream          bool
	bytesSinceWindowUpdate int // bytesSinceWindowUpdate counts the bytes received since the stream's last WINDOW_UPDATE.
	responseStatus         responseStatus
}

var errStreamIDsExhausted = status.Error(codes.Unavailable, "the connection has run out of stream IDs")

// responseStatus holds the status fields from a response's headers and trailers.
type responseStatus struct {
	httpStatus  string // httpStatus is the :status pseudo-header.
	grpcStatus  string // grpcStatus is the grpc-status trailer.
	grpcMessage string // grpcMessage is the grpc-message trailer.
}

// startStream opens the stream and sends its first message. last indicates that no other message follows. If
// startStream returns an error, nothing was sent and onFinished will not be called.
func (c *Conn) startStream(x *http2Stream, m proto.Message, last bool) error {
	c.mu.Lock()
	if c.closeErr != nil {
		err := c.closeErr
		c.mu.Unlock()
		return err
	}
	x.sendClosed = last
	if len(c.streamsAwaitingOpen) > 0 || uint32(len(c.openStreamByID)) >= c.peerSettings.maxConcurrentStreams {
		body, err := appendGRPCMessage(x.unsentData[:0], m)
		if x.unsentData = body; err == nil {
			c.streamsAwaitingOpen = append(c.streamsAwaitingOpen, x)
		}
		c.mu.Unlock()
		return err
	}
	if err := c.openStream(x); err != nil {
		c.mu.Unlock()
		return err
	}
	err := c.sendMessage(x, m)
	if err != nil {
		c.resetStream(x)
	}
	c.unlockAndFlush()
	return err
}

// unlockAndFlush releases mu and wakes the writer if there are frames to send.
func (c *Conn) unlockAndFlush() {
	wake := !c.flushDeferred && len(c.writeBuf) > 0
	c.mu.Unlock()
	if wake {
		c.wakeWriter()
	}
}

// openStream assigns a stream ID and sends the request headers. The caller must hold mu.
func (c *Conn) openStream(x *http2Stream) error {
	if c.nextStreamID > maxStreamID {
		return errStreamIDsExhausted
	}
	x.id = c.nextStreamID
	x.sendWindowBytes = c.peerSettings.initialWindowBytes
	x.sentEndStream = false
	x.bytesSinceWindowUpdate = 0
	x.responseStatus = responseStatus{}
	c.nextStreamID += 2
	c.openStreamByID[x.id] = x
	block := c.headerCache.headerBlockFor(x.method)
	c.writeBuf = appendFrameHeader(c.writeBuf, len(block), http2.FrameHeaders, http2.FlagHeadersEndHeaders, x.id)
	c.writeBuf = append(c.writeBuf, block...)
	return nil
}

// sendMessage sends m on an open stream. If the flow control windows are too small, it buffers the remainder
// and adds the stream to streamsAwaitingWindow. The caller must hold mu.
func (c *Conn) sendMessage(x *http2Stream, m proto.Message) error {
	start := len(c.writeBuf)
	if len(x.unsentData) > 0 {
		body, err := appendGRPCMessage(x.unsentData, m)
		x.unsentData = body
		return err
	}
	c.writeBuf = appendFrameHeader(c.writeBuf, 0, http2.FrameData, 0, x.id)
	out, err := appendGRPCMessage(c.writeBuf, m)
	if err != nil {
		c.writeBuf = out[:start]
		return err
	}
	c.writeBuf = out
	n := len(out) - start - frameHeaderBytes
	if n <= c.peerSettings.maxFrameBytes && int64(n) <= min(c.sendWindowBytes, x.sendWindowBytes) {
		putFrameLength(out[start:], n)
		if x.sendClosed {
			out[start+4] = byte(http2.FlagDataEndStream)
			x.sentEndStream = true
		}
		c.sendWindowBytes -= int64(n)
		x.sendWindowBytes -= int64(n)
		return nil
	}
	x.unsentData = append(x.unsentData[:0], out[start+frameHeaderBytes:]...)
	c.writeBuf = out[:start]
	if c.sendUnsentData(x) {
		c.streamsAwaitingWindow = append(c.streamsAwaitingWindow, x)
	}
	return nil
}

// sendUnsentData sends as much of the unsent body as flow control allows, and reports whether any is left. The
// caller must hold mu.
func (c *Conn) sendUnsentData(x *http2Stream) bool {
	for !x.sentEndStream {
		n := int(min(int64(len(x.unsentData)), int64(c.peerSettings.maxFrameBytes), max(0, min(c.sendWindowBytes, x.sendWindowBytes))))
		last := n == len(x.unsentData)
		if n == 0 && !last {
			return true
		}
		if last && n == 0 && !x.sendClosed {
			return false
		}
		var flags http2.Flags
		if last && x.sendClosed {
			flags = http2.FlagDataEndStream
			x.sentEndStream = true
		}
		c.writeBuf = append(appendFrameHeader(c.writeBuf, n, http2.FrameData, flags, x.id), x.unsentData[:n]...)
		x.unsentData = x.unsentData[n:]
		c.sendWindowBytes -= int64(n)
		x.sendWindowBytes -= int64(n)
	}
	return false
}

// resumeBlockedStreams sends more data on the streams that flow control had blocked, and opens queued streams
// as far as the server's stream limit allows. It returns the streams that can never be opened because the
// connection has run out of stream IDs. The caller must hold mu, and must release it before notifying the
// handlers of those streams.
func (c *Conn) resumeBlockedStreams() (refused []*http2Stream) {
	still := c.streamsAwaitingWindow[:0]
	for _, x := range c.streamsAwaitingWindow {
		if c.sendUnsentData(x) {
			still = append(still, x)
		}
	}
	clear(c.streamsAwaitingWindow[len(still):])
	c.streamsAwaitingWindow = still
	for len(c.streamsAwaitingOpen) > 0 && uint32(len(c.openStreamByID)) < c.peerSettings.maxConcurrentStreams {
		x := c.streamsAwaitingOpen[0]
		c.streamsAwaitingOpen = c.streamsAwaitingOpen[1:]
		if c.openStream(x) != nil {
			refused = append(refused, x)
		} else if c.sendUnsentData(x) {
			c.streamsAwaitingWindow = append(c.streamsAwaitingWindow, x)
		}
	}
	return refused
}

// resetStream cancels the stream with RST_STREAM. The caller must hold mu.
func (c *Conn) resetStream(x *http2Stream) {
	c.removeStream(x)
	c.writeFrame(func(fr *http2.Framer) error { return fr.WriteRSTStream(x.id, http2.ErrCodeCancel) })
}

// removeStream removes the stream from all lists. The caller must hold mu.
func (c *Conn) removeStream(x *http2Stream) {
	delete(c.openStreamByID, x.id)
	if len(x.unsentData) > 0 {
		c.streamsAwaitingWindow = removeStreamFromList(c.streamsAwaitingWindow, x)
		c.streamsAwaitingOpen = removeStreamFromList(c.streamsAwaitingOpen, x)
		x.unsentData = x.unsentData[:0]
	}
}

func removeStreamFromList(list []*http2Stream, x *http2Stream) []*http2Stream {
	for i, e := range list {
		if e == x {
			return append(list[:i:i], list[i+1:]...)
		}
	}
	return list
}

// appendFrameHeader appends the header of a frame with a payload of n bytes.
func appendFrameHeader(b []byte, n int, t http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(n>>16), byte(n>>8), byte(n), byte(t), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

func putFrameLength(frame []byte, n int) {
	frame[0], frame[1], frame[2] = byte(n>>16), byte(n>>8), byte(n)
}

// appendGRPCMessage appends m with its gRPC message prefix.
func appendGRPCMessage(b []byte, m proto.Message) ([]byte, error) {
	start := len(b)
	b = append(b, 0, 0, 0, 0, 0)
	out, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		return b[:start], status.Errorf(codes.Internal, "encode the request: %v", err)
	}
	binary.BigEndian.PutUint32(out[start+1:], uint32(len(out)-start-messagePrefixBytes))
	return out, nil
}
