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
	// deliver receives bytes of the response body. The caller holds Conn.mu.
	deliver(b []byte)
	// finish is called once with the result. The caller holds no lock.
	finish(err error)
}

// http2Stream is one HTTP/2 stream: a request and its response. Conn.mu guards all fields except the first
// two, which are immutable while the stream is in use.
type exchange struct {
	method  string
	handler responseHandler

	id            uint32 // stream ID; 0 until the stream is opened
	sendWindow    int64  // the stream's send window
	unsent        []byte // request bytes not sent yet; if an open stream has any, it is in Conn.streamsAwaitingWindow
	sendClosed    bool   // no more request data follows unsentData
	sentEndStream bool
	unackedBytes  int // received bytes not yet returned in a WINDOW_UPDATE
	status        responseStatus
}

var errNoMoreIDs = status.Error(codes.Unavailable, "the connection has run out of stream IDs")

// responseStatus holds the status fields from a response's headers and trailers.
type responseStatus struct {
	httpStatus string // :status
	code       string // grpc-status
	message    string // grpc-message
}

// startStream opens the stream and sends its first message. last indicates that no other message follows. If
// startStream returns an error, nothing was sent and onFinished will not be called.
func (c *Conn) begin(x *exchange, m proto.Message, last bool) error {
	c.mu.Lock()
	if c.err != nil {
		err := c.err
		c.mu.Unlock()
		return err
	}
	x.sendClosed = last
	if len(c.queued) > 0 || uint32(len(c.active)) >= c.peer.maxStreams {
		body, err := appendMessage(x.unsent[:0], m)
		if x.unsent = body; err == nil {
			c.queued = append(c.queued, x)
		}
		c.mu.Unlock()
		return err
	}
	if err := c.open(x); err != nil {
		c.mu.Unlock()
		return err
	}
	err := c.sendMessage(x, m)
	if err != nil {
		c.abort(x)
	}
	c.unlockAndFlush()
	return err
}

// unlockAndFlush releases mu and wakes the writer if there are frames to send.
func (c *Conn) unlockAndFlush() {
	wake := !c.flushDeferred && len(c.out) > 0
	c.mu.Unlock()
	if wake {
		c.wakeWriter()
	}
}

// open assigns a stream ID and sends the request headers. The caller must hold mu.
func (c *Conn) open(x *exchange) error {
	if c.nextID > maxStreamID {
		return errNoMoreIDs
	}
	x.id, x.sendWindow, x.sentEndStream, x.unackedBytes, x.status = c.nextID, c.peer.window, false, 0, responseStatus{}
	c.nextID += 2
	c.active[x.id] = x
	block := c.headers.block(x.method)
	c.out = appendFrameHeader(c.out, len(block), http2.FrameHeaders, http2.FlagHeadersEndHeaders, x.id)
	c.out = append(c.out, block...)
	return nil
}

// sendMessage sends m on an open stream. If the flow control windows are too small, it buffers the remainder
// and adds the stream to streamsAwaitingWindow. The caller must hold mu.
func (c *Conn) sendMessage(x *exchange, m proto.Message) error {
	start := len(c.out)
	if len(x.unsent) > 0 {
		body, err := appendMessage(x.unsent, m)
		x.unsent = body
		return err
	}
	c.out = appendFrameHeader(c.out, 0, http2.FrameData, 0, x.id)
	out, err := appendMessage(c.out, m)
	if err != nil {
		c.out = out[:start]
		return err
	}
	c.out = out
	n := len(out) - start - frameHeaderBytes
	if n <= c.peer.maxFrame && int64(n) <= min(c.sendWindow, x.sendWindow) {
		putLength(out[start:], n)
		if x.sendClosed {
			out[start+4] = byte(http2.FlagDataEndStream)
			x.sentEndStream = true
		}
		c.sendWindow -= int64(n)
		x.sendWindow -= int64(n)
		return nil
	}
	x.unsent = append(x.unsent[:0], out[start+frameHeaderBytes:]...)
	c.out = out[:start]
	if c.sendBuffered(x) {
		c.blocked = append(c.blocked, x)
	}
	return nil
}

// sendBuffered sends as much of the unsent body as flow control allows, and reports whether any is left. The
// caller must hold mu.
func (c *Conn) sendBuffered(x *exchange) bool {
	for !x.sentEndStream {
		n := int(min(int64(len(x.unsent)), int64(c.peer.maxFrame), max(0, min(c.sendWindow, x.sendWindow))))
		last := n == len(x.unsent)
		if n == 0 && !last {
			return true
		}
		if last && n == 0 && !x.sendClosed {
			return false
		}
		var flags http2.Flags
		if last && x.sendClosed {
			flags, x.sentEndStream = http2.FlagDataEndStream, true
		}
		c.out = append(appendFrameHeader(c.out, n, http2.FrameData, flags, x.id), x.unsent[:n]...)
		x.unsent = x.unsent[n:]
		c.sendWindow -= int64(n)
		x.sendWindow -= int64(n)
	}
	return false
}

// resumeWaiting continues the streams that wait for flow control or to be opened, after a window has grown or
// a stream has closed. It returns the streams that can never be opened. The caller must hold mu, and must
// release it before notifying their handlers.
func (c *Conn) resumeWaiting() (refused []*exchange) {
	still := c.blocked[:0]
	for _, x := range c.blocked {
		if c.sendBuffered(x) {
			still = append(still, x)
		}
	}
	clear(c.blocked[len(still):])
	c.blocked = still
	for len(c.queued) > 0 && uint32(len(c.active)) < c.peer.maxStreams {
		x := c.queued[0]
		c.queued = c.queued[1:]
		if c.open(x) != nil {
			refused = append(refused, x)
		} else if c.sendBuffered(x) {
			c.blocked = append(c.blocked, x)
		}
	}
	return refused
}

// abort cancels the stream with RST_STREAM. The caller must hold mu.
func (c *Conn) abort(x *exchange) {
	c.remove(x)
	c.writeFrame(func(fr *http2.Framer) error { return fr.WriteRSTStream(x.id, http2.ErrCodeCancel) })
}

// remove removes the stream from all lists. The caller must hold mu.
func (c *Conn) remove(x *exchange) {
	delete(c.active, x.id)
	if len(x.unsent) > 0 {
		c.blocked = without(c.blocked, x)
		c.queued = without(c.queued, x)
		x.unsent = x.unsent[:0]
	}
}

func without(list []*exchange, x *exchange) []*exchange {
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

func putLength(frame []byte, n int) { frame[0], frame[1], frame[2] = byte(n>>16), byte(n>>8), byte(n) }

// appendMessage appends m with its gRPC message prefix.
func appendMessage(b []byte, m proto.Message) ([]byte, error) {
	start := len(b)
	b = append(b, 0, 0, 0, 0, 0)
	out, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		return b[:start], status.Errorf(codes.Internal, "encode the request: %v", err)
	}
	binary.BigEndian.PutUint32(out[start+1:], uint32(len(out)-start-messagePrefixBytes))
	return out, nil
}
