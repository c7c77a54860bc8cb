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
	initialWindow    = 65_535
	initialMaxFrame  = 16_384
	initialTableSize = 4_096
	maxWindow        = 1<<31 - 1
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
	TLS *tls.Config // nil disables TLS
	// Authority is the :authority header of all requests. It defaults to the dialed address.
	Authority string
	// StreamWindow and ConnWindow are the flow control windows for receiving, in bytes.
	StreamWindow, ConnWindow int
}

// Conn is an HTTP/2 connection to a gRPC server. It is safe for concurrent use.
type Conn struct {
	nc   net.Conn
	opt  Options
	wake chan struct{} // signaled when writeBuf may have data
	stop chan struct{} // closed when closeErr is set
	// settingsReceived is closed when the server's first SETTINGS frame arrives.
	settingsReceived chan struct{}
	goroutines       sync.WaitGroup

	mu sync.Mutex
	// writeBuf holds the frames that the writer has not picked up yet. While flushDeferred is set, the reader
	// will wake the writer, so no other goroutine needs to.
	out           []byte
	flushDeferred bool
	// err is the reason that the connection accepts no more calls. It is set only once.
	err     error
	headers headerCache
	nextID  uint32
	// active holds the open streams by stream ID.
	active map[uint32]*exchange
	// streamsAwaitingOpen holds the streams that are waiting for the server's limit on concurrent streams,
	// and streamsAwaitingWindow those that are waiting for flow control. A stream is in each list at most
	// once.
	queued, blocked []*exchange
	sendWindow      int64 // the connection's send window
	peer            peerSettings
}

// peerSettings are the server's HTTP/2 settings.
type peerSettings struct {
	window     int64
	maxFrame   int
	maxStreams uint32
}

// Dial connects to host:port.
func Dial(ctx context.Context, addr string, opt Options) (*Conn, error) {
	if opt.StreamWindow == 0 {
		opt.StreamWindow = 1 << 20
	}
	if opt.ConnWindow == 0 {
		opt.ConnWindow = 16 << 20
	}
	nc, err := dial(ctx, addr, opt.TLS)
	if err != nil {
		return nil, err
	}
	c := &Conn{
		nc: nc, opt: opt,
		wake: make(chan struct{}, 1), stop: make(chan struct{}), settingsReceived: make(chan struct{}),
		active: map[uint32]*exchange{}, nextID: 1, sendWindow: initialWindow,
		peer: peerSettings{window: initialWindow, maxFrame: initialMaxFrame, maxStreams: maxStreamID},
	}
	authority := opt.Authority
	if authority == "" {
		authority = addr
	}
	c.headers.init(authority, opt.TLS != nil)
	c.writePreface()
	r := &reader{c: c, buffered: bufio.NewReaderSize(nc, readBufferBytes)}
	r.framer = http2.NewFramer(nil, r.buffered)
	r.framer.SetReuseFrames()
	r.hpackDecoder = hpack.NewDecoder(initialTableSize, r.onHeaderField)
	c.goroutines.Go(c.writeLoop)
	c.goroutines.Go(r.run)
	c.wakeWriter()
	select {
	case <-c.settingsReceived: // earlier calls could exceed the server's limit on concurrent streams
		return c, nil
	case <-c.stop:
		err = c.err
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
	c.out = append(c.out, http2.ClientPreface...)
	c.writeFrame(func(fr *http2.Framer) error {
		return fr.WriteSettings(
			http2.Setting{ID: http2.SettingEnablePush, Val: 0},
			http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(c.opt.StreamWindow)})
	})
	if more := c.opt.ConnWindow - initialWindow; more > 0 {
		c.writeFrame(func(fr *http2.Framer) error { return fr.WriteWindowUpdate(0, uint32(more)) })
	}
}

// writeFrame appends a frame to writeBuf using http2.Framer, which is too slow for the hot path. The caller
// must hold mu.
func (c *Conn) writeFrame(write func(*http2.Framer) error) {
	b := bytes.NewBuffer(c.out)
	if err := write(http2.NewFramer(b, nil)); err != nil {
		panic(err) // writing to a buffer fails only if the frame is invalid
	}
	c.out = b.Bytes()
}

// Close fails all pending calls and waits for the reader and writer goroutines to exit.
func (c *Conn) Close() error {
	c.fail(status.Error(codes.Canceled, "the connection was closed"))
	c.goroutines.Wait()
	return nil
}

// fail closes the connection and fails all its streams with err.
func (c *Conn) fail(err error) {
	c.mu.Lock()
	if c.isStopped() {
		c.mu.Unlock()
		return
	}
	if c.err == nil {
		c.err = err
	}
	close(c.stop)
	ended := c.queued
	for _, x := range c.active {
		ended = append(ended, x)
	}
	c.queued, c.blocked, c.active = nil, nil, map[uint32]*exchange{}
	c.mu.Unlock()
	_ = c.nc.Close()
	for _, x := range ended {
		x.handler.finish(err)
	}
}

func (c *Conn) isStopped() bool {
	select {
	case <-c.stop:
		return true
	default:
		return false
	}
}

// wakeWriter wakes the writer goroutine.
func (c *Conn) wakeWriter() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// writeLoop is the writer goroutine.
func (c *Conn) writeLoop() {
	var spare []byte
	for {
		select {
		case <-c.wake:
		case <-c.stop:
			return
		}
		runtime.Gosched() // let other goroutines add their frames to this write
		c.mu.Lock()
		b := c.out
		c.out = spare[:0]
		c.mu.Unlock()
		if _, err := c.nc.Write(b); err != nil {
			c.fail(transportError("write", err))
			return
		}
		if spare = b; cap(b) > maxReusedBufferBytes {
			spare = nil
		}
	}
}

// transportError returns the error for all calls on a failed connection.
func transportError(what string, err error) error {
	if s := new(net.OpError); errors.As(err, &s) {
		err = s.Err // drop the addresses, so that equal errors have equal messages
	}
	return status.Errorf(codes.Unavailable, "%s: %v", what, err)
}
