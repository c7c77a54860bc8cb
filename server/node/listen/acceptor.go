package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"
)

const (
	protoHTTP1 = "http/1.1"
	protoHTTP2 = "h2"

	handshakeTimeout = 10 * time.Second
	// maxAcceptBackoff is the maximum delay after a temporary accept error, such as running out of file
	// descriptors.
	maxAcceptBackoff = time.Second
)

// tlsAcceptor accepts TLS connections from one listener and passes each to the server for the protocol
// negotiated through ALPN.
type tlsAcceptor struct {
	l                  net.Listener
	config             *tls.Config
	log                *slog.Logger
	onHandshakeFailure func(*tls.Conn, error)
	// verifyConn, if not nil, may reject a connection after its handshake.
	verifyConn func(context.Context, *tls.Conn) error
	http2      *connQueue // nil where only HTTP/1 is served
	http1      *connQueue // nil where only gRPC is served
	ctx        context.Context
	cancel     context.CancelFunc
	handshakes sync.WaitGroup
	closeOnce  sync.Once
}

func newTLSAcceptor(l net.Listener, c *tls.Config, log *slog.Logger, onHandshakeFailure func(*tls.Conn, error)) *tlsAcceptor {
	a := &tlsAcceptor{l: l, log: log, onHandshakeFailure: onHandshakeFailure, config: c}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// serve accepts connections until the listener is closed.
func (a *tlsAcceptor) serve() error {
	defer a.handshakes.Wait()
	defer a.cancel()
	var backoff time.Duration
	for {
		conn, err := a.l.Accept()
		var ne net.Error
		//nolint:staticcheck // SA1019: nothing else tells whether accept may be tried again
		if errors.As(err, &ne) && ne.Temporary() {
			backoff = min(max(2*backoff, 5*time.Millisecond), maxAcceptBackoff)
			a.log.Warn("failed to accept a connection", "error", err, "pause", backoff)
			select {
			case <-time.After(backoff):
				continue
			case <-a.ctx.Done():
				return net.ErrClosed
			}
		}
		if err != nil {
			return err
		}
		backoff = 0
		a.handshakes.Add(1)
		go func() {
			defer a.handshakes.Done()
			a.handshake(conn)
		}()
	}
}

func (a *tlsAcceptor) handshake(conn net.Conn) {
	ctx, cancel := context.WithTimeout(a.ctx, handshakeTimeout)
	defer cancel()
	t := tls.Server(conn, a.config)
	err := t.HandshakeContext(ctx)
	if err == nil && a.verifyConn != nil {
		err = a.verifyConn(a.ctx, t)
	}
	if err != nil {
		if a.ctx.Err() == nil {
			a.onHandshakeFailure(t, err)
		}
		_ = t.Close() // err has already been reported
		return
	}
	queue := a.http1
	if queue == nil || a.http2 != nil && t.ConnectionState().NegotiatedProtocol == protoHTTP2 {
		queue = a.http2
	}
	queue.put(t)
}

// close closes the listener and cancels the handshakes in progress.
func (a *tlsAcceptor) close() {
	a.closeOnce.Do(func() {
		a.cancel()
		_ = a.l.Close() // may be closed already
	})
}

// connQueue is a net.Listener for connections that were accepted elsewhere.
type connQueue struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
	addr   net.Addr
}

func newConnQueue(addr net.Addr) *connQueue {
	return &connQueue{conns: make(chan net.Conn), closed: make(chan struct{}), addr: addr}
}

// put passes a connection to Accept, or closes the connection if the queue is closed.
func (q *connQueue) put(c net.Conn) {
	select {
	case q.conns <- c:
	case <-q.closed:
		_ = c.Close()
	}
}

func (q *connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

func (q *connQueue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

func (q *connQueue) Addr() net.Addr { return q.addr }
