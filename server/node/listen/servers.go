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
	cfg        *config.Config
	tlsConfigs TLSConfigs
	// openedAt is when the listeners were opened.
	openedAt time.Time
	// serveErrCh receives the error of the first server that exits unexpectedly.
	serveErrCh chan error

	// grpcServer serves clients over HTTP/2, and clientHTTPServers serve them over HTTP/1.
	// httpOnlyHTTP2Server replaces grpcServer on HTTP-only addresses, and is nil if there are none.
	grpcServer          *grpcserver.Server
	httpOnlyHTTP2Server *grpcserver.Server
	grpcGateway         *httpapi.Gateway
	clientHTTPServers   []*http.Server
	peerHTTPServers     []*http.Server
	connMuxes           []cmux.CMux
	tlsAcceptors        []*tlsAcceptor
	serversWG           sync.WaitGroup
	// stoppingCh is closed when shutdown starts. From then on, errors from closed listeners are expected.
	stoppingCh chan struct{}
	stopOnce   sync.Once
}

// Open opens all listeners, or none if one fails. Clients can connect immediately, but get no response until
// Serve is called.
func Open(c *config.Config, t TLSConfigs) (*Servers, error) {
	s := &Servers{cfg: c, tlsConfigs: t, serveErrCh: make(chan error, 1), stoppingCh: make(chan struct{})}
	if err := s.open(c); err != nil {
		s.Close()
		return nil, err
	}
	s.openedAt = time.Now()
	return s, nil
}

// OpenedAt returns when the listeners were opened.
func (s *Servers) OpenedAt() time.Time { return s.openedAt }

// ServeErrors returns a channel that receives the error of the first server that exits unexpectedly.
func (s *Servers) ServeErrors() <-chan error { return s.serveErrCh }

// ClientAddress returns the first client address. If port 0 was configured, it has the port that the OS
// assigned.
func (s *Servers) ClientAddress() net.Addr { return s.clientEndpoints[0].listener.Addr() }

// Serve starts the peer and metrics servers, calls waitReady, and then starts the client servers.
//
// keyspacesChanged returns a channel that signals the next change to any keyspace. After each change, clients
// whose certificates are no longer trusted are disconnected.
func (s *Servers) Serve(api *rpc.Server, peers http.Handler, keyspacesChanged func() <-chan struct{}, waitReady func()) (err error) {
	if s.tlsConfigs.clientListenerConfig != nil {
		s.tlsConfigs.clientListenerConfig = withKeyspaceCAs(s.tlsConfigs.clientListenerConfig, api.ClientCAs)
	}
	s.grpcServer = grpcserver.NewServer(api.TransportOptions(newPostHandshakeTLSCredentials()))
	api.Register(s.grpcServer)
	if s.cfg.EnableGRPCGateway {
		if s.grpcGateway, err = api.NewGateway(s.grpcServer); err != nil {
			return err
		}
	}
	for _, e := range s.peerEndpoints {
		s.peerHTTPServers = append(s.peerHTTPServers, s.serveHTTPEndpoint(e, s.tlsConfigs.peerListenerConfig, &s.cfg.PeerTLS, peers)...)
	}
	for _, e := range s.metricsEndpoints {
		s.clientHTTPServers = append(s.clientHTTPServers,
			s.serveHTTPEndpoint(e, s.tlsConfigs.metricsListenerConfig, &s.cfg.ClientTLS, api.MetricsHandler())...)
	}
	waitReady()
	handler := s.newClientHTTPHandler(api)
	if s.hasHTTPOnlyEndpoints {
		s.httpOnlyHTTP2Server = grpcserver.NewServer(api.TransportOptions(newPostHandshakeTLSCredentials()))
		s.httpOnlyHTTP2Server.HandleHTTP(handler, s.newHTTPErrorLogger())
	} else {
		s.grpcServer.HandleHTTP(handler, s.newHTTPErrorLogger())
	}
	for _, e := range s.clientEndpoints {
		s.serveClients(e, handler)
	}
	s.serveInBackground(func() error {
		api.DisconnectUntrustedClients(s.grpcServer, keyspacesChanged, s.stoppingCh)
		return nil
	})
	return nil
}

// serveHTTPEndpoint serves HTTP on one address over TLS, plaintext or both, detected from the first bytes of
// each connection. A client certificate that has SANs must be valid for the remote address.
func (s *Servers) serveHTTPEndpoint(e *listenEndpoint, config *tls.Config, info *etcdtransport.TLSInfo, h http.Handler) []*http.Server {
	plain := e.listener
	secure := e.listener
	if e.servesPlaintext && e.servesTLS {
		m := cmux.New(e.listener)
		m.SetReadTimeout(handshakeTimeout)
		s.connMuxes = append(s.connMuxes, m)
		secure = m.Match(cmux.TLS())
		plain = m.Match(cmux.Any())
		s.serveInBackground(m.Serve)
	}
	var out []*http.Server
	if e.servesTLS {
		a := newTLSAcceptor(secure, config, s.cfg.Logger, info.HandshakeFailure)
		a.verifyConn = newSANVerifier(info)
		a.http1Conns = newConnQueueListener(secure.Addr())
		s.tlsAcceptors = append(s.tlsAcceptors, a)
		out = append(out, s.serveHTTP(a.http1Conns, h))
		s.serveInBackground(a.serve)
	}
	if e.servesPlaintext {
		out = append(out, s.serveHTTP(plain, h))
	}
	return out
}

