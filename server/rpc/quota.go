package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// leaseOverheadBytes is etcd's estimate of what a lease takes in addition to its content.
const leaseOverheadBytes = 64

// quotaBytes is how much the keyspace may hold; negative: there is no limit.
func (s *Server) quotaBytes() int64 {
	if s.keyspace != nil {
		return s.keyspace.rules().QuotaBytes
	}
	return s.o.QuotaBytes
}

// hasRoom tells whether a request stays within the quota, and the keyspace may still get new keys.
func (s *Server) hasRoom(costBytes int) bool {
	quota, k := s.quotaBytes(), s.b.Keyspace()
	return !k.KV().Full() && (quota < 0 || k.Size().CountedBytes()+int64(costBytes) < quota)
}

// checkQuota refuses a request for which there is no room. It also raises the NOSPACE alarm, which
// makes all members refuse such requests. A cost of 0 always fits.
func (s *Server) checkQuota(ctx context.Context, costBytes int) error {
	if costBytes == 0 || s.hasRoom(costBytes) {
		return nil
	}
	if s.keyspace != nil && !s.b.Keyspace().KV().Settled() { // there may be room soon, without anybody's help
		return rpctypes.ErrGRPCNoSpace
	}
	if err := mustStop(ctx); err != nil {
		return err
	}
	id := s.b.Status().ID
	for _, a := range s.b.Keyspace().Alarms() {
		if a.Alarm == pb.AlarmType_NOSPACE && a.MemberID == id {
			return rpctypes.ErrGRPCNoSpace
		}
	}
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_NOSPACE}
	if _, err := s.propose(ctx, state.KindAlarm, alarm); err != nil {
		s.o.Logger.Warn("NOSPACE alarm not raised", "error", err)
	}
	return rpctypes.ErrGRPCNoSpace
}

// checkKept returns the length of the values that a request keeps, see requests.KeepsValues. All of
// them together have to fit into a request, and into the quota.
func (s *Server) checkKept(ctx context.Context, by auth.Identity, r proto.Message) (bytes int, err error) {
	if !requests.KeepsValues(r) {
		return 0, nil
	}
	if err := mustStop(ctx); err != nil { // the values may be on disk
		return 0, err
	}
	k, users := s.b.Keyspace(), s.b.Keyspace().Auth()
	txn, ok := r.(*pb.TxnRequest)
	if !ok {
		txn = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r.(*pb.PutRequest)}}}}
	}
	if users.CheckTxn(by, txn, leaseKeys(k)) != nil {
		return 0, nil // it will be refused, and the caller learns nothing about the values
	}
	kept, err := requests.KeptByTxn(k.KV(), txn)
	if err != nil {
		return 0, rpcerr.ToGRPC(err)
	}
	if kept.Values > 1 && kept.Bytes > s.o.MaxRequestBytes {
		return 0, rpctypes.ErrGRPCRequestTooLarge
	}
	return kept.Bytes, s.checkQuota(ctx, kept.Bytes)
}

// checkLeases refuses a lease if the keyspace has no room for it and its other leases. It raises no
// alarm: the alarm would also refuse puts, and leases end by themselves.
func (s *Server) checkLeases() error {
	if others := s.b.Keyspace().Leases().Len(); !s.hasRoom(leaseOverheadBytes + others*access.LeaseMemoryBytes) {
		return rpctypes.ErrGRPCNoSpace
	}
	return nil
}

// isFull tells whether this member knows of a NOSPACE alarm, and the request is refused because of it.
func (s *Server) isFull(r proto.Message) bool {
	return s.b.Keyspace().IsFull() && state.AddsData(r)
}

// refuseFull refuses a request under the NOSPACE alarm before it is proposed. Applying it
// would fail with the same error, but would fill the log. This member catches up first,
// because the alarm may have been cleared through another one.
func (s *Server) refuseFull(ctx context.Context, r proto.Message) error {
	if !s.isFull(r) {
		return nil
	}
	if err := mustStop(ctx); err != nil {
		return err
	}
	if err := s.b.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	if !s.isFull(r) {
		return nil
	}
	return rpcerr.ToGRPC(s.b.Keyspace().CheckAlarms(r))
}
