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

// maxAcceptBackoff is the longest delay after a failed Accept. A later attempt may succeed, for example once
// file descriptors are available again.
const maxAcceptBackoff = time.Second

// Options configures a Server. All fields except SendTimeout and StallTimeout are required.
type Options struct {
	// Credentials performs the handshake of a connection and identifies the client.
	Credentials credentials.TransportCredentials
	// Codec encodes and decodes messages. If it also implements FastPathCodec, the server uses those faster
	// methods.
	Codec encoding.CodecV2
	// MaxRecvMessageBytes limits the size of a message from a client.
	MaxRecvMessageBytes int
	// MaxConcurrentStreams limits the open streams per connection. The other per-connection limits are
	// constants in conn_limits.go.
	MaxConcurrentStreams uint32
	// KeepaliveEnforcement and Keepalive work as in grpc.Server, with two exceptions: only Time and Timeout
	// of Keepalive are used, and over TLS clients may ping as often as they like.
	KeepaliveEnforcement keepalive.EnforcementPolicy
	Keepalive            keepalive.ServerParameters
	// MaxInlineRequestBytes is the size of the largest request that is handled directly on the goroutine that
	// reads the connection (see InlineHandler).
	MaxInlineRequestBytes int
	// MaxUnbudgetedResponseBytes limits the total size, over all connections, of the unread responses that
	// the response memory budget does not count, such as small ones. Above the limit, connections with many
	// such responses start no new RPCs.
	MaxUnbudgetedResponseBytes int64
	// StallTimeout is how long an RPC waits at that limit before the responses that the connection's other streams
	// are not reading are dropped. The default is one second.
	StallTimeout time.Duration
	// SendTimeout is how long a client may stop reading the response to a unary RPC or an HTTP request before
	// the stream is reset, which frees the response's memory for others. The default is one minute.
	SendTimeout time.Duration
	// ConfigureMethod is called once for each method that is registered.
	ConfigureMethod func(MethodDesc) MethodOptions
}

// MethodDesc describes a method that is being registered.
type MethodDesc struct {
	grpc.MethodInfo
	ServiceName string
	// Service is the implementation of the service.
	Service any
	// UnaryHandler is nil for a streaming method.
	UnaryHandler grpc.MethodHandler
}

// FullName returns "/package.Service/Method".
func (d MethodDesc) FullName() string { return "/" + d.ServiceName + "/" + d.Name }

// MethodOptions configures one method. The interceptor for its kind of RPC is required.
type MethodOptions struct {
	UnaryInterceptor  grpc.UnaryServerInterceptor
	StreamInterceptor grpc.StreamServerInterceptor
	// InlineFactory, if not nil, creates non-blocking handlers for a unary method. They run directly on the
	// goroutine that reads the connection, and bypass UnaryInterceptor.
	InlineFactory InlineHandlerFactory
	// HasSendTimeout applies Options.SendTimeout to a streaming method.
	HasSendTimeout bool
}

// FastPathCodec is an optional interface for codecs that can encode some messages with fewer copies than
// Marshal needs.
type FastPathCodec interface {
	// EncodeAsByteSlices encodes a stream message as byte slices that are sent in order, or returns nil if it does
	// not support the message type. The first slice must not be modified until SendMsg returns, and the
	// others must never be modified.
	EncodeAsByteSlices(m any) [][]byte
	// AppendSmallResponse appends the encoded response of a unary RPC to dst. It returns false if the response is not
	// small.
	AppendSmallResponse(dst []byte, m any) ([]byte, bool)
}

// registeredMethod is a registered unary or streaming method.
type registeredMethod struct {
	MethodOptions
	fullName      string // "/package.Service/Method"
	serviceImpl   any
	unaryHandler  grpc.MethodHandler
	streamHandler grpc.StreamHandler
	streamInfo    grpc.StreamServerInfo
}

// Server serves gRPC, and other HTTP/2 requests if HandleHTTP was called. Register all services
// before the first call of Serve.
type Server struct {
	opts              Options
	fastPathCodec     FastPathCodec // opts.Codec, or nil if that does not implement FastPathCodec
	methodByFullName  map[string]*registeredMethod
	serviceInfoByName map[string]grpc.ServiceInfo
	httpHandler       http.Handler // nil if only gRPC is served
	httpPanicLogger   *log.Logger
	workers           workerPool
	connWaitGroup     sync.WaitGroup // counts the connection goroutines
	// unbudgetedResponseBytes is the total size, over all connections, of the unread responses that the
	// response memory budget does not count.
	unbudgetedResponseBytes atomic.Int64

	mu         sync.Mutex
	listeners  map[net.Listener]struct{}
	conns      map[*conn]struct{}
	stopping   bool
	stoppingCh chan struct{} // closed when stopping is set
}

