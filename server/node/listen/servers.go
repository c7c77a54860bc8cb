// Package listen owns the addresses of a member: the listeners, who may connect, and the servers that
// answer there. node opens them first, so that an address in use is reported before anything is
// written. The answers come from rpc and peer.
//
// Certificates and trusted authorities are files that may change at any time. They count from the
// next handshake on.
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

// Servers are this member's listeners and the servers that answer on them.
type Servers struct {
	listeners
	c   *config.Config
	tls TLS
	// since is when the listeners were opened.
	since time.Time
	// failed gets the first error of a server that should still run.
	failed chan error

	// grpc answers clients over HTTP/2, and clientHTTP over HTTP/1. http2 replaces grpc at
	// addresses that serve only HTTP; nil without any.
	grpc       *grpcserver.Server
	http2      *grpcserver.Server
	gateway    *httpapi.Gateway
	clientHTTP []*http.Server
	peerHTTP   []*http.Server
	muxes      []cmux.CMux
	acceptors  []*tlsAcceptor
	running    sync.WaitGroup
	// stopping is closed when the servers stop. After that, errors of closed listeners are no
	// failure.
	stopping chan struct{}
	stopOnce sync.Once
}

// Open opens every listener, or none. Callers can connect, and wait for an answer until Serve.
func Open(c *config.Config, t TLS) (*Servers, error) {
	s := &Servers{c: c, tls: t, failed: make(chan error, 1), stopping: make(chan struct{})}
	if err := s.open(c); err != nil {
		s.Close()
		return nil, err
	}
	s.since = time.Now()
	return s, nil
}

// Since is when the listeners were opened.
func (s *Servers) Since() time.Time { return s.since }

// Failed gets the first error of a server that should still run.
func (s *Servers) Failed() <-chan error { return s.failed }

// ClientAddress is the first address for clients, with the port that the system has chosen if the
// settings have port 0.
func (s *Servers) ClientAddress() net.Addr { return s.client[0].l.Addr() }

// Serve begins to answer: peers and readers of metrics first, and clients when await returns.
// keyspacesChanged is for rpc.Server.EndStale.
func (s *Servers) Serve(api *rpc.Server, peers http.Handler, keyspacesChanged func() <-chan struct{}, await func()) (err error) {
	if s.tls.client != nil {
		s.tls.client = forKeyspaces(s.tls.client, api.ClientAuthorities)
	}
	s.grpc = grpcserver.NewServer(api.TransportOptions(newConnCredentials()))
	api.Register(s.grpc)
	if s.c.EnableGRPCGateway {
		if s.gateway, err = api.NewGateway(s.grpc); err != nil {
			return err
		}
	}
	for _, e := range s.peer {
		s.peerHTTP = append(s.peerHTTP, s.serveBoth(e, s.tls.peer, &s.c.PeerTLS, peers)...)
	}
	for _, e := range s.metrics {
		s.clientHTTP = append(s.clientHTTP, s.serveBoth(e, s.tls.metrics, &s.c.ClientTLS, api.MetricsHandler())...)
	}
	await()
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
		api.EndStale(s.grpc, keyspacesChanged, s.stopping)
		return nil
	})
	return nil
}

// serveBoth answers HTTP at one address, with TLS, without, or both. The first bytes of a
// connection tell which. If a caller's certificate has names or addresses, it must be valid for the
// caller's address.
func (s *Servers) serveBoth(e *endpoint, config *tls.Config, info *etcdtransport.TLSInfo, h http.Handler) []*http.Server {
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
		a := newTLSAcceptor(secure, config, s.c.Logger, info.HandshakeFailure)
		a.check, a.http1 = originCheck(info), newConnQueue(secure.Addr())
		s.acceptors = append(s.acceptors, a)
		out = append(out, s.serveHTTP(a.http1, h))
		s.run(a.serve)
	}
	if e.plain {
		out = append(out, s.serveHTTP(plain, h))
	}
	return out
}

// serveClients hands the connections at one address to the right servers: without TLS by their
// first bytes, and with TLS by the protocol that both sides have agreed on.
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
		s.c.Logger.Info("serving client traffic insecurely; this is strongly discouraged!", "traffic", traffic, "address", e.l.Addr().String())
	}
	if plainGRPC != nil {
		s.run(func() error { return s.grpc.Serve(plainGRPC) })
	}
	if plainHTTP != nil {
		s.clientHTTP = append(s.clientHTTP, s.serveHTTP(plainHTTP, h))
	}
	if e.secure {
		s.serveSecure(l, h, withGRPC, withHTTP)
		s.c.Logger.Info("serving client traffic securely", "traffic", traffic, "address", e.l.Addr().String())
	}
}

func (s *Servers) serveSecure(l net.Listener, h http.Handler, withGRPC, withHTTP bool) {
	a := newTLSAcceptor(l, s.tls.client, s.c.Logger, s.c.ClientTLS.HandshakeFailure)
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

// httpLog logs the clients' mistakes that HTTP servers report.
func (s *Servers) httpLog() *log.Logger {
	return slog.NewLogLogger(s.c.Logger.Handler(), slog.LevelDebug)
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
		default: // an earlier failure stops the member already
		}
	}()
}

// Drain accepts no new connections of clients, and lets requests end until the limit. Then it cuts
// the rest, such as streams, which never end by themselves.
func (s *Servers) Drain(limit time.Duration) {
	s.stopOnce.Do(func() { close(s.stopping) })
	if s.grpc == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var drained sync.WaitGroup
	for _, server := range s.clientHTTP {
		drained.Add(1)
		go func() {
			defer drained.Done()
			_ = server.Shutdown(ctx) // Close cuts the rest
		}()
	}
	for _, server := range s.overHTTP2() {
		drained.Go(func() {
			defer context.AfterFunc(ctx, server.Stop)()
			server.GracefulStop()
		})
	}
	drained.Wait()
	s.closeGateway()
}

// overHTTP2 returns the servers for HTTP/2 that were started.
func (s *Servers) overHTTP2() []*grpcserver.Server {
	return slices.DeleteFunc([]*grpcserver.Server{s.grpc, s.http2}, func(t *grpcserver.Server) bool { return t == nil })
}

func (s *Servers) closeGateway() {
	if s.gateway != nil {
		_ = s.gateway.Close() // ends its own calls only
		s.gateway = nil
	}
}

// Close ends every connection and waits for the servers.
func (s *Servers) Close() {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.closeGateway()
	for _, server := range s.overHTTP2() {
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
