package service

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/replication"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
)

// maxConcurrentSourceRenewals limits the renewals of one stream that a replica forwards concurrently.
const maxConcurrentSourceRenewals = 256

// LeaseKeepAlive renews all leases that are waiting together, and responds in order. A client renews all of its leases
// over one stream, so a round trip for each in turn would let them expire. A second goroutine reads the requests and
// exits when the RPC ends.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancel(authz.WithIdentityCache(stream.Context()))
	defer cancel()
	queue := newRenewalQueue()
	if call.MetadataFromContext(ctx).AllowsInlineMessages() {
		s.enableRenewalOnReaderGoroutine(ctx, queue)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.receiveRenewals(ctx, stream, queue) }()
	r := &renewalResponder{leaseServer: s, stream: stream, response: pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}}
	err := r.respondUntilEnded(ctx, queue, ended)
	if err != nil && ctx.Err() != nil {
		return rpcerr.FromContext(ctx)
	}
	return err
}

// receiveRenewals queues the client's requests until the client closes its send side.
func (s *leaseServer) receiveRenewals(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, queue *renewalQueue) error {
	r := new(pb.LeaseKeepAliveRequest)
	for {
		err := stream.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			s.member.RequestMetrics.ObserveStreamError(ctx, "receive", "lease-keepalive", err)
			return err
		}
		if err := queue.add(ctx, lease.ID(r.ID)); err != nil {
			return err
		}
	}
}

// enableRenewalOnReaderGoroutine lets the goroutine that reads the connection renew leases, as long as that does not block.
// Waking the stream's goroutine would cost more than the renewal (make bench WORKLOAD=lease-keepalive).
func (s *leaseServer) enableRenewalOnReaderGoroutine(ctx context.Context, queue *renewalQueue) {
	counted := call.MethodFromContext(ctx).Metrics
	r := new(pb.LeaseKeepAliveRequest)
	resp := &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	grpcserver.SetInlineMessageHandler(ctx, func(message, to []byte) ([]byte, bool) {
		// The permission check visits every key of the lease, which is too slow for this goroutine.
		k := s.backend.Keyspace()
		if !queue.isIdle() || k.Auth().Enabled() || !k.Replication().IsWritable() || proto.Unmarshal(message, r) != nil {
			return nil, false
		}
		s.fillRenewalHeader(resp.Header)
		resp.ID = r.ID
		var renewed bool
		if resp.TTL, renewed = s.backend.TryRenewLease(lease.ID(r.ID)); !renewed {
			return nil, false
		}
		s.member.Codec.ReceivedBytes.Add(uint64(len(message)))
		counted.MessagesReceived.Inc()
		counted.MessagesSent.Inc()
		s.member.Recorder.RecordSent(ctx, s.authorizer, nil, resp)
		return s.member.Codec.AppendSmallResponse(to, resp)
	})
}

// fillRenewalHeader must be called before the renewal. Otherwise the lease could be revoked in between, and the
// response would report it as alive at a revision after its revocation.
func (s *leaseServer) fillRenewalHeader(h *pb.ResponseHeader) {
	h.Revision = s.backend.Keyspace().KV().Rev()
	s.fillResponseHeader(h)
}

// renewalResponder renews the leases of one stream and sends the responses.
type renewalResponder struct {
	*leaseServer
	stream pb.Lease_LeaseKeepAliveServer
	// response is reused for every message, because nothing retains it.
	response pb.LeaseKeepAliveResponse
}

// respondUntilEnded returns the error from ended once the requests before it have their responses.
func (r *renewalResponder) respondUntilEnded(ctx context.Context, queue *renewalQueue, ended <-chan error) error {
	for {
		select {
		case <-queue.addedCh:
			ids := queue.take()
			if err := r.renew(ctx, ids); err != nil {
				return err
			}
			queue.markAnswered(len(ids))
		case err := <-ended:
			return cmp.Or(r.renew(ctx, queue.take()), err)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// renew responds for each lease, up to the first one that fails.
func (r *renewalResponder) renew(ctx context.Context, ids []lease.ID) error {
	if len(ids) == 0 {
		return nil
	}
	grant, permitted, err := r.authorize(ctx, ids)
	if err != nil {
		return cmp.Or(r.renew(ctx, ids[:permitted]), err)
	}
	if !r.isReplica() {
		return r.renewInCluster(ctx, ids)
	}
	for chunk := range slices.Chunk(ids, maxConcurrentSourceRenewals) {
		if err := r.renewOnSource(ctx, grant.Identity, chunk); err != nil {
			return err
		}
	}
	return nil
}

// authorize requires write permission on all keys attached to the leases. permitted counts the leading leases that the
// caller may renew.
func (r *renewalResponder) authorize(ctx context.Context, ids []lease.ID) (grant authz.Grant, permitted int, err error) {
	if !r.backend.Keyspace().Auth().Enabled() {
		return grant, len(ids), nil
	}
	grant, err = r.authorizer.Authorize(ctx, func(users *auth.State, identity auth.Identity) error {
		if err := users.CheckCallerAuthenticated(identity); err != nil {
			return err
		}
		keysOf := newLeaseKeysLookup(r.backend.Keyspace())
		for _, id := range ids {
			if err := users.CheckLeaseWrite(identity, int64(id), keysOf); err != nil {
				return err
			}
			permitted++
		}
		return nil
	})
	return grant, permitted, err
}

func (r *renewalResponder) renewInCluster(ctx context.Context, ids []lease.ID) error {
	r.fillRenewalHeader(r.response.Header)
	ttlSeconds, err := r.backend.RenewLeases(ctx, ids)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	for i, id := range ids {
		if err := r.send(ctx, id, ttlSeconds[i]); err != nil {
			return err
		}
	}
	return nil
}

// renewOnSource forwards a replica's renewals concurrently.
func (r *renewalResponder) renewOnSource(ctx context.Context, caller auth.Identity, ids []lease.ID) error {
	r.fillRenewalHeader(r.response.Header)
	ttlSeconds := make([]int64, len(ids))
	errs := make([]error, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() { ttlSeconds[i], errs[i] = r.member.Replicas.RenewLease(ctx, r.backend, caller, int64(id)) })
	}
	calls.Wait()
	for i, id := range ids {
		if errors.Is(errs[i], replication.ErrNotReplica) {
			return r.renewInCluster(ctx, ids[i:])
		}
		if errs[i] != nil {
			return errs[i]
		}
		if err := r.send(ctx, id, ttlSeconds[i]); err != nil {
			return err
		}
	}
	return nil
}

func (r *renewalResponder) send(ctx context.Context, id lease.ID, ttlSeconds int64) error {
	r.response.ID = int64(id)
	r.response.TTL = ttlSeconds
	err := r.stream.Send(&r.response)
	if err != nil {
		r.member.RequestMetrics.ObserveStreamError(ctx, "send", "lease-keepalive", err)
	}
	return err
}
