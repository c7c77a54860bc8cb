package rpc

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/txn"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// kvServer implements etcd's KV service.
type kvServer struct {
	*Server
	pb.UnsafeKVServer
}

// Range serves remote clients. The key-value pairs in the response may already be encoded (see
// state.RangeEncoded), so in-process callers use localKV instead.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return s.rangeBy(ctx, r, readEncoded)
}

func readEncoded(c *unaryCall, k *state.Keyspace, r *pb.RangeRequest) (resp *pb.RangeResponse, err error) {
	memory := c.memory
	if !c.isInline() {
		memory = new(state.RangeMemory)
	}
	if resp, c.more, err = k.RangeEncoded(r, c.grow(), memory); errors.Is(err, mvcc.ErrWouldWait) {
		err = c.stop(ownGoroutine)
	}
	return resp, err
}

func (s *kvServer) rangeBy(ctx context.Context, r *pb.RangeRequest, read func(*unaryCall, *state.Keyspace, *pb.RangeRequest) (*pb.RangeResponse, error)) (resp *pb.RangeResponse, err error) {
	c := callOf(ctx)
	called := beginOf(c, r)
	if err := requests.CheckRange(r); err != nil {
		s.calls.Answered("Range", time.Since(called), err)
		return nil, err
	}
	var took time.Duration // 0 until the range has been read
	defer func() {
		if c.hasStopped() {
			return
		}
		if took == 0 {
			took = time.Since(called)
		}
		s.metrics.ranges.Add(1)
		s.calls.Answered("Range", took, err)
	}()
	m, err := s.readable(ctx, r.Serializable)
	if err != nil {
		return nil, err
	}
	allowed, err := s.allowRange(ctx, r.Key, r.RangeEnd)
	if err != nil {
		return nil, err
	}
	waited := time.Since(called)
	resp, err = read(c, m, r)
	if c.hasStopped() {
		return nil, err
	}
	took = time.Since(called)
	s.calls.Ranged(took-waited, err)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := allowed.recheck(); err != nil {
		return nil, err
	}
	s.complete(resp.Header)
	return resp, nil
}

// readState returns the state to read from. Unless serializable is set, the state contains every write that
// was acknowledged before the call.
func (s *Server) readable(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	if !serializable {
		if err := s.barrier.wait(ctx); err != nil {
			return nil, err
		}
	}
	k := s.b.Keyspace()
	if k.Gone() && serializable { // the keyspace may have moved to another group, so catch up first
		return s.readable(ctx, false)
	}
	if k.Gone() {
		return nil, rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	return k, nil
}

func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := s.checkQuota(ctx, requests.PutCost(r)); err != nil {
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
	if err := s.checkQuota(ctx, requests.TxnCost(r)); err != nil {
		return nil, err
	}
	if err := requests.CheckTxn(r, s.o.MaxTxnOps); err != nil {
		return nil, err
	}
	if err := requests.CheckKeysOnce(r.Success); err != nil {
		return nil, err
	}
	if err := requests.CheckKeysOnce(r.Failure); err != nil {
		return nil, err
	}
	defer func() {
		if c := callOf(ctx); !c.hasStopped() || c.needs == commit { // otherwise the handler runs again and counts the transaction then
			s.metrics.txns.Add(1)
		}
	}()
	if txn.IsReadOnly(r) {
		return s.readTxn(ctx, r)
	}
	if err := s.checkScanned(ctx, r); err != nil {
		return nil, err
	}
	m, err := s.propose(ctx, state.KindTxn, r)
	resp, _ := m.(*pb.TxnResponse)
	return resp, err
}

func (s *kvServer) readTxn(ctx context.Context, r *pb.TxnRequest) (resp *pb.TxnResponse, err error) {
	if err := mustStop(ctx); err != nil {
		return nil, err
	}
	defer func(begin time.Time) { s.calls.Answered("ReadonlyTxn", time.Since(begin), err) }(time.Now())
	m, err := s.readable(ctx, allSerializable(r))
	if err != nil {
		return nil, err
	}
	allowed, err := s.allow(ctx, func(users *auth.State, by auth.Identity) error {
		return users.CheckTxn(by, r, leaseKeys(m))
	})
	if err != nil {
		return nil, err
	}
	resp, err = m.ReadTxnWithin(r, reservationOf(ctx).Grow)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := allowed.recheck(); err != nil {
		return nil, err
	}
	s.complete(resp.Header)
	return resp, nil
}

// allSerializable reports whether a read-only transaction may skip the read barrier: it must contain at least
// one range, and all ranges must be serializable. Compares have no such flag, so a transaction with only
// compares is linearizable.
func allSerializable(r *pb.TxnRequest) bool {
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if !op.GetRequestRange().GetSerializable() {
				return false
			}
		}
	}
	return len(r.Success)+len(r.Failure) > 0
}

// Compact returns as soon as the compaction is applied. From then on, reads and hashes exclude the compacted
// revisions. Their rows are deleted in the background, even if the request sets Physical.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	m, err := s.propose(ctx, state.KindCompact, r)
	resp, _ := m.(*pb.CompactionResponse)
	return resp, err
}
