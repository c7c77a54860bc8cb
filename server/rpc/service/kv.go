package service

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/txn"
)

// kvServer implements etcd's KV service.
type kvServer struct {
	*Keyspace
	pb.UnsafeKVServer
}

// Range serves remote clients. The key-value pairs in the response may already be encoded (see
// state.RangeEncoded), so in-process callers use localKV instead.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return s.serveRange(ctx, r, s.readRangeEncoded)
}

func (s *kvServer) readRangeEncoded(c *call.Unary, k *state.Keyspace, r *pb.RangeRequest) (resp *pb.RangeResponse, err error) {
	memory := c.RangeResponseBuffer
	if !c.IsInline() {
		if abort := grpcserver.AbortFunc(c); abort != nil && txn.ReturnsKVsAsStored(r) && !call.IsFromGateway(c) {
			return s.readRangeOversized(c, r, abort)
		}
		memory = new(state.RangeResponseBuffer)
	}
	resp, c.EncodedResponseKVs, err = k.RangeEncoded(r, c.ReserveMemoryFunc(), memory)
	if c.IsInline() && errors.Is(err, mvcc.ErrWouldBlock) {
		err = call.SuspendIfInline(c)
	}
	return resp, err
}

// readRangeOversized reads a range whose response may exceed the memory budget. That is safe only if the
// response is in memory once: sorting, filtering, compression and the JSON gateway all copy it.
func (s *kvServer) readRangeOversized(c *call.Unary, r *pb.RangeRequest, abort func()) (resp *pb.RangeResponse, err error) {
	err = c.ResponseReservation.ReadOversized(s.member.MaxRangeResponseBytes, abort, func(grow func(int) error) error {
		// Look up the keyspace for each attempt, because a Raft snapshot may replace it while the RPC is queued.
		k, err := s.KeyspaceForRead(c, true)
		if err == nil {
			resp, c.EncodedResponseKVs, err = k.RangeEncoded(r, grow, new(state.RangeResponseBuffer))
		}
		return err
	})
	return resp, err
}

func (s *kvServer) serveRange(
	ctx context.Context, r *pb.RangeRequest, read func(*call.Unary, *state.Keyspace, *pb.RangeRequest) (*pb.RangeResponse, error),
) (resp *pb.RangeResponse, err error) {
	c := call.UnaryFromContext(ctx)
	start := call.RequestStartTime(c, r)
	if err := requests.CheckRange(r); err != nil {
		s.member.RequestMetrics.ObserveRequest("Range", time.Since(start), err)
		return nil, err
	}
	var took time.Duration // the request's latency; 0 until the range has been read
	defer func() {
		if c.IsSuspended() {
			return
		}
		if took == 0 {
			took = time.Since(start)
		}
		s.RangeCount.Add(1)
		s.member.RequestMetrics.ObserveRequest("Range", took, err)
	}()
	m, err := s.KeyspaceForRead(ctx, r.Serializable)
	if err != nil {
		return nil, err
	}
	grant, err := s.authorizer.AuthorizeRange(ctx, r.Key, r.RangeEnd)
	if err != nil {
		return nil, err
	}
	waited := time.Since(start)
	resp, err = read(c, m, r)
	if c.IsSuspended() {
		return nil, err
	}
	took = time.Since(start)
	s.member.RequestMetrics.ObserveRange(took-waited, err)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := grant.RecheckAuthRevision(); err != nil {
		return nil, err
	}
	s.fillResponseHeader(resp.Header)
	return resp, nil
}

// KeyspaceForRead returns the keyspace to read from. Unless serializable is set, it first waits until the
// keyspace contains every write that was acknowledged before the call. For a replica or a fenced keyspace, that
// depends on the policy.DataKind of the RPC's method.
func (s *Keyspace) KeyspaceForRead(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	k, err := s.localKeyspace(ctx, serializable)
	if err != nil || serializable || k.Replication().IsWritable() {
		return k, err
	}
	return s.awaitSource(ctx, k)
}

