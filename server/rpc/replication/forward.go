package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// forwardRetryInterval is how often a paused or rejected request checks where it can be served.
const forwardRetryInterval = 5 * time.Millisecond

// requestKind says when a request may be sent to the source.
type requestKind int

const (
	// readRequest is repeated after a connection error.
	readRequest requestKind = iota
	// writeRequest is never repeated if it may have taken effect.
	writeRequest
	// renewalRequest is like readRequest, but is also sent during a reload, because the source's leases keep expiring.
	renewalRequest
)

// ErrNotReplica means that a request was not forwarded, because the keyspace is no longer a replica. The caller
// must serve the request itself.
var ErrNotReplica = errors.New("replication: the keyspace is not a replica")

// Response is a response of etcd's API.
type Response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// Forward sends a KV or lease request to the source of a replica, with the replica's own credentials, so the caller
// must have authorized it after AwaitCurrentUsers. It returns once this member has applied the response's revision.
// A write that a replica has acknowledged therefore survives even a forced promotion.
func (m *Manager) Forward(ctx context.Context, b admin.Backend, request proto.Message) (resp Response, err error) {
	k := keyspace{Backend: b}
	kind := writeRequest
	switch request.(type) {
	case *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest:
		kind = readRequest
	}
	err = m.withSource(ctx, k, kind, func(ctx context.Context, c *connection) (err error) {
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
	k := keyspace{Backend: b}
	rev := int64(0)
	err := m.withSource(ctx, k, readRequest, func(ctx context.Context, c *connection) (err error) {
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
	p := k.replication().Promotion
	wasSkipped := p != nil && rev > p.Revision
	if err != nil || wasSkipped {
		return rpctypes.ErrGRPCTimeout
	}
	return nil
}

// withSource calls the source, and retries as long as that cannot repeat a write. It waits while a promotion is in
// progress. It starts no call after requestTimeout, but lets the last one finish, so that the error says what is
// wrong with the source.
func (m *Manager) withSource(ctx context.Context, k keyspace, kind requestKind, call func(context.Context, *connection) error) (err error) {
	retries, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for waited := error(nil); waited == nil; waited = sleep(retries, forwardRetryInterval) {
		r := k.replication()
		if r.Divergence != "" {
			return status.Errorf(codes.Unavailable, "the replica has diverged from its source: %s", r.Divergence)
		}
		switch r.Phase {
		case state.PhasePrimary:
			return ErrNotReplica
		case state.PhaseStarting, state.PhaseLoading:
			// Before the first load has finished, the users who authorize a renewal may not be the source's.
			isReload := r.Phase == state.PhaseLoading && !k.Keyspace().IsFirstLoad()
			if !isReload || kind != renewalRequest {
				return rpcerr.ToGRPC(mvcc.ErrRetired)
			}
		case state.PhasePromoting:
			err = errors.New("writes are paused for a promotion")
			continue
		}
		var c *connection
		if c, err = m.forwarderFor(k).connection(retries, m, k, r); err != nil {
			continue
		}
		switch err = call(ctx, c); {
		case errors.Is(err, errUsersOutdated):
			// Wait for the session to copy them.
		case isFencedError(err) && r.IsFenced():
			return rpcerr.ToGRPC(state.ErrFenced)
		case isFencedError(err):
			// This member may not know yet that the replica is being promoted.
			err = errors.New("the source is fenced, or has a CORRUPT alarm")
		case isAuthError(err) || errors.Is(err, rpctypes.ErrGRPCNoLeader):
			c.abandon()
		case ctx.Err() == nil && isConnectionError(err):
			if c.abandon(); kind == writeRequest {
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

func (s *source) call(ctx context.Context, request proto.Message) (Response, error) {
	kv := pb.NewKVClient(s)
	leases := pb.NewLeaseClient(s)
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
	}
	return nil, fmt.Errorf("a replica cannot forward a %T", request)
}
