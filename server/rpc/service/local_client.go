package service

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// newInProcessClient returns an in-process client for the lock and election recipes in clientv3/concurrency. Its
// requests carry the caller's context and therefore the caller's permissions. The client's own context
// outlives the RPC so that a recipe can clean up after the caller disconnects. The client does not need to be
// closed.
func (s *Keyspace) newInProcessClient(ctx context.Context) *clientv3.Client {
	c := clientv3.NewCtxClient(context.WithoutCancel(ctx))
	c.KV = clientv3.NewKVFromKVClient(localKV{kvServer: &kvServer{Keyspace: s}}, c)
	c.Lease = localLease{leaseServer: &leaseServer{Keyspace: s}}
	c.Watcher = localWatcher{s}
	return c
}

// newSession returns a concurrency.Session for the given lease, or for a new lease if lease is 0. The session
// does not keep the lease alive; the client must do that. If ctx comes from authz.WithIdentityCache, a lock or
// election can wait longer than the lifetime of the caller's token.
func (s *Keyspace) newSession(ctx context.Context, lease int64) (*concurrency.Session, error) {
	session, err := concurrency.NewSession(s.newInProcessClient(ctx), concurrency.WithLease(clientv3.LeaseID(lease)),
		concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	session.Orphan()
	return session, nil
}

// revokeSessionLease revokes the session's lease after a failed Lock or Campaign, if the server granted that
// lease itself. This deletes the lock or election key, which may have been written even though the RPC
// failed. Other clients would otherwise be blocked until the lease expires.
func (s *Keyspace) revokeSessionLease(ctx context.Context, session *concurrency.Session, lease int64) {
	if lease == 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		// The error is ignored, because the lease expires on its own.
		_, _ = (&leaseServer{Keyspace: s}).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: int64(session.Lease())})
	}
}

// localKV calls the KV service in process. It implements only the methods that the lock and election recipes
// use.
type localKV struct {
	pb.KVClient
	kvServer *kvServer
}

func (l localKV) Range(ctx context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	return l.kvServer.serveRange(ctx, r, func(c *call.Unary, k *state.Keyspace, r *pb.RangeRequest) (*pb.RangeResponse, error) {
		return k.RangeWithMemoryLimit(r, c.ReserveMemoryFunc())
	})
}

func (l localKV) Put(ctx context.Context, r *pb.PutRequest, _ ...grpc.CallOption) (*pb.PutResponse, error) {
	return l.kvServer.Put(ctx, r)
}

func (l localKV) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest, _ ...grpc.CallOption) (*pb.DeleteRangeResponse, error) {
	return l.kvServer.DeleteRange(ctx, r)
}

func (l localKV) Txn(ctx context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	return l.kvServer.Txn(ctx, r)
}

// localLease grants leases in process. Its KeepAlive is a no-op.
type localLease struct {
	clientv3.Lease
	leaseServer *leaseServer
}

// leaseGrantPolicy also applies to the lease that a lock or an election grants for its caller.
var leaseGrantPolicy = policy.ByMethod[pb.Lease_LeaseGrant_FullMethodName]

func (l localLease) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	r := &pb.LeaseGrantRequest{TTL: ttl}
	if err := l.leaseServer.authorizer.CheckCaller(ctx, leaseGrantPolicy, r); err != nil {
		return nil, rpctypes.Error(err)
	}
	resp, err := l.leaseServer.LeaseGrant(ctx, r)
	if err != nil {
		return nil, rpctypes.Error(err)
	}
	return &clientv3.LeaseGrantResponse{ResponseHeader: resp.Header, ID: clientv3.LeaseID(resp.ID), TTL: resp.TTL, Error: resp.Error}, nil
}

// KeepAlive returns a channel that delivers nothing and is closed when ctx is done.
func (l localLease) KeepAlive(ctx context.Context, _ clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	c := make(chan *clientv3.LeaseKeepAliveResponse)
	context.AfterFunc(ctx, func() { close(c) })
	return c, nil
}

// localWatcher implements clientv3.Watcher in process.
type localWatcher struct{ server *Keyspace }

// Watch delivers events until ctx is done or the watch fails, and then closes the channel.
func (l localWatcher) Watch(ctx context.Context, key string, opts ...clientv3.OpOption) clientv3.WatchChan {
	// Return the memory reserved for earlier reads, because a lock or election can wait for hours.
	call.ResponseReservation(ctx).Reset()
	c := make(chan clientv3.WatchResponse)
	op := clientv3.OpGet(key, opts...)
	go func() {
		defer close(c)
		err := l.runWatch(ctx, watch.CreateRequest{Key: op.KeyBytes(), RangeEnd: op.RangeBytes(), StartRevision: op.Rev()}, c)
		if err != nil && ctx.Err() == nil && !errors.Is(err, watch.ErrClosed) {
			l.server.member.Logger.Warn("watch for a lock or election failed", "error", err)
		}
	}()
	return c
}

func (l localWatcher) runWatch(ctx context.Context, r watch.CreateRequest, c chan<- clientv3.WatchResponse) error {
	if _, err := l.server.authorizer.AuthorizeRange(ctx, r.Key, r.RangeEnd); err != nil {
		return err
	}
	stream := l.server.backend.Hub().NewStream()
	if err := stream.CreateWatcher(ctx, r); err != nil {
		return err
	}
	return stream.Run(ctx, func(r watch.Response) error {
		if len(r.EventBatches) == 0 && r.CompactRevision == 0 {
			return r.Err
		}
		resp := clientv3.WatchResponse{
			Header: l.server.newResponseHeaderAt(r.Revision), Events: r.Events(), CompactRevision: r.CompactRevision,
			Canceled: r.CompactRevision != 0,
		}
		select {
		case c <- resp:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// RequestProgress is a no-op because locks and elections do not use it.
func (l localWatcher) RequestProgress(context.Context) error { return nil }

// Close is a no-op because each watch stops when its context is canceled.
func (l localWatcher) Close() error { return nil }
