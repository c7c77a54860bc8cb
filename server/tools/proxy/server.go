package proxy

import (
	"context"
	"fmt"
	"time"

	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/grpc-ecosystem/go-grpc-middleware/v2/interceptors/logging"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/ordering"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// newGRPCServer creates a gRPC server with etcd's proxy for each service, backed by the client c.
func (p *GRPCProxy) newGRPCServer(
	ctx context.Context, lg *zap.Logger, metrics *grpcprom.ServerMetrics, c *clientv3.Client,
) (*grpc.Server, error) {
	if err := p.wrapClient(ctx, lg, c); err != nil {
		return nil, err
	}
	g := grpc.NewServer(p.serverOptions(lg, metrics)...)
	// Each constructor also returns a channel that is closed when that proxy stops. The channels are not
	// needed, because closing the client stops the proxies.
	kv, _ := grpcproxy.NewKvProxy(c)
	watch, _ := grpcproxy.NewWatchProxy(c.Ctx(), lg, c)
	if p.ResolverPrefix != "" {
		grpcproxy.Register(lg, c, p.ResolverPrefix, p.AdvertiseClientURL, p.ResolverTTLSeconds)
	}
	cluster, _ := grpcproxy.NewClusterProxy(lg, c, p.AdvertiseClientURL, p.ResolverPrefix)
	lease, _ := grpcproxy.NewLeaseProxy(c.Ctx(), c)
	pb.RegisterKVServer(g, kv)
	pb.RegisterWatchServer(g, watch)
	pb.RegisterClusterServer(g, cluster)
	pb.RegisterLeaseServer(g, lease)
	pb.RegisterMaintenanceServer(g, grpcproxy.NewMaintenanceProxy(c))
	pb.RegisterAuthServer(g, grpcproxy.NewAuthProxy(c))
	v3electionpb.RegisterElectionServer(g, grpcproxy.NewElectionProxy(c))
	v3lockpb.RegisterLockServer(g, grpcproxy.NewLockProxy(c))
	return g, nil
}

// orderingInitRetryInterval is the delay between attempts at the linearizable read that initializes the revision
// ordering check (SerializableOrdering).
const orderingInitRetryInterval = time.Second

// wrapClient wraps the client's KV and related interfaces with the features that the flags enable: read
// ordering, key namespacing and leasing.
func (p *GRPCProxy) wrapClient(ctx context.Context, lg *zap.Logger, c *clientv3.Client) error {
	if p.SerializableOrdering {
		c.KV = ordering.NewKV(c.KV, ordering.NewOrderViolationSwitchEndpointClosure(c))
		lg.Info("waiting for linearized read from cluster to recover ordering")
		for {
			_, err := c.Get(ctx, "_", clientv3.WithKeysOnly())
			if err == nil {
				break
			}
			lg.Warn("ordering recovery failed, retrying in 1s", zap.Error(err))
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(orderingInitRetryInterval):
			}
		}
	}
	if p.KeyNamespace != "" {
		c.KV = namespace.NewKV(c.KV, p.KeyNamespace)
		c.Watcher = namespacedWatcher{Watcher: namespace.NewWatcher(c.Watcher, p.KeyNamespace), base: c.Watcher}
		c.Lease = namespace.NewLease(c.Lease, p.KeyNamespace)
	}
	if p.LeasingPrefix != "" {
		kv, _, err := leasing.NewKV(c, p.LeasingPrefix)
		if err != nil {
			return fmt.Errorf("set up the leasing layer: %w", err)
		}
		c.KV = kv
	}
	return nil
}

// namespacedWatcher may be closed while a watch is being created, which etcd's proxies do whenever they lose
// the leader. The Close of etcd's namespace package would race with that on a WaitGroup, and could panic.
type namespacedWatcher struct {
	clientv3.Watcher
	base clientv3.Watcher
}

func (w namespacedWatcher) Close() error { return w.base.Close() }

func (p *GRPCProxy) serverOptions(lg *zap.Logger, metrics *grpcprom.ServerMetrics) []grpc.ServerOption {
	unary := []grpc.UnaryServerInterceptor{metrics.UnaryServerInterceptor()}
	stream := []grpc.StreamServerInterceptor{metrics.StreamServerInterceptor()}
	if p.LogRequests {
		log := newRequestLogger(lg)
		events := logging.WithLogOnEvents(logging.StartCall, logging.PayloadReceived,
			logging.PayloadSent, logging.FinishCall)
		unary = append(unary, logging.UnaryServerInterceptor(log, events))
		stream = append(stream, logging.StreamServerInterceptor(log, events))
	}
	options := []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(unary...), grpc.ChainStreamInterceptor(stream...),
		grpc.MaxConcurrentStreams(p.MaxConcurrentStreams),
	}
	if p.KeepAliveMinTime > 0 {
		options = append(options, grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: p.KeepAliveMinTime}))
	}
	if p.KeepAliveInterval > 0 || p.KeepAliveTimeout > 0 {
		options = append(options, grpc.KeepaliveParams(keepalive.ServerParameters{Time: p.KeepAliveInterval, Timeout: p.KeepAliveTimeout}))
	}
	return options
}

func newRequestLogger(lg *zap.Logger) logging.Logger {
	return logging.LoggerFunc(func(_ context.Context, _ logging.Level, text string, fields ...any) {
		lg.Sugar().Infow(text, fields...)
	})
}
