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
	initialWindowBytes     = 65_535
	initialMaxFrameBytes   = 16_384
	initialHPACKTableBytes = 4_096
	maxWindowBytes         = 1<<31 - 1
	maxStreamID            = 1<<31 - 1
	frameHeaderBytes       = 9
)

const (
	// streamRecvWindowBytes is how much data a client may send on a stream before a handler reads it. The
	// window is extended beyond that if necessary to receive the rest of a message.
	streamRecvWindowBytes = 64 << 10
	// connRecvWindowBytes is the flow control window of the whole connection.
	connRecvWindowBytes = 4 << 20
	// maxWriteBufferBytes limits the message data in a connection's write buffer. Further data stays queued
	// in its stream. Header blocks and replies to control frames are appended even above this limit.
	maxWriteBufferBytes = 64 << 10
	// maxPooledBufferBytes is the capacity of the largest write buffer that is kept in writeBufferPool.
	maxPooledBufferBytes = 128 << 10
	// writeBufferHighWatermarkBytes is the size of a connection's write buffer above which the server stops reading
	// requests, because the client is not reading the responses.
	writeBufferHighWatermarkBytes = 1 << 20
	// closeLingerTimeout is how long the server waits for the client to close the connection after the last frame.
	// If the server closed it with unread data pending, the client's kernel would discard that frame.
	closeLingerTimeout = time.Second
	// prefaceTimeout is how long a client may take to send the HTTP/2 connection preface.
	prefaceTimeout = 2 * time.Minute
)

// drainPingPayload is the payload of the PING that follows the first GOAWAY. The client's acknowledgment arrives
// after all streams that it opened before it saw the GOAWAY.
var drainPingPayload = [8]byte{'d', 'r', 'a', 'i', 'n'}

// conn is one HTTP/2 connection. State that is private to its reading goroutine is in connReader.
type conn struct {
	server  *Server
	netConn net.Conn
	ctx     context.Context // holds the gRPC peer information, and is the parent of all RPC contexts
	// createdAt is when the connection was accepted.
	createdAt time.Time
	// lastReadOffsetNanos is when data last arrived, in nanoseconds since createdAt.
	lastReadOffsetNanos atomic.Int64
	usesTLS             bool

	// rawSocket gives the reader goroutine direct access to the socket. It is nil with TLS, or if netConn
	// does not expose its file descriptor. Only the reader goroutine uses rawSocket, canUseRawSocket and
	// mustFlushBeforeRead.
	rawSocket *socket
	// canUseRawSocket is set once netConn has no buffered data left, so that reads can use rawSocket
	// directly.
	//
	// mustFlushBeforeRead is set if the reader goroutine must write writeBuf to the socket before it blocks
	// in a read.
	canUseRawSocket, mustFlushBeforeRead bool

	// mu guards the fields below. Methods that use them without locking require the caller to hold mu.
	mu sync.Mutex
	// writeBuf holds the frames to write next. It comes from writeBufferPool, and is nil if there are no
	// frames.
	writeBuf *[]byte
	// hasActiveWriter is set while a goroutine is responsible for writing writeBuf.
	hasActiveWriter bool
	// writeBufTakenCond is signaled when a goroutine takes writeBuf to write it, and when the connection closes.
	writeBufTakenCond *sync.Cond
	closed            bool
	// streamByID holds the open streams.
	streamByID map[uint32]*stream
	// lastStreamID is the highest stream ID that the client has used.
	lastStreamID uint32
	// sendBlockedStreams holds the streams whose data waits for flow control or for space in writeBuf, oldest first.
	sendBlockedStreams []*stream
	sendWindowBytes    int64 // the connection's remaining flow control window for sending
	peerSettings       peerSettings
	headerEncoder      headerEncoder
	// prefaceExchanged is set once the client's preface has arrived and the server's first frames are queued.
	prefaceExchanged bool
	// sentFirstGoAway is set once the GOAWAY frame that starts a graceful shutdown is queued. sentFinalGoAway
	// is set once the last GOAWAY frame is queued; new streams are then ignored, and the connection closes
	// after its last RPC. reconnectForced is set if the connection is closing so that the client
	// authenticates again.
	sentFirstGoAway, sentFinalGoAway, reconnectForced bool
	keepalive                                         keepaliveState
	connResourceUsage
}

// peerSettings holds the settings that the client has sent.
type peerSettings struct {
	initialWindowBytes int64
	maxFrameBytes      int
}

// newConn creates a connection. ctx becomes the parent of all its RPC contexts.
func newConn(s *Server, nc net.Conn, ctx context.Context) *conn {
	c := &conn{
		server: s, netConn: nc, ctx: ctx, createdAt: time.Now(), streamByID: map[uint32]*stream{}, sendWindowBytes: initialWindowBytes,
		peerSettings: peerSettings{initialWindowBytes: initialWindowBytes, maxFrameBytes: initialMaxFrameBytes},
	}
	c.writeBufTakenCond = sync.NewCond(&c.mu)
	c.headerEncoder.init()
	if p, ok := peer.FromContext(ctx); ok {
		_, c.usesTLS = p.AuthInfo.(credentials.TLSInfo)
	}
	if !c.usesTLS {
		c.rawSocket = newSocket(nc, c.flushWithoutBlocking)
	}
	return c
}