// localKeyspace is the part of KeyspaceForRead that involves only this cluster.
func (s *Keyspace) localKeyspace(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	if !serializable {
		if err := s.readBatcher.WaitForReadBarrier(ctx); err != nil {
			return nil, err
		}
	}
	k := s.backend.Keyspace()
	// A keyspace also appears deleted after it has moved to another Raft group. Use a linearizable read to
	// tell a move from a real deletion.
	if k.IsDeleted() && serializable {
		return s.localKeyspace(ctx, false)
	}
	if k.IsDeleted() {
		return nil, rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	return k, nil
}

// readKeyspace calls read with the keyspace's current state, for a read that can outlast the keyspace. If read
// finds that state deleted and returns state.ErrKeyspaceNotFound, the keyspace may only have moved to another
// Raft group, and read is then called again.
func (s *Keyspace) readKeyspace(ctx context.Context, read func(*state.Keyspace) error) error {
	for {
		k, err := s.KeyspaceForRead(ctx, true)
		if err != nil {
			return err
		}
		if err := read(k); !errors.Is(err, state.ErrKeyspaceNotFound) || !k.IsDeleted() {
			return err
		}
	}
}

// notFoundIfDeleted replaces the outcome of a read of k if k was deleted, because the read may have missed rows.
func notFoundIfDeleted(k *state.Keyspace, err error) error {
	if k.IsDeleted() {
		return state.ErrKeyspaceNotFound
	}
	return err
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := s.checkQuota(ctx, requests.PutQuotaCostBytes(r)); err != nil {
		return nil, err
	}
	if err := requests.CheckPut(r); err != nil {
		return nil, err
	}
	m, err := s.propose(ctx, state.KindPut, r)
	resp, _ := m.(*pb.PutResponse)
	return resp, err
}

func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := requests.CheckDeleteRange(r); err != nil {
		return nil, err
	}
	m, err := s.propose(ctx, state.KindDeleteRange, r)
	resp, _ := m.(*pb.DeleteRangeResponse)
	return resp, err
}

func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := s.checkQuota(ctx, requests.TxnQuotaCostBytes(r)); err != nil {
		return nil, err
	}
	if err := requests.CheckTxn(r, s.member.MaxTxnOps); err != nil {
		return nil, err
	}
	if err := requests.CheckDuplicateKeys(r.Success); err != nil {
		return nil, err
	}
	if err := requests.CheckDuplicateKeys(r.Failure); err != nil {
		return nil, err
	}
	if call.UnaryFromContext(ctx).CountOnce(r) {
		s.TxnCount.Add(1)
	}
	if txn.IsReadOnly(r) {
		return s.readTxn(ctx, r)
	}
	if err := s.checkScanLimit(ctx, r); err != nil {
		return nil, err
	}
	m, err := s.propose(ctx, state.KindTxn, r)
	resp, _ := m.(*pb.TxnResponse)
	return resp, err
}

func (s *kvServer) readTxn(ctx context.Context, r *pb.TxnRequest) (resp *pb.TxnResponse, err error) {
	if err := call.SuspendIfInline(ctx); err != nil {
		return nil, err
	}
	defer func(begin time.Time) { s.member.RequestMetrics.ObserveRequest("ReadonlyTxn", time.Since(begin), err) }(time.Now())
	m, err := s.KeyspaceForRead(ctx, txn.IsSerializable(r))
	if err != nil {
		return nil, err
	}
	grant, err := s.authorizer.Authorize(ctx, func(users *auth.State, identity auth.Identity) error {
		return users.CheckTxn(identity, r, newLeaseKeysLookup(m))
	})
	if err != nil {
		return nil, err
	}
	resp, err = m.ReadTxnWithMemoryLimit(r, call.ResponseReservation(ctx).Grow)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := grant.RecheckAuthRevision(); err != nil {
		return nil, err
	}
	s.fillResponseHeader(resp.Header)
	return resp, nil
}

// Compact returns as soon as the compaction is applied. From then on, reads and hashes exclude the compacted
// revisions, and their rows are deleted in the background. If the request sets Physical, Compact also waits
// until this member has deleted them.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	m, err := s.propose(ctx, state.KindCompact, r)
	if err == nil && r.Physical {
		err = s.awaitPhysicalCompaction(ctx, r.Revision)
	}
	if err != nil {
		return nil, err
	}
	resp, _ := m.(*pb.CompactionResponse)
	return resp, nil
}

// physicalCompactionPollInterval is how often a physical Compact request checks the compaction's progress.
const physicalCompactionPollInterval = 5 * time.Millisecond

// awaitPhysicalCompaction waits until the rows that a compaction to rev removes no longer count toward the
// quota. It polls, because a Raft snapshot or a move can replace the keyspace's store in the meantime.
func (s *Keyspace) awaitPhysicalCompaction(ctx context.Context, rev int64) error {
	for {
		k, err := s.KeyspaceForRead(ctx, true)
		if err != nil || k.KV().FinishedCompactRev() >= rev {
			return err
		}
		if err := call.Sleep(ctx, physicalCompactionPollInterval); err != nil {
			return err
		}
	}
}
