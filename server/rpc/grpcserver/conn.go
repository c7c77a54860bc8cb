package grpcserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// Constants from HTTP/2 (RFC 9113). The initial values apply until the peer's SETTINGS frame changes them.
const (
	initialWindow    = 65_535
	initialMaxFrame  = 16_384
	initialTableSize = 4_096
	maxWindow        = 1<<31 - 1
	maxStreamID      = 1<<31 - 1
	frameHeaderBytes = 9
)

const (
	// streamWindow is how much data a client may send on a stream before a handler reads it; the remainder of
	// an incomplete message is granted on top. connWindow is the flow control window of the whole connection.
	streamWindow = 64 << 10
	connWindow   = 4 << 20
	// maxWriteBufferBytes limits the message data in conn.writeBuf. Further data waits in its streams. Header
	// blocks and replies to control frames are appended regardless.
	maxWriteBufferBytes = 64 << 10
	// maxPooledBufferBytes is the largest capacity at which a buffer is returned to the pool.
	maxPooledBufferBytes = 128 << 10
	// pauseReadingBytes is the size of conn.writeBuf at which the server stops reading from a client that is
	// not reading itself.
	pauseReadingBytes = 1 << 20
	// lingerTimeout is how long the server waits for the client to close the connection after the last frame.
	// If the server closed it with unread data pending, the client's kernel would discard that frame.
	lingerTimeout = time.Second
	// prefaceTimeout is how long a client may take to send the HTTP/2 connection preface.
	prefaceTimeout = 2 * time.Minute
)

// drainPing is the payload of the PING that follows the first GOAWAY. The client's acknowledgment arrives
// after all streams that it opened before it saw the GOAWAY.
var drainPing = [8]byte{'d', 'r', 'a', 'i', 'n'}

// conn is one HTTP/2 connection. State that is private to its reading goroutine is in connReader.
type conn struct {
	s   *Server
	nc  net.Conn
	ctx context.Context // carries the peer, and is the parent of all RPC contexts
	// createdAt is when the connection was accepted. lastReadElapsedNanos is when data last arrived, in
	// nanoseconds since createdAt.
	createdAt time.Time
	lastRead  atomic.Int64
	secure    bool // the connection uses TLS

	// Only the reader uses the next three fields. rawSocket is nil with TLS, or if netConn does not expose
	// its file descriptor. canUseRawSocket is set once netConn has no buffered data left, so that the reader
	// can use the socket directly. mustFlushBeforeRead is set if the reader must flush writeBuf before it
	// blocks.
	socket               *socket
	useSocket, mustFlush bool

	// mu guards the fields below. Methods that use them without locking require the caller to hold mu.
	mu sync.Mutex
	// writeBuf holds the frames to write next. It comes from writeBufferPool, and is nil if there are no
	// frames.
	writeBuf *[]byte
	// writing is set while a goroutine is responsible for writing writeBuf.
	writing bool
	// writeBufTaken is signaled when a goroutine takes writeBuf to write it, and when the connection closes.
	writeBufTaken *sync.Cond
	closed        bool
	// streams holds the open streams. lastID is the highest stream ID that the client has used.
	streams map[uint32]*stream
	lastID  uint32
	// parked holds the streams whose data waits for flow control or for space in writeBuf, oldest first.
	parked        []*stream
	sendWindow    int64 // the connection's remaining send window
	peer          peerSettings
	headerEncoder headerEncoder
	// prefaceDone is set once the client's preface has arrived and the server's first frames are queued.
	prefaceDone bool
	// sentFirstGoAway is set after the first GOAWAY of a graceful shutdown. sentFinalGoAway is set after the
	// final GOAWAY: new streams are ignored, and the connection closes after the last RPC. reconnectForced is
	// set by forceReconnect.
	draining, closing, reconnectForced bool
	keepalive                          keepaliveState
	usage
}

// peerSettings holds the settings that the client has sent.
type peerSettings struct {
	window   int64
	maxFrame int
}

