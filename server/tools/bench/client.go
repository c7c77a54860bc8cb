package bench

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/tools/bench/lean"
)

// rpcClient is one connection to a server. It is safe for concurrent use.
type rpcClient interface {
	Invoke(ctx context.Context, method string, request, reply proto.Message) error
	openStream(ctx context.Context, method string) (rpcStream, error)
	// runWorker sends the worker's requests in the background until the worker has no more to send, and then
	// calls ended.
	runWorker(s *worker, ended func())
	Close() error
}

// rpcStream is a gRPC stream. One goroutine may send while another receives. The stream terminates on Close or
// when its context is canceled.
type rpcStream interface {
	Send(m proto.Message) error
	// Receive returns io.EOF after the server has closed the stream without an error.
	Receive(m proto.Message) error
	CloseSend() error
	Close()
}

func (c *Config) dial(ctx context.Context, endpoint string, tls *tls.Config) (rpcClient, error) {
	if c.ClientKind == ClientKindGRPC {
		return c.dialGRPC(ctx, endpoint, tls)
	}
	token, err := c.authenticate(ctx, endpoint, tls)
	if err != nil {
		return nil, fmt.Errorf("authenticate at %s: %w", endpoint, err)
	}
	conn, err := lean.Dial(ctx, endpoint, lean.Options{TLS: tls, Authority: c.KeyspaceHostName, AuthToken: token})
	if err != nil {
		return nil, err
	}
	return lightweightGRPCClient{conn}, nil
}

// authenticate returns a token for the configured user, or none if there is no user or authentication is disabled.
func (c *Config) authenticate(ctx context.Context, endpoint string, tls *tls.Config) (string, error) {
	if c.Username == "" {
		return "", nil
	}
	conn, err := lean.Dial(ctx, endpoint, lean.Options{TLS: tls, Authority: c.KeyspaceHostName})
	if err != nil {
		return "", err
	}
	var response pb.AuthenticateResponse
	request := &pb.AuthenticateRequest{Name: c.Username, Password: c.Password}
	err = conn.Invoke(ctx, pb.Auth_Authenticate_FullMethodName, request, &response)
	if errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
		err = nil
	}
	return response.Token, errors.Join(err, conn.Close())
}

type lightweightGRPCClient struct{ *lean.Conn }

// runWorker starts the worker's request loop. It needs no goroutine, because each request is sent from the
// callback that handles the previous response.
func (c lightweightGRPCClient) runWorker(s *worker, ended func()) {
	call := &lean.UnaryCall{}
	next := func() {
		if !s.prepareNextRequest() {
			ended()
			return
		}
		call.Method = s.rpcMethod
		call.Request = s.request
		call.Reply = s.reply
		if err := c.StartCall(call); err != nil {
			s.abortAllWorkers(err)
			ended()
		}
	}
	call.OnDone = func(err error) {
		s.finishRequest(err)
		s.runWhenRateLimitAllows(next)
	}
	s.runWhenRateLimitAllows(next)
}

func (c lightweightGRPCClient) openStream(ctx context.Context, method string) (rpcStream, error) {
	return &lightweightGRPCStream{c.NewStream(method), ctx}, nil
}

// lightweightGRPCStream binds a context to a lean.Stream, as grpc-go's streams do.
type lightweightGRPCStream struct {
	*lean.Stream
	ctx context.Context
}

func (s *lightweightGRPCStream) CloseSend() error {
	s.Stream.CloseSend()
	return nil
}

func (s *lightweightGRPCStream) Receive(m proto.Message) error { return s.Stream.Receive(s.ctx, m) }

// grpcClient is an rpcClient that uses etcd's Go client. Its RPCs pass through the same interceptors as those
// of clientv3's own methods.
type grpcClient struct {
	*clientv3.Client
	conn *grpc.ClientConn
}

func (c *Config) dialGRPC(ctx context.Context, endpoint string, tls *tls.Config) (rpcClient, error) {
	config := clientv3.Config{Endpoints: []string{endpoint}, TLS: tls, Context: context.WithoutCancel(ctx), Logger: zap.NewNop()}
	if c.Username != "" {
		config.Username = c.Username
		config.Password = c.Password
		config.DialTimeout = c.ResponseTimeout
	}
	if c.KeyspaceHostName != "" {
		config.DialOptions = []grpc.DialOption{grpc.WithAuthority(c.KeyspaceHostName)}
	}
	client, err := clientv3.New(config)
	if err != nil {
		return nil, err
	}
	return grpcClient{client, client.ActiveConnection()}, nil
}

var unlimitedCallOptions = []grpc.CallOption{
	grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32), grpc.WaitForReady(true),
}

func (c grpcClient) Invoke(ctx context.Context, method string, request, reply proto.Message) error {
	return c.conn.Invoke(ctx, method, request, reply, unlimitedCallOptions...)
}

func (c grpcClient) runWorker(s *worker, ended func()) {
	go func() {
		defer ended()
		for s.waitAndPrepareRequest() {
			s.finishRequest(c.Invoke(s.ctx, s.rpcMethod, s.request, s.reply))
		}
	}()
}

func (c grpcClient) openStream(ctx context.Context, method string) (rpcStream, error) {
	ctx, cancel := context.WithCancel(ctx)
	s, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method, unlimitedCallOptions...)
	if err != nil {
		cancel()
		return nil, err
	}
	return &grpcStream{s, cancel}, nil
}

type grpcStream struct {
	clientStream grpc.ClientStream
	cancel       context.CancelFunc
}

func (s *grpcStream) Send(m proto.Message) error    { return s.clientStream.SendMsg(m) }
func (s *grpcStream) Receive(m proto.Message) error { return s.clientStream.RecvMsg(m) }
func (s *grpcStream) CloseSend() error              { return s.clientStream.CloseSend() }
func (s *grpcStream) Close()                        { s.cancel() }
