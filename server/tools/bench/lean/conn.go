package lean

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// HTTP/2 defaults, which apply until the peer's SETTINGS frame overrides them.
const (
	initialWindowBytes     = 65_535
	initialMaxFrameBytes   = 16_384
	initialHPACKTableBytes = 4_096
	maxWindowBytes         = 1<<31 - 1
)

const (
	readBufferBytes = 64 << 10
	// maxReusedBufferBytes is the size of the largest buffer that is kept for reuse.
	maxReusedBufferBytes = 1 << 20
	// maxHeaderBytes limits the size of a header block from the server.
	maxHeaderBytes = 1 << 20
	maxStreamID    = 1<<31 - 1
)

// Options configures a connection. The zero value uses HTTP/2 without TLS, with flow control windows that are
// large enough not to throttle the server.
type Options struct {
	TLS *tls.Config // If TLS is nil, the connection is not encrypted.
	// Authority is the :authority header of all requests. It defaults to the dialed address.
	Authority string
	// AuthToken, if not empty, is sent with all requests in etcd's token header.
	AuthToken string
	// StreamRecvWindowBytes and ConnRecvWindowBytes are the flow control windows for receiving, in bytes.
	StreamRecvWindowBytes, ConnRecvWindowBytes int
}

// Conn is an HTTP/2 connection to a gRPC server. It is safe for concurrent use.
type Conn struct {
	netConn      net.Conn
	opts         Options
	wakeWriterCh chan struct{} // This channel is signaled when writeBuf may have data to send.
	stopCh       chan struct{} // This channel is closed when the connection is closed.
	// settingsReceivedCh is closed when the server's first SETTINGS frame arrives.
	settingsReceivedCh chan struct{}
	ioWaitGroup        sync.WaitGroup

	mu sync.Mutex
	// writeBuf holds the encoded frames that are waiting for the writer goroutine.
	//
	// flushDeferred is true while the reader goroutine is processing incoming frames. Other goroutines then
	// need not wake the writer, because the reader does so when it has finished.
	writeBuf      []byte
	flushDeferred bool
	// closeErr is the reason that the connection accepts no more calls. It is set only once.
	closeErr     error
	headerCache  requestHeaderCache
	nextStreamID uint32
	// openStreamByID holds the open streams by stream ID.
	openStreamByID map[uint32]*http2Stream
	// streamsAwaitingOpen holds the streams that cannot be opened yet because the server's limit on
	// concurrent streams is reached. streamsAwaitingWindow holds the open streams whose data is blocked by
	// flow control. A stream is in each list at most once.
	streamsAwaitingOpen, streamsAwaitingWindow []*http2Stream
	sendWindowBytes                            int64 // This is the connection-level flow control window for sending.
	peerSettings                               peerSettings
}

// peerSettings are the server's HTTP/2 settings.
type peerSettings struct {
	initialWindowBytes   int64
	maxFrameBytes        int
	maxConcurrentStreams uint32
}

// Dial connects to host:port.
func Dial(ctx context.Context, addr string, opt Options) (*Conn, error) {
	if opt.StreamRecvWindowBytes == 0 {
		opt.StreamRecvWindowBytes = 1 << 20
	}
	if opt.ConnRecvWindowBytes == 0 {
		opt.ConnRecvWindowBytes = 16 << 20
	}
	nc, err := dial(ctx, addr, opt.TLS)
	if err != nil {
		return nil, err
	}
	c := &Conn{
		netConn: nc, opts: opt,
		wakeWriterCh: make(chan struct{}, 1), stopCh: make(chan struct{}), settingsReceivedCh: make(chan struct{}),
		openStreamByID: map[uint32]*http2Stream{}, nextStreamID: 1, sendWindowBytes: initialWindowBytes,
		peerSettings: peerSettings{
			initialWindowBytes: initialWindowBytes, maxFrameBytes: initialMaxFrameBytes, maxConcurrentStreams: maxStreamID,
		},
	}
	authority := opt.Authority
	if authority == "" {
		authority = addr
	}
	c.headerCache.init(authority, opt.AuthToken, opt.TLS != nil)
	c.writePreface()
	r := &connReader{conn: c, bufReader: bufio.NewReaderSize(nc, readBufferBytes)}
	r.framer = http2.NewFramer(nil, r.bufReader)
	r.framer.SetReuseFrames()
	r.hpackDecoder = hpack.NewDecoder(initialHPACKTableBytes, r.onHeaderField)
	c.ioWaitGroup.Go(c.writeLoop)
	c.ioWaitGroup.Go(r.run)
	c.wakeWriter()
	select {
	case <-c.settingsReceivedCh: // Wait for the server's settings, so that no call exceeds its stream limit.
		return c, nil
	case <-c.stopCh:
		err = c.closeErr
	case <-ctx.Done():
		err = ctx.Err()
	}
	_ = c.Close()
	return nil, fmt.Errorf("connect to %s: %w", addr, err)
}

