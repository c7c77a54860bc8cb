package service

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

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

// LeaseKeepAlive serves the stream on a separate goroutine, so that the handler can return while that
// goroutine is blocked in RecvMsg. The goroutine exits when the RPC ends.
func (s *leaseServer) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	p := &renewalPipeline{failed: make(chan error, 1)}
	done := make(chan error, 1)
	go func() {
		err := s.serveKeepAliveStream(ctx, stream, p)
		if p.drain(ctx) {
			done <- err
		}
	}()
	select {
	case err := <-done:
		return err
	case err := <-p.failed:
		return err
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
}

func (s *leaseServer) serveKeepAliveStream(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, p *renewalPipeline) error {
	// The request and response are reused for every message, because nothing retains them.
	r := new(pb.LeaseKeepAliveRequest)
	resp := &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	if call.MetadataFromContext(ctx).AllowsInlineMessages() {
		s.enableRenewalOnReaderGoroutine(ctx, p)
	}
	ctx = authz.WithIdentityCache(ctx)
	for {
		err := stream.RecvMsg(r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			s.member.RequestMetrics.ObserveStreamError(ctx, "receive", "lease-keepalive", err)
			return err
		}
		if s.isReplica() || !p.isIdle() {
			id := r.ID
			resp := &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
			err = p.start(ctx, func() error { return s.renewLease(ctx, id, resp, true) },
				func() error { return s.sendRenewal(ctx, stream, resp) })
		} else if err = s.renewLease(ctx, r.ID, resp, true); err == nil {
			err = s.sendRenewal(ctx, stream, resp)
		}
		if err != nil {
			return err
		}
	}
}

func (s *leaseServer) sendRenewal(ctx context.Context, stream pb.Lease_LeaseKeepAliveServer, resp *pb.LeaseKeepAliveResponse) error {
	err := stream.Send(resp)
	if err != nil {
		s.member.RequestMetrics.ObserveStreamError(ctx, "send", "lease-keepalive", err)
	}
	return err
}

// enableRenewalOnReaderGoroutine lets the goroutine that reads the connection renew leases, as long as that does not block.
// Waking the stream's goroutine would cost more than the renewal (make bench WORKLOAD=lease-keepalive).
func (s *leaseServer) enableRenewalOnReaderGoroutine(ctx context.Context, p *renewalPipeline) {
	counted := call.MethodFromContext(ctx).Metrics
	r := new(pb.LeaseKeepAliveRequest)
	resp := &pb.LeaseKeepAliveResponse{Header: new(pb.ResponseHeader)}
	grpcserver.SetInlineMessageHandler(ctx, func(message, to []byte) ([]byte, bool) {
		if !p.isIdle() || proto.Unmarshal(message, r) != nil || s.renewLease(ctx, r.ID, resp, false) != nil {
			return nil, false
		}
		s.member.Codec.ReceivedBytes.Add(uint64(len(message)))
		counted.MessagesReceived.Inc()
		counted.MessagesSent.Inc()
		s.member.Recorder.RecordSent(ctx, s.authorizer, nil, resp)
		return s.member.Codec.AppendSmallResponse(to, resp)
	})
}

// renewLease renews a lease and fills in resp. If mayBlock is false and the renewal would block, renewLease
// returns call.ErrWouldBlock.
func (s *leaseServer) renewLease(ctx context.Context, id int64, resp *pb.LeaseKeepAliveResponse, mayBlock bool) (err error) {
	var grant authz.Grant
	if s.backend.Keyspace().Auth().Enabled() {
		// The permission check visits every key of the lease, which is too slow for the goroutine that reads
		// the connection.
		if !mayBlock {
			return call.ErrWouldBlock
		}
		if grant, err = s.authorizer.Authorize(ctx, func(users *auth.State, identity auth.Identity) error {
			return s.checkRenewPermission(users, identity, id)
		}); err != nil {
			return err
		}
	}
	// Read the revision before renewing. If it were read afterwards, the lease could be revoked in between,
	// and the response would report it as alive at a revision after its revocation.
	resp.Header.Revision = s.backend.Keyspace().KV().Rev()
	resp.ID = id
	s.fillResponseHeader(resp.Header)
	var renewed bool
	if s.backend.Keyspace().Replication().IsWritable() {
		if resp.TTL, renewed = s.backend.TryRenewLease(lease.ID(id)); renewed {
			return nil
		}
	}
	if !mayBlock {
		return call.ErrWouldBlock
	}
	if s.isReplica() {
		if resp.TTL, err = s.member.Replicas.RenewLease(ctx, s.backend, grant.Identity, id); !errors.Is(err, replication.ErrNotReplica) {
			return err
		}
	}
	if resp.TTL, err = s.backend.RenewLease(ctx, lease.ID(id)); err != nil && !errors.Is(err, lease.ErrNotFound) {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// checkRenewPermission requires write permission on all keys attached to the lease.
func (s *leaseServer) checkRenewPermission(users *auth.State, identity auth.Identity, id int64) error {
	if err := users.CheckCallerAuthenticated(identity); err != nil {
		return err
	}
	return users.CheckLeaseWrite(identity, id, newLeaseKeysLookup(s.backend.Keyspace()))
}

// maxPipelinedRenewals limits the renewals of one stream that a replica forwards concurrently.
const maxPipelinedRenewals = 256

// renewalPipeline runs the renewals of one stream concurrently, and sends their responses in order. A client renews
// all of its leases over one stream, so a round trip to a replica's source for each in turn would let them expire.
// Only the goroutine that receives from the stream calls start and drain.
type renewalPipeline struct {
	// failed receives the first error. No response is sent after it.
	failed chan error
	// unsent counts the renewals whose responses have not been sent.
	unsent atomic.Int32
	// semaphore and lastSent are nil until the first start. lastSent is closed once the latest response is sent.
	semaphore, lastSent chan struct{}
}

func (p *renewalPipeline) isIdle() bool { return p.unsent.Load() == 0 }

// start calls renew on a new goroutine, and then send once all earlier responses are sent. It blocks while the
// pipeline is full.
func (p *renewalPipeline) start(ctx context.Context, renew, send func() error) error {
	if p.semaphore == nil {
		p.semaphore = make(chan struct{}, maxPipelinedRenewals)
	}
	select {
	case p.semaphore <- struct{}{}:
	case <-ctx.Done():
		return rpcerr.FromContext(ctx)
	}
	previous := p.lastSent
	sent := make(chan struct{})
	p.lastSent = sent
	p.unsent.Add(1)
	go func() {
		err := renew()
		if !awaitSent(ctx, previous) {
			return
		}
		if err == nil {
			err = send()
		}
		if err != nil {
			p.failed <- err
			return
		}
		p.unsent.Add(-1)
		close(sent)
		<-p.semaphore
	}()
	return nil
}

// drain reports whether all responses are sent before ctx ends.
func (p *renewalPipeline) drain(ctx context.Context) bool { return awaitSent(ctx, p.lastSent) }

func awaitSent(ctx context.Context, sent <-chan struct{}) bool {
	if sent == nil {
		return true
	}
	select {
	case <-sent:
		return true
	case <-ctx.Done():
		return false
	}
}