// serveClients routes the connections of one address to the gRPC or HTTP server: plaintext connections by
// their first bytes, and TLS connections by the negotiated protocol.
func (s *Servers) serveClients(e *listenEndpoint, h http.Handler) {
	withHTTP := e.servesOnlyHTTP || !s.hasHTTPOnlyEndpoints
	withGRPC := !e.servesOnlyHTTP
	traffic := map[[2]bool]string{{true, true}: "grpc+http", {false, true}: "http", {true, false}: "grpc"}[[2]bool{withGRPC, withHTTP}]
	l := e.listener
	var plainHTTP, plainGRPC net.Listener
	if e.servesPlaintext {
		m := cmux.New(l)
		s.connMuxes = append(s.connMuxes, m)
		if withGRPC {
			plainGRPC = m.Match(cmux.HTTP2())
		}
		if withHTTP {
			plainHTTP = m.Match(cmux.HTTP1())
		}
		if e.servesTLS {
			l = m.Match(cmux.Any())
		}
		s.serveInBackground(m.Serve)
		s.cfg.Logger.Info("serving client traffic insecurely; this is strongly discouraged!", "traffic", traffic,
			"address", e.listener.Addr().String())
	}
	if plainGRPC != nil {
		s.serveGRPC(plainGRPC)
	}
	if plainHTTP != nil {
		s.clientHTTPServers = append(s.clientHTTPServers, s.serveHTTP(plainHTTP, h))
	}
	if e.servesTLS {
		s.serveClientsOverTLS(l, h, withGRPC, withHTTP)
		s.cfg.Logger.Info("serving client traffic securely", "traffic", traffic, "address", e.listener.Addr().String())
	}
}

func (s *Servers) serveClientsOverTLS(l net.Listener, h http.Handler, withGRPC, withHTTP bool) {
	a := newTLSAcceptor(l, s.tlsConfigs.clientListenerConfig, s.cfg.Logger, s.cfg.ClientTLS.HandshakeFailure)
	a.http2Conns = newConnQueueListener(l.Addr())
	s.tlsAcceptors = append(s.tlsAcceptors, a)
	if withGRPC {
		s.serveGRPC(a.http2Conns)
	} else {
		s.serveInBackground(func() error { return s.httpOnlyHTTP2Server.Serve(a.http2Conns) })
	}
	if withHTTP {
		a.http1Conns = newConnQueueListener(l.Addr())
		s.clientHTTPServers = append(s.clientHTTPServers, s.serveHTTP(a.http1Conns, h))
	}
	s.serveInBackground(a.serve)
}

func (s *Servers) serveGRPC(l net.Listener) {
	gated := s.connGate.newListener(l)
	s.serveInBackground(gated.run)
	s.serveInBackground(func() error { return s.grpcServer.Serve(gated) })
}

// newHTTPErrorLogger returns the logger for the client errors that HTTP servers report.
func (s *Servers) newHTTPErrorLogger() *log.Logger {
	return slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug)
}

func (s *Servers) serveHTTP(l net.Listener, h http.Handler) *http.Server {
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: readHeaderTimeout, ErrorLog: s.newHTTPErrorLogger(), Protocols: new(http.Protocols),
	}
	server.Protocols.SetHTTP1(true)
	s.serveInBackground(func() error { return server.Serve(l) })
	return server
}

func (s *Servers) serveInBackground(serve func() error) {
	s.serversWG.Add(1)
	go func() {
		defer s.serversWG.Done()
		err := serve()
		select {
		case <-s.stoppingCh:
			return
		default:
		}
		select {
		case s.serveErrCh <- err:
		default: // Another server has already reported an error, which stops the member.
		}
	}()
}

// Drain stops accepting client connections and waits up to timeout for in-flight requests. It then aborts the
// rest, such as streams, which never finish on their own.
func (s *Servers) Drain(timeout time.Duration) {
	s.stopOnce.Do(func() { close(s.stoppingCh) })
	if s.grpcServer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var drained sync.WaitGroup
	for _, server := range s.clientHTTPServers {
		drained.Add(1)
		go func() {
			defer drained.Done()
			_ = server.Shutdown(ctx) // If this times out, Servers.Close aborts the remaining requests.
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
	return slices.DeleteFunc([]*grpcserver.Server{s.grpcServer, s.httpOnlyHTTP2Server}, func(t *grpcserver.Server) bool { return t == nil })
}

func (s *Servers) closeGateway() {
	if s.grpcGateway != nil {
		_ = s.grpcGateway.Close() // Ignore the error: closing the gRPC gateway only cancels the requests that it is still forwarding.
		s.grpcGateway = nil
	}
}

// Close closes all connections and waits for the servers to exit.
func (s *Servers) Close() {
	s.stopOnce.Do(func() { close(s.stoppingCh) })
	s.closeGateway()
	for _, server := range s.http2Servers() {
		server.Stop()
	}
	for _, servers := range [][]*http.Server{s.clientHTTPServers, s.peerHTTPServers} {
		for _, server := range servers {
			_ = server.Close() // Ignore the error, because the server's listeners may already be closed.
		}
	}
	for _, a := range s.tlsAcceptors {
		a.close()
	}
	for _, m := range s.connMuxes {
		m.Close()
	}
	s.listeners.close()
	s.serversWG.Wait()
}