// newConn creates a connection. ctx becomes the parent of all its RPC contexts.
func newConn(s *Server, nc net.Conn, ctx context.Context) *conn {
	c := &conn{
		s: s, nc: nc, ctx: ctx, createdAt: time.Now(), streams: map[uint32]*stream{}, sendWindow: initialWindow,
		peer: peerSettings{window: initialWindow, maxFrame: initialMaxFrame},
	}
	c.writeBufTaken = sync.NewCond(&c.mu)
	c.headerEncoder.init()
	if p, ok := peer.FromContext(ctx); ok {
		_, c.secure = p.AuthInfo.(credentials.TLSInfo)
	}
	if !c.secure {
		c.socket = newSocket(nc, c.flush)
	}
	return c
}

// Read implements io.Reader and records the time of the read for keepalive.
func (c *conn) Read(b []byte) (int, error) {
	var n int
	var err error
	if c.useSocket {
		n, err = c.socket.Read(b)
	} else {
		n, err = c.nc.Read(b)
		c.useSocket = c.socket != nil && n < len(b)
	}
	c.lastRead.Store(int64(time.Since(c.createdAt)))
	return n, err
}

// serve reads frames until the connection closes.
func (c *conn) serve() {
	defer c.close()
	r := newReader(c)
	if err := r.exchangePreface(); err != nil {
		return // the client may not speak HTTP/2, so send no GOAWAY
	}
	c.mu.Lock()
	c.keepalive.timer = time.AfterFunc(c.s.opts.Keepalive.Time, c.checkKeepalive)
	c.mu.Unlock()
	defer c.keepalive.timer.Stop()
	r.run()
}

// writeBufferPool provides conn.writeBuf, so that an idle connection holds no write buffer.
var writeBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// writeBuffer returns the contents of writeBuf for the caller to append to.
func (c *conn) writeBuffer() []byte {
	if c.writeBuf == nil {
		c.writeBuf = writeBufferPool.Get().(*[]byte)
	}
	return *c.writeBuf
}

func (c *conn) bufferedBytes() int {
	if c.writeBuf == nil {
		return 0
	}
	return len(*c.writeBuf)
}

// queueFrame appends an infrequent frame using an http2.Framer. Frequent frame types are encoded by hand.
func (c *conn) queueFrame(write func(*http2.Framer) error) {
	if c.closed {
		return
	}
	b := bytes.NewBuffer(c.writeBuffer())
	if err := write(http2.NewFramer(b, nil)); err != nil {
		panic(err) // the buffer cannot fail, so the frame is invalid
	}
	*c.writeBuf = b.Bytes()
}

