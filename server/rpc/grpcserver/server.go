package grpcserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
)

// maxAcceptPause is the longest pause after a failed accept. A later accept may succeed, for
// example once file descriptors are free again.
const maxAcceptPause = time.Second

// Options configure a server. All fields except UntakenTime are needed.
type Options struct {
	// Credentials performs the handshake of a connection and identifies the client.
	Credentials credentials.TransportCredentials
	// Codec may also implement CopyingCodec.
	Codec encoding.CodecV2
	// MaxReceiveBytes limits the size of a message from a client.
	MaxReceiveBytes int
	// MaxConcurrentStreams limits the open calls of a connection. The other limits of a
	// connection are constants in account.go.
	MaxConcurrentStreams uint32
	// Enforcement and Keepalive work as in grpc.Server, with two exceptions: only Time and
	// Timeout of Keepalive are used, and over TLS clients may ping as often as they like.
	Enforcement keepalive.EnforcementPolicy
	Keepalive   keepalive.ServerParameters
	// AtOnce maps the full names of unary methods to functions that may answer their calls
	// without a handler. They get only requests of at most AtOnceBytes.
	AtOnce      map[string]AtOnce
	AtOnceBytes int
	// UnreadBytes limits the answers without reserved memory that all clients together have not read.
	// Above it, a connection with many of them starts no new call.
	UnreadBytes int64
	// UntakenTime is how long a client may take nothing of the answer to a unary call or an HTTP request
	// before that call ends. Others need the memory that the answer holds. 0: a minute. TimedStreams are
	// the full names of streaming methods for which this counts, too.
	UntakenTime  time.Duration
	TimedStreams []string
	Unary        grpc.UnaryServerInterceptor
	Stream       grpc.StreamServerInterceptor
}

// CopyingCodec is implemented by codecs that can encode some messages with fewer copies.
type CopyingCodec interface {
	// Parts returns the encoded parts of a stream's message, or nil if the message has no such parts.
	// The first part must not change before SendMsg has returned. The others must never change.
	Parts(m any) [][]byte
	// AppendSmall appends the encoded response of a unary call to a buffer. It returns false if the
	// response is not small.
	AppendSmall(to []byte, m any) ([]byte, bool)
}

// method is a method of a service, either unary or streaming.
type method struct {
	name   string // "/package.Service/Method"
	impl   any
	unary  grpc.MethodHandler
	stream grpc.StreamHandler
	info   grpc.StreamServerInfo
	atOnce AtOnce
}

// Server serves gRPC, and other HTTP/2 requests if HandleHTTP was called. Register all services
// before the first call of Serve.
type Server struct {
	o            Options
	copyingCodec CopyingCodec // the codec, or nil if it does not implement this
	methods      map[string]*method
	services     map[string]grpc.ServiceInfo
	web          http.Handler // nil: only gRPC is served
	webLog       *log.Logger
	workers      workers
	running      sync.WaitGroup // connections
	// unreservedBytes is the sum of usage.unreservedBytes.
	unreservedBytes atomic.Int64

	mu        sync.Mutex
	listeners map[net.Listener]struct{}
	conns     map[*conn]struct{}
	stopping  bool
	stopped   chan struct{} // closed with stopping
}

// NewServer returns a server without services.
func NewServer(o Options) *Server {
	copying, _ := o.Codec.(CopyingCodec)
	o.UntakenTime = cmp.Or(o.UntakenTime, time.Minute)
	return &Server{
		o: o, copyingCodec: copying, methods: map[string]*method{}, services: map[string]grpc.ServiceInfo{},
		listeners: map[net.Listener]struct{}{}, conns: map[*conn]struct{}{}, stopped: make(chan struct{}),
	}
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(d *grpc.ServiceDesc, impl any) {
	info := grpc.ServiceInfo{Metadata: d.Metadata}
	for _, m := range d.Methods {
		name := "/" + d.ServiceName + "/" + m.MethodName
		s.methods[name] = &method{name: name, impl: impl, unary: m.Handler, atOnce: s.o.AtOnce[name]}
		info.Methods = append(info.Methods, grpc.MethodInfo{Name: m.MethodName})
	}
	for _, m := range d.Streams {
		name := "/" + d.ServiceName + "/" + m.StreamName
		s.methods[name] = &method{
			name: name, impl: impl, stream: m.Handler,
			info: grpc.StreamServerInfo{FullMethod: name, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams},
		}
		info.Methods = append(info.Methods, grpc.MethodInfo{Name: m.StreamName, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams})
	}
	s.services[d.ServiceName] = info
}

// GetServiceInfo lists the services and their methods, as grpc.Server does.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo { return s.services }

// HandleHTTP serves requests that are not gRPC with an HTTP handler. This works only over TLS, as in
// etcd; without TLS such requests are refused. Panics of the handler go to the log. Call HandleHTTP
// before Serve.
func (s *Server) HandleHTTP(h http.Handler, l *log.Logger) { s.web, s.webLog = h, l }

// Serve accepts connections until the listener fails or the server stops. It returns nil if the
// server was stopped. It closes the listener.
func (s *Server) Serve(l net.Listener) error {
	defer l.Close()
	if !s.listen(l) {
		return grpc.ErrServerStopped
	}
	var pause time.Duration
	for {
		nc, err := l.Accept()
		if err == nil {
			pause = 0
			s.running.Go(func() { s.greet(nc) })
			continue
		}
		select {
		case <-s.stopped:
			return nil
		default:
		}
		var ne net.Error
		//nolint:staticcheck // SA1019: net/http, too, uses Temporary to decide whether to accept again
		if !errors.As(err, &ne) || !ne.Temporary() {
			return fmt.Errorf("accept: %w", err)
		}
		pause = min(max(2*pause, 5*time.Millisecond), maxAcceptPause)
		select {
		case <-s.stopped:
			return nil
		case <-time.After(pause):
		}
	}
}

func (s *Server) listen(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return false
	}
	s.listeners[l] = struct{}{}
	return true
}

// greet performs the handshake of a connection, and then serves the connection until it ends.
func (s *Server) greet(raw net.Conn) {
	nc, info, err := s.o.Credentials.ServerHandshake(raw)
	if err != nil {
		_ = raw.Close() // without a handshake the client cannot be told why
		return
	}
	c := newConn(s, nc, peer.NewContext(context.Background(), &peer.Peer{Addr: nc.RemoteAddr(), LocalAddr: nc.LocalAddr(), AuthInfo: info}))
	if !s.admit(c) {
		_ = nc.Close() // the server is stopping
		return
	}
	c.serve()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

func (s *Server) admit(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopping {
		s.conns[c] = struct{}{}
	}
	return !s.stopping
}

// GracefulStop accepts no new connections and no new calls, and returns when all calls have ended.
// To end them early, call Stop meanwhile.
func (s *Server) GracefulStop() { s.stop((*conn).drain) }

// Stop closes all connections, cancels their calls, and returns when all handlers have
// returned.
func (s *Server) Stop() { s.stop((*conn).close) }

func (s *Server) stop(end func(*conn)) {
	s.mu.Lock()
	if !s.stopping {
		s.stopping = true
		close(s.stopped)
	}
	for l := range s.listeners {
		_ = l.Close() // fails if Serve has closed it already
	}
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		end(c)
	}
	s.running.Wait()
	s.workers.close()
}
