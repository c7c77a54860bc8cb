// Package listen owns a member's network endpoints: the listeners, their TLS configuration, and the servers
// that run on them. Package node opens the listeners first, so that an address in use is reported before
// anything is written to disk. The handlers come from packages rpc and peer.
//
// Certificate and CA files may change at any time. Changes take effect at the next handshake.
package listen

import (
	"context"
	"crypto/tls"
	"log"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/soheilhy/cmux"
	etcdtransport "go.etcd.io/etcd/client/pkg/v3/transport"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
)

// readHeaderTimeout is how long a client may take to send a request's header.
const readHeaderTimeout = 10 * time.Second

// Servers holds a member's listeners and the servers that run on them.
type Servers struct {
	listeners
	cfg *config.Config
	tls TLS
	// openedAt is when the listeners were opened.
	openedAt time.Time
	// failed receives the error of the first server that exits unexpectedly.
	failed chan error

	// grpcServer serves clients over HTTP/2, and clientHTTPServers serve them over HTTP/1.
	// httpOnlyHTTP2Server replaces grpcServer on HTTP-only addresses, and is nil if there are none.
	grpc       *grpcserver.Server
	http2      *grpcserver.Server
	gateway    *httpapi.Gateway
	clientHTTP []*http.Server
	peerHTTP   []*http.Server
	muxes      []cmux.CMux
	acceptors  []*tlsAcceptor
	running    sync.WaitGroup
	// stopping is closed when shutdown starts. From then on, errors from closed listeners are expected.
	stopping chan struct{}
	stopOnce sync.Once
}

// Open opens all listeners, or none if one fails. Clients can connect immediately, but get no response until
// Serve is called.
func Open(c *config.Config, t TLS) (*Servers, error) {
	s := &Servers{cfg: c, tls: t, failed: make(chan error, 1), stopping: make(chan struct{})}
	if err := s.open(c); err != nil {
		s.Close()
		return nil, err
	}
	s.openedAt = time.Now()
	return s, nil
}

// OpenedAt returns when the listeners were opened.
func (s *Servers) OpenedAt() time.Time { return s.openedAt }

// Failed returns a channel that receives the error of the first server that exits unexpectedly.
func (s *Servers) Failed() <-chan error { return s.failed }

// ClientAddress returns the first client address. If port 0 was configured, it has the port that the OS
// assigned.
func (s *Servers) ClientAddress() net.Addr { return s.client[0].l.Addr() }

// Serve starts serving peers and metrics, and then clients once waitReady returns. keyspacesChanged lets the
// RPC server close connections that a keyspace change has invalidated.
func (s *Servers) Serve(api *rpc.Server, peers http.Handler, keyspacesChanged func() <-chan struct{}, waitReady func()) (err error) {
	if s.tls.client != nil {
		s.tls.client = withKeyspaceCAs(s.tls.client, api.ClientCAs)
	}
	s.grpc = grpcserver.NewServer(api.TransportOptions(newConnCredentials()))
	api.Register(s.grpc)
	if s.cfg.EnableGRPCGateway {
		if s.gateway, err = api.NewGateway(s.grpc); err != nil {
			return err
		}
	}
	for _, e := range s.peer {
		s.peerHTTP = append(s.peerHTTP, s.serveHTTPEndpoint(e, s.tls.peer, &s.cfg.PeerTLS, peers)...)
	}
	for _, e := range s.metrics {
		s.clientHTTP = append(s.clientHTTP, s.serveHTTPEndpoint(e, s.tls.metrics, &s.cfg.ClientTLS, api.MetricsHandler())...)
	}
	waitReady()
	handler := s.clientHandler(api)
	if s.splitHTTP {
		s.http2 = grpcserver.NewServer(api.TransportOptions(newConnCredentials()))
		s.http2.HandleHTTP(handler, s.httpLog())
	} else {
		s.grpc.HandleHTTP(handler, s.httpLog())
	}
	for _, e := range s.client {
		s.serveClients(e, handler)
	}
	s.run(func() error {
		api.DisconnectUntrustedClients(s.grpc, keyspacesChanged, s.stopping)
		return nil
	})
	return nil
}

// serveHTTPEndpoint serves HTTP on one address over TLS, plaintext or both, detected from the first bytes of
// each connection. A client certificate that has SANs must be valid for the remote address.
func (s *Servers) serveHTTPEndpoint(e *endpoint, config *tls.Config, info *etcdtransport.TLSInfo, h http.Handler) []*http.Server {
	plain, secure := e.l, e.l
	if e.plain && e.secure {
		m := cmux.New(e.l)
		m.SetReadTimeout(handshakeTimeout)
		s.muxes = append(s.muxes, m)
		secure, plain = m.Match(cmux.TLS()), m.Match(cmux.Any())
		s.run(m.Serve)
	}
	var out []*http.Server
	if e.secure {
		a := newTLSAcceptor(secure, config, s.cfg.Logger, info.HandshakeFailure)
		a.verifyConn, a.http1 = newSANVerifier(info), newConnQueue(secure.Addr())
		s.acceptors = append(s.acceptors, a)
		out = append(out, s.serveHTTP(a.http1, h))
		s.run(a.serve)
	}
	if e.plain {
		out = append(out, s.serveHTTP(plain, h))
	}
	return out
}