// appendFrameHeader appends a frame header (RFC 9113, 4.1).
func appendFrameHeader(b []byte, length int, kind http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(length>>16), byte(length>>8), byte(length), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

// tryBecomeWriter reports whether the caller has become responsible for writing writeBuf. If so, the caller
// must release mu and then call writeBufferedFrames.
func (c *conn) tryBecomeWriter() bool {
	if c.writing || c.writeBuf == nil {
		return false
	}
	c.writing = true
	return true
}

// yieldAndWrite writes writeBuf. If other streams are open, it yields first so that their frames share the
// system call.
func (c *conn) yieldAndWrite(hasOtherStreams bool) {
	if hasOtherStreams {
		runtime.Gosched()
	}
	c.write()
}

// write writes writeBuf once. Frames that are queued in the meantime are written by a worker, so that the
// caller can continue.
func (c *conn) write() {
	c.mu.Lock()
	b := c.takeWriteBuffer()
	c.mu.Unlock()
	if b == nil {
		c.afterWrite()
		return
	}
	c.writeFrom(b, 0)
}

// takeWriteBuffer detaches writeBuf and returns it for the caller to write.
func (c *conn) takeWriteBuffer() *[]byte {
	b := c.writeBuf
	c.writeBuf = nil
	c.writeBufTaken.Broadcast()
	return b
}

// writeFrom writes a buffer, starting at the given offset.
func (c *conn) writeFrom(b *[]byte, from int) {
	_, err := c.nc.Write((*b)[from:])
	recycleWriteBuffer(b)
	if err != nil {
		c.close()
		return
	}
	c.afterWrite()
}

func recycleWriteBuffer(b *[]byte) {
	if *b = (*b)[:0]; cap(*b) <= maxPooledBufferBytes {
		writeBufferPool.Put(b)
	}
}

// afterWrite runs after every write, and schedules a worker to write the frames that were queued in the
// meantime.
func (c *conn) afterWrite() {
	c.mu.Lock()
	c.sendParked()
	more := c.writeBuf != nil
	c.writing = more
	c.linger()
	c.mu.Unlock()
	if more {
		c.s.workers.submit((*writeTask)(c))
	}
}

// flushFromReader writes writeBuf on the reader's goroutine. It does not close the connection on error,
// because Close would wait for the very read that called flushFromReader.
func (c *conn) flush() error {
	if !c.mustFlush {
		return nil
	}
	c.mustFlush = false
	c.mu.Lock()
	if !c.tryBecomeWriter() {
		c.mu.Unlock()
		return nil
	}
	b := c.takeWriteBuffer()
	c.mu.Unlock()
	n, err := c.socket.write(*b)
	if err == nil && n < len(*b) {
		c.s.workers.submit(taskFunc(func() { c.writeFrom(b, n) }))
		return nil
	}
	recycleWriteBuffer(b)
	if err == nil {
		c.afterWrite()
	}
	return err
}

// linger arranges for a closing connection to be closed lingerTimeout after its last byte is written.
func (c *conn) linger() {
	if c.closing && len(c.streams) == 0 && !c.writing && c.writeBuf == nil {
		_ = c.nc.SetReadDeadline(time.Now().Add(lingerTimeout)) // fails only if the connection is closed
	}
}

// writeTask is the worker task that writes a connection's buffer.
type writeTask conn

func (w *writeTask) run() { (*conn)(w).write() }

// scheduleWrite makes a worker write writeBuf. A reader without a socket depends on this: if it wrote itself,
// it could deadlock with a client that is also blocked in a write.
func (c *conn) scheduleWrite() {
	if c.tryBecomeWriter() {
		c.s.workers.submit((*writeTask)(c))
	}
}

// flushBeforeRead ensures that writeBuf is written before the reader blocks on the client. Only the reader
// may call it.
func (c *conn) flushBeforeRead() {
	if !c.useSocket {
		c.scheduleWrite()
	} else if c.writeBuf != nil && !c.writing {
		c.mustFlush = true
	}
}

// sendParked sends the data of send-blocked streams, as far as flow control and maxWriteBufferBytes allow. It
// then starts queued RPCs, because unread responses may have drained.
func (c *conn) sendParked() {
	for n := len(c.parked); n > 0 && c.sendWindow > 0 && c.bufferedBytes() < maxWriteBufferBytes; n-- {
		x := c.parked[0]
		c.parked = c.parked[1:]
		x.parked = false
		x.transmit()
	}
	if len(c.parked) == 0 {
		c.parked = nil
	}
	c.admitWaiting()
}

// close closes the connection and cancels all its RPCs.
func (c *conn) close() {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	c.writeBuf, c.parked, c.waiting, c.stalled = nil, nil, nil, nil
	ended := make([]*stream, 0, len(c.streams))
	for _, x := range c.streams {
		x.drop()
		ended = append(ended, x)
	}
	clear(c.streams)
	c.writeBufTaken.Broadcast()
	if c.sendTimer != nil {
		c.sendTimer.Stop()
	}
	c.mu.Unlock()
	_ = c.nc.Close() // makes the reader's next read fail
	for _, x := range ended {
		x.abort()
	}
}

// deleteStream removes a stream that has finished or was reset.
func (c *conn) deleteStream(x *stream) {
	delete(c.streams, x.id)
	c.linger()
}

// queueReset appends an RST_STREAM frame.
func (c *conn) queueReset(id uint32, code http2.ErrCode) {
	if c.closed {
		return
	}
	b := appendFrameHeader(c.writeBuffer(), 4, http2.FrameRSTStream, 0, id)
	*c.writeBuf = binary.BigEndian.AppendUint32(b, uint32(code))
}

// drain starts a graceful shutdown by telling the client to open no more streams.
func (c *conn) drain() {
	c.mu.Lock()
	if !c.prefaceDone {
		c.mu.Unlock()
		c.close()
		return
	}
	defer c.mu.Unlock()
	if c.draining || c.closing {
		return
	}
	c.draining = true
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(maxStreamID, http2.ErrCodeNo, nil) })
	c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(false, drainPing) })
	c.scheduleWrite()
}

// sendFinalGoAway makes the connection ignore new streams and close after the last running RPC.
func (c *conn) sendFinalGoAway() {
	if !c.closing {
		c.closing = true
		c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastID, http2.ErrCodeNo, nil) })
	}
}
