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
	listener           net.Listener
	tlsConfig          *tls.Config
	log                *slog.Logger
	onHandshakeFailure func(*tls.Conn, error)
	// verifyConn, if not nil, may reject a connection after its handshake.
	verifyConn   func(context.Context, *tls.Conn) error
	http2Conns   *connQueueListener // http2Conns is nil if this address serves only HTTP/1.
	http1Conns   *connQueueListener // http1Conns is nil if this address serves only gRPC.
	ctx          context.Context
	cancel       context.CancelFunc
	handshakesWG sync.WaitGroup
	closeOnce    sync.Once
}

func newTLSAcceptor(l net.Listener, c *tls.Config, log *slog.Logger, onHandshakeFailure func(*tls.Conn, error)) *tlsAcceptor {
	a := &tlsAcceptor{listener: l, log: log, onHandshakeFailure: onHandshakeFailure, tlsConfig: c}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// serve accepts connections until the listener is closed.
func (a *tlsAcceptor) serve() error {
	defer a.handshakesWG.Wait()
	defer a.cancel()
	var backoff time.Duration
	for {
		conn, err := a.listener.Accept()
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
		a.handshakesWG.Add(1)
		go func() {
			defer a.handshakesWG.Done()
			a.handshake(conn)
		}()
	}
}

func (a *tlsAcceptor) handshake(conn net.Conn) {
	ctx, cancel := context.WithTimeout(a.ctx, handshakeTimeout)
	defer cancel()
	t := tls.Server(conn, a.tlsConfig)
	err := t.HandshakeContext(ctx)
	if err == nil && a.verifyConn != nil {
		err = a.verifyConn(a.ctx, t)
	}
	if err != nil {
		if a.ctx.Err() == nil {
			a.onHandshakeFailure(t, err)
		}
		_ = t.Close() // The handshake error has already been reported, so ignore any error from closing the connection.
		return
	}
	queue := a.http1Conns
	servesBoth := queue != nil && a.http2Conns != nil
	choseHTTP2 := servesBoth && t.ConnectionState().NegotiatedProtocol == protoHTTP2
	if queue == nil || choseHTTP2 {
		queue = a.http2Conns
	}
	queue.enqueue(t)
}

// close closes the listener and cancels the handshakes in progress.
func (a *tlsAcceptor) close() {
	a.closeOnce.Do(func() {
		a.cancel()
		_ = a.listener.Close() // Ignore the error, because the listener may already be closed.
	})
}

// connQueueListener is a net.Listener for connections that were accepted elsewhere.
type connQueueListener struct {
	connCh    chan net.Conn
	closedCh  chan struct{}
	closeOnce sync.Once
	addr      net.Addr
}

func newConnQueueListener(addr net.Addr) *connQueueListener {
	return &connQueueListener{connCh: make(chan net.Conn), closedCh: make(chan struct{}), addr: addr}
}

// enqueue passes a connection to Accept, or closes the connection if the queue is closed.
func (q *connQueueListener) enqueue(c net.Conn) {
	select {
	case q.connCh <- c:
	case <-q.closedCh:
		_ = c.Close()
	}
}

func (q *connQueueListener) Accept() (net.Conn, error) {
	select {
	case c := <-q.connCh:
		return c, nil
	case <-q.closedCh:
		return nil, net.ErrClosed
	}
}

func (q *connQueueListener) Close() error {
	q.closeOnce.Do(func() { close(q.closedCh) })
	return nil
}

func (q *connQueueListener) Addr() net.Addr { return q.addr }