// serveClients routes the connections of one address to the gRPC or HTTP server: plaintext connections by
// their first bytes, and TLS connections by the negotiated protocol.
func (s *Servers) serveClients(e *endpoint, h http.Handler) {
	withHTTP, withGRPC := e.httpOnly || !s.splitHTTP, !e.httpOnly
	traffic := map[[2]bool]string{{true, true}: "grpc+http", {false, true}: "http", {true, false}: "grpc"}[[2]bool{withGRPC, withHTTP}]
	l := e.l
	var plainHTTP, plainGRPC net.Listener
	if e.plain {
		m := cmux.New(l)
		s.muxes = append(s.muxes, m)
		if withGRPC {
			plainGRPC = m.Match(cmux.HTTP2())
		}
		if withHTTP {
			plainHTTP = m.Match(cmux.HTTP1())
		}
		if e.secure {
			l = m.Match(cmux.Any())
		}
		s.run(m.Serve)
		s.cfg.Logger.Info("serving client traffic insecurely; this is strongly discouraged!", "traffic", traffic, "address", e.l.Addr().String())
	}
	if plainGRPC != nil {
		s.run(func() error { return s.grpc.Serve(plainGRPC) })
	}
	if plainHTTP != nil {
		s.clientHTTP = append(s.clientHTTP, s.serveHTTP(plainHTTP, h))
	}
	if e.secure {
		s.serveSecure(l, h, withGRPC, withHTTP)
		s.cfg.Logger.Info("serving client traffic securely", "traffic", traffic, "address", e.l.Addr().String())
	}
}

func (s *Servers) serveSecure(l net.Listener, h http.Handler, withGRPC, withHTTP bool) {
	a := newTLSAcceptor(l, s.tls.client, s.cfg.Logger, s.cfg.ClientTLS.HandshakeFailure)
	a.http2 = newConnQueue(l.Addr())
	s.acceptors = append(s.acceptors, a)
	http2 := s.grpc
	if !withGRPC {
		http2 = s.http2
	}
	s.run(func() error { return http2.Serve(a.http2) })
	if withHTTP {
		a.http1 = newConnQueue(l.Addr())
		s.clientHTTP = append(s.clientHTTP, s.serveHTTP(a.http1, h))
	}
	s.run(a.serve)
}

// httpLog returns the logger for the client errors that HTTP servers report.
func (s *Servers) httpLog() *log.Logger {
	return slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug)
}

func (s *Servers) serveHTTP(l net.Listener, h http.Handler) *http.Server {
	server := &http.Server{Handler: h, ReadHeaderTimeout: readHeaderTimeout, ErrorLog: s.httpLog(), Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	s.run(func() error { return server.Serve(l) })
	return server
}

func (s *Servers) run(serve func() error) {
	s.running.Add(1)
	go func() {
		defer s.running.Done()
		err := serve()
		select {
		case <-s.stopping:
			return
		default:
		}
		select {
		case s.failed <- err:
		default: // an earlier failure is already stopping the member
		}
	}()
}

// Drain stops accepting client connections and waits up to timeout for in-flight requests. It then aborts the
// rest, such as streams, which never finish on their own.
func (s *Servers) Drain(timeout time.Duration) {
	s.stopOnce.Do(func() { close(s.stopping) })
	if s.grpc == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var drained sync.WaitGroup
	for _, server := range s.clientHTTP {
		drained.Add(1)
		go func() {
			defer drained.Done()
			_ = server.Shutdown(ctx) // Close aborts the remaining requests
		}()
	}
	for _, server := range s.http2Servers() {
		drained.Go(func() {
			defer context.AfterFunc(ctx, server.Stop)()
			server.GracefulStop()
		})
	}
	drained.Wait()
	s.closeGateway()
}

// http2Servers returns the HTTP/2 servers that were started.
func (s *Servers) http2Servers() []*grpcserver.Server {
	return slices.DeleteFunc([]*grpcserver.Server{s.grpc, s.http2}, func(t *grpcserver.Server) bool { return t == nil })
}

func (s *Servers) closeGateway() {
	if s.gateway != nil {
		_ = s.gateway.Close() // cancels only the gateway's own requests
		s.gateway = nil
	}
}

// Close closes all connections and waits for the servers to exit.
func (s *Servers) Close() {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.closeGateway()
	for _, server := range s.http2Servers() {
		server.Stop()
	}
	for _, servers := range [][]*http.Server{s.clientHTTP, s.peerHTTP} {
		for _, server := range servers {
			_ = server.Close() // its listeners may be closed already
		}
	}
	for _, a := range s.acceptors {
		a.close()
	}
	for _, m := range s.muxes {
		m.Close()
	}
	s.listeners.close()
	s.running.Wait()
}