// NewServer returns a server without services.
func NewServer(o Options) *Server {
	copying, _ := o.Codec.(FastPathCodec)
	o.SendTimeout = cmp.Or(o.SendTimeout, time.Minute)
	o.StallTimeout = cmp.Or(o.StallTimeout, time.Second)
	return &Server{
		opts: o, fastPathCodec: copying, methodByFullName: map[string]*registeredMethod{}, serviceInfoByName: map[string]grpc.ServiceInfo{},
		listeners: map[net.Listener]struct{}{}, conns: map[*conn]struct{}{}, stoppingCh: make(chan struct{}),
	}
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(d *grpc.ServiceDesc, impl any) {
	info := grpc.ServiceInfo{Metadata: d.Metadata}
	add := func(method grpc.MethodInfo, unary grpc.MethodHandler, stream grpc.StreamHandler) {
		desc := MethodDesc{MethodInfo: method, ServiceName: d.ServiceName, Service: impl, UnaryHandler: unary}
		name := desc.FullName()
		s.methodByFullName[name] = &registeredMethod{
			MethodOptions: s.opts.ConfigureMethod(desc),
			fullName:      name, serviceImpl: impl, unaryHandler: unary, streamHandler: stream,
			streamInfo: grpc.StreamServerInfo{
				FullMethod: name, IsClientStream: method.IsClientStream, IsServerStream: method.IsServerStream,
			},
		}
		info.Methods = append(info.Methods, method)
	}
	for _, m := range d.Methods {
		add(grpc.MethodInfo{Name: m.MethodName}, m.Handler, nil)
	}
	for _, m := range d.Streams {
		method := grpc.MethodInfo{Name: m.StreamName, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams}
		add(method, nil, m.Handler)
	}
	s.serviceInfoByName[d.ServiceName] = info
}

// GetServiceInfo lists the services and their methods, as grpc.Server does.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo { return s.serviceInfoByName }

// HandleHTTP sets the handler for requests that are not gRPC. As in etcd, such requests are served only over
// TLS and are rejected otherwise. Panics in h are logged to l. HandleHTTP must be called before Serve.
func (s *Server) HandleHTTP(h http.Handler, l *log.Logger) {
	s.httpHandler = h
	s.httpPanicLogger = l
}

// Serve accepts connections until the listener fails or the server stops. It returns nil if the
// server was stopped. It closes the listener.
func (s *Server) Serve(l net.Listener) error {
	defer l.Close()
	if !s.addListener(l) {
		return grpc.ErrServerStopped
	}
	var backoff time.Duration
	for {
		nc, err := l.Accept()
		if err == nil {
			backoff = 0
			s.startConn(nc)
			continue
		}
		select {
		case <-s.stoppingCh:
			return nil
		default:
		}
		var ne net.Error
		//nolint:staticcheck // SA1019: net/http, too, uses Temporary to decide whether to accept again
		if !errors.As(err, &ne) || !ne.Temporary() {
			return fmt.Errorf("accept: %w", err)
		}
		backoff = min(max(2*backoff, 5*time.Millisecond), maxAcceptBackoff)
		select {
		case <-s.stoppingCh:
			return nil
		case <-time.After(backoff):
		}
	}
}

func (s *Server) addListener(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return false
	}
	s.listeners[l] = struct{}{}
	return true
}

// startConn serves an accepted connection in the background, or closes it if the server is stopping. The lock
// keeps connWaitGroup from growing once stop waits for it.
func (s *Server) startConn(nc net.Conn) {
	s.mu.Lock()
	stopping := s.stopping
	if !stopping {
		s.connWaitGroup.Go(func() { s.serveConn(nc) })
	}
	s.mu.Unlock()
	if stopping {
		_ = nc.Close() // nothing was written, so the error does not matter
	}
}

// serveConn performs the handshake on a new connection and serves it until it closes.
func (s *Server) serveConn(raw net.Conn) {
	nc, info, err := s.opts.Credentials.ServerHandshake(raw)
	if err != nil {
		_ = raw.Close() // without a handshake there is no way to report the error to the client
		return
	}
	c := newConn(s, nc, peer.NewContext(context.Background(), &peer.Peer{Addr: nc.RemoteAddr(), LocalAddr: nc.LocalAddr(), AuthInfo: info}))
	if !s.addConn(c) {
		_ = nc.Close() // the server is stopping, so drop the new connection
		return
	}
	c.serve()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

func (s *Server) addConn(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stopping {
		s.conns[c] = struct{}{}
	}
	return !s.stopping
}

// GracefulStop stops accepting connections and RPCs, and returns when all running RPCs have finished. A
// concurrent call to Stop cancels them.
func (s *Server) GracefulStop() { s.stop((*conn).startGracefulShutdown) }

// Stop closes all connections, cancels their RPCs, and waits for all handlers to return.
func (s *Server) Stop() { s.stop((*conn).close) }

func (s *Server) stop(end func(*conn)) {
	s.mu.Lock()
	if !s.stopping {
		s.stopping = true
		close(s.stoppingCh)
	}
	for l := range s.listeners {
		_ = l.Close() // the error is ignored, because Serve may have closed the listener already
	}
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		end(c)
	}
	s.connWaitGroup.Wait()
	s.workers.close()
}