func dial(ctx context.Context, addr string, config *tls.Config) (net.Conn, error) {
	if config == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	config = config.Clone()
	config.NextProtos = []string{http2.NextProtoTLS}
	nc, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if p := nc.(*tls.Conn).ConnectionState().NegotiatedProtocol; p != http2.NextProtoTLS {
		_ = nc.Close()
		return nil, fmt.Errorf("connect to %s: the server negotiated %q instead of HTTP/2", addr, p)
	}
	return nc, nil
}

// writePreface appends the connection preface and the initial frames to writeBuf.
func (c *Conn) writePreface() {
	c.writeBuf = append(c.writeBuf, http2.ClientPreface...)
	c.writeFrame(func(fr *http2.Framer) error {
		return fr.WriteSettings(
			http2.Setting{ID: http2.SettingEnablePush, Val: 0},
			http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(c.opts.StreamRecvWindowBytes)})
	})
	if more := c.opts.ConnRecvWindowBytes - initialWindowBytes; more > 0 {
		c.writeFrame(func(fr *http2.Framer) error { return fr.WriteWindowUpdate(0, uint32(more)) })
	}
}

// writeFrame appends a frame to writeBuf using http2.Framer, which is too slow for the hot path. The caller
// must hold mu.
func (c *Conn) writeFrame(write func(*http2.Framer) error) {
	b := bytes.NewBuffer(c.writeBuf)
	if err := write(http2.NewFramer(b, nil)); err != nil {
		panic(err) // Writing to a buffer fails only if the frame is invalid.
	}
	c.writeBuf = b.Bytes()
}

// Close fails all pending calls and waits for the reader and writer goroutines to exit.
func (c *Conn) Close() error {
	c.closeWithError(status.Error(codes.Canceled, "the connection was closed"))
	c.ioWaitGroup.Wait()
	return nil
}

// closeWithError closes the connection and fails all its streams with err.
func (c *Conn) closeWithError(err error) {
	c.mu.Lock()
	if c.isStopped() {
		c.mu.Unlock()
		return
	}
	if c.closeErr == nil {
		c.closeErr = err
	}
	close(c.stopCh)
	ended := c.streamsAwaitingOpen
	for _, x := range c.openStreamByID {
		ended = append(ended, x)
	}
	c.streamsAwaitingOpen = nil
	c.streamsAwaitingWindow = nil
	c.openStreamByID = map[uint32]*http2Stream{}
	c.mu.Unlock()
	_ = c.netConn.Close()
	for _, x := range ended {
		x.handler.onFinished(err)
	}
}

func (c *Conn) isStopped() bool {
	select {
	case <-c.stopCh:
		return true
	default:
		return false
	}
}

// wakeWriter tells the writer goroutine to send the contents of writeBuf. It does not block.
func (c *Conn) wakeWriter() {
	select {
	case c.wakeWriterCh <- struct{}{}:
	default:
	}
}

// writeLoop runs on the writer goroutine. Each time it is woken, it sends all frames in writeBuf in a single
// write.
func (c *Conn) writeLoop() {
	var spare []byte
	for {
		select {
		case <-c.wakeWriterCh:
		case <-c.stopCh:
			return
		}
		runtime.Gosched() // Yield, so that other goroutines can add their frames to this write.
		c.mu.Lock()
		b := c.writeBuf
		c.writeBuf = spare[:0]
		c.mu.Unlock()
		if _, err := c.netConn.Write(b); err != nil {
			c.closeWithError(newTransportError("write", err))
			return
		}
		if spare = b; cap(b) > maxReusedBufferBytes {
			spare = nil
		}
	}
}

// newTransportError returns the error for all calls on a failed connection.
func newTransportError(what string, err error) error {
	if s := new(net.OpError); errors.As(err, &s) {
		err = s.Err // Drop the network addresses, so that the same failure has the same message on all connections.
	}
	return status.Errorf(codes.Unavailable, "%s: %v", what, err)
}
