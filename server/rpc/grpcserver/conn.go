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

// Values of HTTP/2 (RFC 9113). The initial values apply until the other side's settings
// change them.
const (
	initialWindow    = 65_535
	initialMaxFrame  = 16_384
	initialTableSize = 4_096
	maxWindow        = 1<<31 - 1
	maxStreamID      = 1<<31 - 1
	frameHeaderBytes = 9
)

const (
	// streamWindow is the data that a client may send on a stream before a handler reads it.
	// The rest of an incomplete message is allowed in addition. connWindow is the data that
	// may be in flight on the whole connection.
	streamWindow = 64 << 10
	connWindow   = 4 << 20
	// outBytes limits the message data in conn.out. Further data waits in its streams. Header
	// fields and replies to the client's frames are appended regardless.
	outBytes = 64 << 10
	// maxReusedBytes is the capacity up to which a buffer returns to the pool.
	maxReusedBytes = 128 << 10
	// unreadBytes is the size of conn.out at which the server stops reading from a client
	// that does not read.
	unreadBytes = 1 << 20
	// lingerTime is how long a client may take to hang up after the server's last frame. If
	// the server closed the connection while data was unread, the client's system would
	// discard that frame.
	lingerTime = time.Second
	// greetingTime is how long a client may take to send the preface of HTTP/2.
	greetingTime = 2 * time.Minute
)

// drainPing follows the first GOAWAY. The client acknowledges it after all calls that it
// started before it received the GOAWAY.
var drainPing = [8]byte{'d', 'r', 'a', 'i', 'n'}

// conn is one connection. The goroutine that reads it has its own state in reader.
type conn struct {
	s   *Server
	nc  net.Conn
	ctx context.Context // the parent of all calls' contexts; it names the peer
	// begin is when the connection was made. lastRead is when the client last sent something,
	// in nanoseconds since begin.
	begin    time.Time
	lastRead atomic.Int64
	secure   bool // the connection uses TLS

	// Only the reader uses the next three fields. socket is nil over TLS, and if nc hides its
	// socket. useSocket: nc has no buffered data left, so the reader uses the socket itself.
	// mustFlush: the reader has to write out before it waits for the client.
	socket               *socket
	useSocket, mustFlush bool

	// mu guards the fields below. Methods that use them without locking mu expect the caller
	// to hold it.
	mu sync.Mutex
	// out holds the frames to write next. Its buffer comes from a pool; nil: there are none.
	out *[]byte
	// writing: a goroutine is going to write out.
	writing bool
	// outTaken is signalled when a goroutine takes out to write it, and when the connection
	// closes.
	outTaken *sync.Cond
	closed   bool
	// streams holds the open streams. lastID is the highest ID that the client has used.
	streams map[uint32]*stream
	lastID  uint32
	// parked holds the streams with data that waits for a window or for room in out, the
	// oldest first.
	parked []*stream
	window int64 // the data that the client still accepts on the connection
	peer   peerSettings
	fields fieldWriter
	// greeted: the preface has arrived, and the server's first frames are queued.
	greeted bool
	// draining: the client was told to start no more calls. leaving: new calls are ignored, and
	// the connection ends after the last call. dismissed: dismiss was called.
	draining, leaving, dismissed bool
	alive                        pings
	usage
}

// peerSettings holds the settings that the client has sent.
type peerSettings struct {
	window   int64
	maxFrame int
}

// newConn makes a connection whose ctx is the parent of all of its calls.
func newConn(s *Server, nc net.Conn, ctx context.Context) *conn {
	c := &conn{
		s: s, nc: nc, ctx: ctx, begin: time.Now(), streams: map[uint32]*stream{}, window: initialWindow,
		peer: peerSettings{window: initialWindow, maxFrame: initialMaxFrame},
	}
	c.outTaken = sync.NewCond(&c.mu)
	c.fields.init()
	if p, ok := peer.FromContext(ctx); ok {
		_, c.secure = p.AuthInfo.(credentials.TLSInfo)
	}
	if !c.secure {
		c.socket = newSocket(nc, c.flush)
	}
	return c
}

// Read implements io.Reader, and notes when the client has sent something.
func (c *conn) Read(b []byte) (int, error) {
	var n int
	var err error
	if c.useSocket {
		n, err = c.socket.Read(b)
	} else {
		n, err = c.nc.Read(b)
		c.useSocket = c.socket != nil && n < len(b)
	}
	c.lastRead.Store(int64(time.Since(c.begin)))
	return n, err
}

// serve reads until the connection ends.
func (c *conn) serve() {
	defer c.close()
	r := newReader(c)
	if err := r.greet(); err != nil {
		return // it may not be an HTTP/2 client
	}
	c.mu.Lock()
	c.alive.timer = time.AfterFunc(c.s.o.Keepalive.Time, c.checkAlive)
	c.mu.Unlock()
	defer c.alive.timer.Stop()
	r.run()
}

// buffers is the pool for conn.out. So an idle connection holds no buffer.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// outBuffer returns the content of out, for the caller to append to.
func (c *conn) outBuffer() []byte {
	if c.out == nil {
		c.out = buffers.Get().(*[]byte)
	}
	return *c.out
}

func (c *conn) queued() int {
	if c.out == nil {
		return 0
	}
	return len(*c.out)
}

// frame appends a frame of a rare kind. Frequent kinds are encoded by hand, without an
// http2.Framer.
func (c *conn) frame(write func(*http2.Framer) error) {
	if c.closed {
		return
	}
	b := bytes.NewBuffer(c.outBuffer())
	if err := write(http2.NewFramer(b, nil)); err != nil {
		panic(err) // the frame itself is wrong
	}
	*c.out = b.Bytes()
}