// Read implements io.Reader and records the time of the read for keepalive.
func (c *conn) Read(b []byte) (int, error) {
	var n int
	var err error
	if c.canUseRawSocket {
		n, err = c.rawSocket.Read(b)
	} else {
		n, err = c.netConn.Read(b)
		c.canUseRawSocket = c.rawSocket != nil && n < len(b)
	}
	c.lastReadOffsetNanos.Store(int64(time.Since(c.createdAt)))
	return n, err
}

// serve reads frames until the connection closes.
func (c *conn) serve() {
	defer c.close()
	r := newConnReader(c)
	if err := r.exchangePreface(); err != nil {
		return // close without GOAWAY, because the client might not be using HTTP/2 at all
	}
	c.mu.Lock()
	c.keepalive.checkTimer = time.AfterFunc(c.server.opts.Keepalive.Time, c.checkKeepalive)
	c.mu.Unlock()
	defer c.keepalive.checkTimer.Stop()
	r.run()
}

// writeBufferPool provides conn.writeBuf, so that an idle connection holds no write buffer.
var writeBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// ensureWriteBuffer returns the bytes in the connection's write buffer, and takes a buffer from the pool if
// there is none. The caller appends frames and stores the result in *c.writeBuf.
func (c *conn) ensureWriteBuffer() []byte {
	if c.writeBuf == nil {
		c.writeBuf = writeBufferPool.Get().(*[]byte)
	}
	return *c.writeBuf
}

func (c *conn) writeBufLen() int {
	if c.writeBuf == nil {
		return 0
	}
	return len(*c.writeBuf)
}

// queueFrame appends a frame to the write buffer by passing an http2.Framer to write. It is for rare frame
// types; frequent ones are encoded by hand.
func (c *conn) queueFrame(write func(*http2.Framer) error) {
	if c.closed {
		return
	}
	b := bytes.NewBuffer(c.ensureWriteBuffer())
	if err := write(http2.NewFramer(b, nil)); err != nil {
		panic(err) // writing to a bytes.Buffer cannot fail, so the server built an invalid frame
	}
	*c.writeBuf = b.Bytes()
}

