package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// forwardRetryInterval is how often a paused or rejected request checks where it can be served.
	forwardRetryInterval = 5 * time.Millisecond
	// reconnectInterval is the minimum time between two failed attempts to connect for forwarding.
	reconnectInterval = 200 * time.Millisecond
)

// ErrNotReplica means that a request was not forwarded, because the keyspace is no longer a replica. The caller
// must serve the request itself.
var ErrNotReplica = errors.New("replication: the keyspace is not a replica")

// connectionErrorCodes are the codes of a call whose connection has failed, timed out or been closed.
var connectionErrorCodes = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}

// Response is a response of etcd's API.
type Response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// Forward sends a KV or lease request to the source of a replica, with the replica's own credentials, so the caller
// must have authorized it. It returns once this member has applied the response's revision. A write that a
// replica has acknowledged therefore survives even a forced promotion.
func (m *Manager) Forward(ctx context.Context, b admin.Backend, request proto.Message) (resp Response, err error) {
	k, isWrite := keyspace{Backend: b}, true
	switch request.(type) {
	case *pb.LeaseKeepAliveRequest, *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest:
		isWrite = false
	}
	err = m.withSource(ctx, k, isWrite, func(ctx context.Context, c *connection) (err error) {
		if resp, err = c.call(ctx, request); err == nil && resp.GetHeader() == nil {
			return errors.New("the source's response has no header")
		}
		return err
	})
	if err == nil {
		err = awaitSourceRevision(ctx, k, resp.GetHeader().Revision)
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// ReadBarrier blocks until this member has applied every write that the source acknowledged before the call. It
// returns nil at once for a keyspace that is not a replica.
func (m *Manager) ReadBarrier(ctx context.Context, b admin.Backend) error {
	k, rev := keyspace{Backend: b}, int64(0)
	err := m.withSource(ctx, k, false, func(ctx context.Context, c *connection) (err error) {
		rev, err = c.sharedRevision(ctx)
		return err
	})
	if err == nil {
		return awaitSourceRevision(ctx, k, rev)
	}
	if errors.Is(err, ErrNotReplica) {
		return nil
	}
	return err
}

func awaitSourceRevision(ctx context.Context, k keyspace, rev int64) error {
	wait, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := k.Hub().AwaitRev(wait, rev)
	if ctx.Err() != nil {
		return rpcerr.FromContext(ctx)
	}
	// A forced promotion skips the revisions that the replica had not received.
	if p := k.replication().Promotion; err != nil || p != nil && rev > p.Revision {
		return rpctypes.ErrGRPCTimeout
	}
	return nil
}

// withSource calls the source, and retries as long as that cannot repeat a write. It waits while a promotion is in
// progress. It starts no call after requestTimeout, but lets the last one finish, so that the error says what is
// wrong with the source.
func (m *Manager) withSource(ctx context.Context, k keyspace, isWrite bool, call func(context.Context, *connection) error) (err error) {
	retries, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for waited := error(nil); waited == nil; waited = sleep(retries, forwardRetryInterval) {
		r := k.replication()
		switch r.Phase {
		case state.PhasePrimary:
			return ErrNotReplica
		case state.PhaseStarting, state.PhaseLoading:
			return rpcerr.ToGRPC(mvcc.ErrRetired)
		case state.PhasePromoting:
			err = errors.New("writes are paused for a promotion")
			continue
		}
		var c *connection
		if c, err = m.forwarderFor(k).connection(retries, m, k, r); err != nil {
			continue
		}
		switch err = call(ctx, c); {
		case isFencedError(err):
			// This member may not know yet that the replica is being promoted.
			err = errors.New("the source is fenced, or has a CORRUPT alarm")
		case isAuthError(err) || errors.Is(err, rpctypes.ErrGRPCNoLeader):
			c.abandon()
		case ctx.Err() == nil && slices.Contains(connectionErrorCodes, status.Code(err)):
			if c.abandon(); isWrite {
				return status.Errorf(codes.Unavailable,
					"the replica's source did not confirm the request, which may still take effect: %s", status.Convert(err).Message())
			}
		case err != nil:
			return rpcerr.ToGRPC(err)
		default:
			return nil
		}
	}
	if ctx.Err() != nil {
		return rpcerr.FromContext(ctx)
	}
	return status.Errorf(codes.Unavailable, "the replica cannot use its source: %s", status.Convert(err).Message())
}

// forwarder holds the connection over which this member forwards the requests for one replica.
type forwarder struct {
	mu      sync.Mutex
	current *connection
	// connecting is closed when the attempt in progress has ended. It is nil if there is none.
	connecting chan struct{}
	// err is the result of the last attempt, which ended at endedAt.
	err     error
	endedAt time.Time
}

func (m *Manager) forwarderFor(k keyspace) *forwarder {
	f, ok := m.forwarders.Load(k.id())
	if !ok {
		f, _ = m.forwarders.LoadOrStore(k.id(), new(forwarder))
	}
	return f.(*forwarder)
}

func (m *Manager) closeForwardersExcept(replicas map[state.KeyspaceID]bool) {
	m.forwarders.Range(func(id, f any) bool {
		if !replicas[id.(state.KeyspaceID)] && f.(*forwarder).close(requestTimeout) {
			m.forwarders.Delete(id)
		}
		return true
	})
}

// close closes the current connection after a delay that lets its requests finish. It reports whether the
// forwarder is idle.
func (f *forwarder) close(delay time.Duration) (isIdle bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked(delay)
	return f.connecting == nil
}

func (f *forwarder) closeLocked(delay time.Duration) {
	if f.current != nil {
		time.AfterFunc(delay, f.current.close)
		f.current = nil
	}
}

// connection returns a usable connection, and connects if there is none. Concurrent callers share one attempt.
// If ctx ends during an attempt, it returns the error of the previous one.
func (f *forwarder) connection(ctx context.Context, m *Manager, k keyspace, r *state.Replication) (*connection, error) {
	config, err := m.sourceConfig(r)
	if err != nil {
		return nil, err
	}
	for {
		f.mu.Lock()
		if c := f.current; c != nil && !c.isAbandoned.Load() && c.conn.GetState() == connectivity.Ready &&
			c.clusterID == config.ClusterID && slices.Equal(c.endpoints, config.Endpoints) {
			f.mu.Unlock()
			return c, nil
		}
		if err := f.err; err != nil && (f.connecting != nil || time.Since(f.endedAt) < reconnectInterval) {
			f.mu.Unlock()
			return nil, err
		}
		if f.connecting == nil {
			f.closeLocked(requestTimeout)
			f.connecting = make(chan struct{})
			go f.connect(m, k, r, config)
		}
		connecting, previous := f.connecting, f.err
		f.mu.Unlock()
		select {
		case <-connecting:
		case <-ctx.Done():
			return nil, cmp.Or(previous, fmt.Errorf("connect to the source: %w", ctx.Err()))
		}
	}
}

// connect does not use the context of a request, because others wait for the result too.
func (f *forwarder) connect(m *Manager, k keyspace, r *state.Replication, config *state.ReplicaSource) {
	src, err := m.connect(context.Background(), k, r)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		f.current = &connection{source: src, endpoints: config.Endpoints}
	}
	close(f.connecting)
	f.connecting, f.err, f.endedAt = nil, err, time.Now()
}

// connection is a connection to a source that the requests of many clients share.
type connection struct {
	*source
	endpoints   []string
	isAbandoned atomic.Bool
	// readMu is held while a revisionRead is in flight.
	readMu sync.Mutex
	// nextRead is the read that new callers of sharedRevision join, or nil.
	nextRead atomic.Pointer[revisionRead]
}

// revisionRead is one call of source.revision. Its other fields are valid once done is closed.
type revisionRead struct {
	done chan struct{}
	rev  int64
	err  error
}

// abandon makes later requests use a new connection, possibly to another member.
func (c *connection) abandon() { c.isAbandoned.Store(true) }

// sharedRevision is like revision, but all calls that arrive during one request share the next.
func (c *connection) sharedRevision(ctx context.Context) (int64, error) {
	r := c.nextRead.Load()
	for ; r == nil; r = c.nextRead.Load() {
		next := &revisionRead{done: make(chan struct{})}
		if c.nextRead.CompareAndSwap(nil, next) {
			go c.read(next)
			r = next
			break
		}
	}
	select {
	case <-r.done:
		return r.rev, r.err
	case <-ctx.Done():
		return 0, rpcerr.ToGRPC(ctx.Err())
	}
}

func (c *connection) read(r *revisionRead) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	c.nextRead.Store(nil) // a later caller must not get the result of a read that began before its call
	r.rev, r.err = c.revision(context.Background())
	close(r.done)
}

func (s *source) call(ctx context.Context, request proto.Message) (Response, error) {
	kv, leases := pb.NewKVClient(s), pb.NewLeaseClient(s)
	switch r := request.(type) {
	case *pb.PutRequest:
		return kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		return kv.Compact(ctx, r)
	case *pb.LeaseGrantRequest:
		return leases.LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return leases.LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return leases.LeaseTimeToLive(ctx, r)
	case *pb.LeaseLeasesRequest:
		return leases.LeaseLeases(ctx, r)
	case *pb.LeaseKeepAliveRequest:
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel() // ends the stream
		stream, err := leases.LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		_ = stream.Send(r) // if Send fails, Recv returns the cause
		return stream.Recv()
	}
	return nil, fmt.Errorf("a replica cannot forward a %T", request)
}