// appendFrame appends the head of a frame (RFC 9113, 4.1).
func appendFrame(b []byte, length int, kind http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(length>>16), byte(length>>8), byte(length), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

// claimWrite tells whether the caller has to write out. In that case, the caller releases mu
// and then calls write.
func (c *conn) claimWrite() bool {
	if c.writing || c.out == nil {
		return false
	}
	c.writing = true
	return true
}

// writeAfterOthers first lets other goroutines append their frames, if there are others.
func (c *conn) writeAfterOthers(others bool) {
	if others {
		runtime.Gosched()
	}
	c.write()
}

// write writes out once. Another goroutine writes the frames that are queued meanwhile, so that
// the caller can go on with its work.
func (c *conn) write() {
	c.mu.Lock()
	b := c.takeOut()
	c.mu.Unlock()
	if b == nil {
		c.afterWrite()
		return
	}
	c.writeFrom(b, 0)
}

// takeOut empties out and returns its buffer for the caller to write.
func (c *conn) takeOut() *[]byte {
	b := c.out
	c.out = nil
	c.outTaken.Broadcast()
	return b
}

// writeFrom writes a buffer from an offset on.
func (c *conn) writeFrom(b *[]byte, from int) {
	_, err := c.nc.Write((*b)[from:])
	recycle(b)
	if err != nil {
		c.close()
		return
	}
	c.afterWrite()
}

func recycle(b *[]byte) {
	if *b = (*b)[:0]; cap(*b) <= maxReusedBytes {
		buffers.Put(b)
	}
}

// afterWrite follows each write. It has a worker write the frames that were queued meanwhile.
func (c *conn) afterWrite() {
	c.mu.Lock()
	c.sendParked()
	more := c.out != nil
	c.writing = more
	c.linger()
	c.mu.Unlock()
	if more {
		c.s.workers.do((*writer)(c))
	}
}

// flush writes out on the reader's goroutine. It does not close the connection after an error,
// because closing would wait for the read that has called flush.
func (c *conn) flush() error {
	if !c.mustFlush {
		return nil
	}
	c.mustFlush = false
	c.mu.Lock()
	if !c.claimWrite() {
		c.mu.Unlock()
		return nil
	}
	b := c.takeOut()
	c.mu.Unlock()
	n, err := c.socket.write(*b)
	if err == nil && n < len(*b) {
		c.s.workers.do(function(func() { c.writeFrom(b, n) }))
		return nil
	}
	recycle(b)
	if err == nil {
		c.afterWrite()
	}
	return err
}

// linger ends a leaving connection lingerTime after its last byte was written.
func (c *conn) linger() {
	if c.leaving && len(c.streams) == 0 && !c.writing && c.out == nil {
		_ = c.nc.SetReadDeadline(time.Now().Add(lingerTime)) // fails only if the connection is closed
	}
}

// writer is the task of writing to a connection.
type writer conn

func (w *writer) run() { (*conn)(w).write() }

// writeSoon has another goroutine write. A reader without a socket needs this: if it wrote
// itself, it and the client could wait for each other to read.
func (c *conn) writeSoon() {
	if c.claimWrite() {
		c.s.workers.do((*writer)(c))
	}
}

// writeBeforeReading has out written before the reader waits for the client. Only the reader
// may call it.
func (c *conn) writeBeforeReading() {
	if !c.useSocket {
		c.writeSoon()
	} else if c.out != nil && !c.writing {
		c.mustFlush = true
	}
}

// sendParked sends data of parked streams, as far as the windows and outBytes allow. Then it
// starts waiting calls, because answers may have left.
func (c *conn) sendParked() {
	for n := len(c.parked); n > 0 && c.window > 0 && c.queued() < outBytes; n-- {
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

// close ends the connection, and all calls with it.
func (c *conn) close() {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	c.out, c.parked, c.waiting, c.stalled = nil, nil, nil, nil
	ended := make([]*stream, 0, len(c.streams))
	for _, x := range c.streams {
		x.drop()
		ended = append(ended, x)
	}
	clear(c.streams)
	c.outTaken.Broadcast()
	if c.untaken != nil {
		c.untaken.Stop()
	}
	c.mu.Unlock()
	_ = c.nc.Close() // the reader's next read fails
	for _, x := range ended {
		x.abort()
	}
}

// forget removes a stream that has ended or was reset.
func (c *conn) forget(x *stream) {
	delete(c.streams, x.id)
	c.linger()
}

// reset appends an RST_STREAM frame.
func (c *conn) reset(id uint32, code http2.ErrCode) {
	if c.closed {
		return
	}
	b := appendFrame(c.outBuffer(), 4, http2.FrameRSTStream, 0, id)
	*c.out = binary.BigEndian.AppendUint32(b, uint32(code))
}

// drain tells the client to start no more calls.
func (c *conn) drain() {
	c.mu.Lock()
	if !c.greeted {
		c.mu.Unlock()
		c.close()
		return
	}
	defer c.mu.Unlock()
	if c.draining || c.leaving {
		return
	}
	c.draining = true
	c.frame(func(fr *http2.Framer) error { return fr.WriteGoAway(maxStreamID, http2.ErrCodeNo, nil) })
	c.frame(func(fr *http2.Framer) error { return fr.WritePing(false, drainPing) })
	c.writeSoon()
}

// leave makes the connection ignore new calls and end after the last running one.
func (c *conn) leave() {
	if !c.leaving {
		c.leaving = true
		c.frame(func(fr *http2.Framer) error { return fr.WriteGoAway(c.lastID, http2.ErrCodeNo, nil) })
	}
}