// appendFrameHeader appends a frame header (RFC 9113, 4.1).
func appendFrameHeader(b []byte, length int, kind http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(length>>16), byte(length>>8), byte(length), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

// tryBecomeWriter makes the calling goroutine responsible for writing the buffered frames to the connection.
// It returns false if there are none, or if another goroutine is already responsible. After true, the caller
// must release mu and call writeBufferedFrames.
func (c *conn) tryBecomeWriter() bool {
	if c.hasActiveWriter || c.writeBuf == nil {
		return false
	}
	c.hasActiveWriter = true
	return true
}

// yieldAndWrite writes the buffered frames to the connection. If other streams are open, it first yields the
// CPU, so that their handlers can add frames to the same system call.
func (c *conn) yieldAndWrite(hasOtherStreams bool) {
	if hasOtherStreams {
		runtime.Gosched()
	}
	c.writeBufferedFrames()
}

// writeBufferedFrames writes the currently buffered frames to the connection. Frames that are queued in the
// meantime are left to a worker goroutine, so that the caller can continue.
func (c *conn) writeBufferedFrames() {
	c.mu.Lock()
	b := c.takeWriteBuffer()
	c.mu.Unlock()
	if b == nil {
		c.scheduleNextWrite()
		return
	}
	c.writeFromOffset(b, 0)
}

// takeWriteBuffer detaches writeBuf and returns it for the caller to write.
func (c *conn) takeWriteBuffer() *[]byte {
	b := c.writeBuf
	c.writeBuf = nil
	c.writeBufTakenCond.Broadcast()
	return b
}

// writeFromOffset writes b to the connection, starting at offset from. It then recycles b and schedules the
// next write.
func (c *conn) writeFromOffset(b *[]byte, from int) {
	_, err := c.netConn.Write((*b)[from:])
	recycleWriteBuffer(b)
	if err != nil {
		c.close()
		return
	}
	c.scheduleNextWrite()
}

func recycleWriteBuffer(b *[]byte) {
	if *b = (*b)[:0]; cap(*b) <= maxPooledBufferBytes {
		writeBufferPool.Put(b)
	}
}

// scheduleNextWrite must be called after every write to the connection. If more frames were queued during
// that write, it hands them to a worker goroutine.
func (c *conn) scheduleNextWrite() {
	c.mu.Lock()
	c.resumeBlockedSends()
	more := c.writeBuf != nil
	c.hasActiveWriter = more
	c.armLingerTimeout()
	c.mu.Unlock()
	if more {
		c.server.workers.submit((*connWriteTask)(c))
	}
}

// flushWithoutBlocking writes the buffered frames from the reader goroutine, without blocking. It does not close
// the connection on error: it runs inside a Read call, and Close would deadlock waiting for that call to
// return.
func (c *conn) flushWithoutBlocking() error {
	if !c.mustFlushBeforeRead {
		return nil
	}
	c.mustFlushBeforeRead = false
	c.mu.Lock()
	if !c.tryBecomeWriter() {
		c.mu.Unlock()
		return nil
	}
	b := c.takeWriteBuffer()
	c.mu.Unlock()
	n, err := c.rawSocket.write(*b)
	if err == nil && n < len(*b) {
		c.server.workers.submit(workerTaskFunc(func() { c.writeFromOffset(b, n) }))
		return nil
	}
	recycleWriteBuffer(b)
	if err == nil {
		c.scheduleNextWrite()
	}
	return err
}

// armLingerTimeout gives the client closeLingerTimeout to close the connection, after which the server closes
// it. It does nothing until the final GOAWAY was sent, all streams have ended, and all frames are written.
func (c *conn) armLingerTimeout() {
	if c.sentFinalGoAway && len(c.streamByID) == 0 && !c.hasActiveWriter && c.writeBuf == nil {
		// The error is ignored, because the call fails only if the connection is already closed.
		_ = c.netConn.SetReadDeadline(time.Now().Add(closeLingerTimeout))
	}
}

// connWriteTask is the worker task that writes a connection's buffer.
type connWriteTask conn

func (w *connWriteTask) run() { (*conn)(w).writeBufferedFrames() }

// scheduleWrite makes a worker goroutine write the buffered frames. The goroutine that reads the connection
// must not do a blocking write itself, because it could deadlock with a client that is also blocked in a
// write.
func (c *conn) scheduleWrite() {
	if c.tryBecomeWriter() {
		c.server.workers.submit((*connWriteTask)(c))
	}
}

// flushBeforeRead ensures that the buffered frames are written before the server blocks waiting for more data
// from the client. Only the goroutine that reads the connection may call it.
func (c *conn) flushBeforeRead() {
	if !c.canUseRawSocket {
		c.scheduleWrite()
	} else if c.writeBuf != nil && !c.hasActiveWriter {
		c.mustFlushBeforeRead = true
	}
}

// resumeBlockedSends resumes sending on the streams that were blocked by flow control or by a full write
// buffer. It then starts any RPCs that were queued because the client had too many unread responses.
func (c *conn) resumeBlockedSends() {
	for n := len(c.sendBlockedStreams); n > 0 && c.sendWindowBytes > 0 && c.writeBufLen() < maxWriteBufferBytes; n-- {
		x := c.sendBlockedStreams[0]
		c.sendBlockedStreams = c.sendBlockedStreams[1:]
		x.isSendBlocked = false
		x.sendUnsentData()
	}
	if len(c.sendBlockedStreams) == 0 {
		c.sendBlockedStreams = nil
	}
	c.admitWaitingRPCs()
}

// close closes the connection and cancels all its RPCs.
func (c *conn) close() {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	c.writeBuf = nil
	c.sendBlockedStreams = nil
	c.streamsAwaitingAdmission = nil
	c.streamsAwaitingWindowUpdate = nil
	ended := make([]*stream, 0, len(c.streamByID))
	for _, x := range c.streamByID {
		x.closeWithoutSending()
		ended = append(ended, x)
	}
	clear(c.streamByID)
	c.writeBufTakenCond.Broadcast()
	for _, timer := range []*time.Timer{c.sendTimeoutTimer, c.stalledResponseTimer, c.stalledRequestTimer} {
		if timer != nil {
			timer.Stop()
		}
	}
	c.mu.Unlock()
	_ = c.netConn.Close() // this makes the next read fail, which stops the goroutine that reads the connection
	for _, x := range ended {
		x.cancelHandler()
	}
}

// deleteStream removes a stream that has finished or was reset.
func (c *conn) deleteStream(x *stream) {
	delete(c.streamByID, x.id)
	c.armLingerTimeout()
}

// queueRSTStream appends an RST_STREAM frame.
func (c *conn) queueRSTStream(id uint32, code http2.ErrCode) {
	if c.closed {
		return
	}
	b := appendFrameHeader(c.ensureWriteBuffer(), 4, http2.FrameRSTStream, 0, id)
	*c.writeBuf = binary.BigEndian.AppendUint32(b, uint32(code))
}

// startGracefulShutdown starts a graceful shutdown by telling the client to open no more streams.
func (c *conn) startGracefulShutdown() {
	c.mu.Lock()
	if !c.prefaceExchanged {
		c.mu.Unlock()
		c.close()
		return
	}
	defer c.mu.Unlock()
	if c.sentFirstGoAway || c.sentFinalGoAway {
		return
	}
	c.sentFirstGoAway = true
	c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(maxStreamID, http2.ErrCodeNo, nil) })
	c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(false, drainPingPayload) })
	c.scheduleWrite()
}

// sendFinalGoAway makes the connection ignore new streams and close after the last running RPC.
func (c *conn) sendFinalGoAway() {
	if !c.sentFinalGoAway {
		c.sentFinalGoAway = true
		c.queueFrame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastStreamID, http2.ErrCodeNo, nil) })
	}
}
