package service

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/protection"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// leaseOverheadBytes is etcd's estimate of the storage overhead of a lease.
const leaseOverheadBytes = 64

// FitsQuota reports whether the keyspace can store costBytes more without reaching its storage quota, and is
// also below its limit on the number of keys.
func (s *Keyspace) FitsQuota(costBytes int) bool {
	quota := s.limits.QuotaBytes()
	k := s.backend.Keyspace()
	if k.KV().IsKeyLimitReached() {
		return false
	}
	return quota < 0 || k.Size().QuotaUsageBytes()+int64(costBytes) < quota
}

// checkQuota rejects a request that would exceed the quota. It also raises the NOSPACE alarm, which makes all
// members reject such requests. A cost of 0 always fits.
func (s *Keyspace) checkQuota(ctx context.Context, costBytes int) error {
	if costBytes == 0 {
		return nil
	}
	if err := s.awaitHeadroom(ctx, costBytes); err != nil || s.FitsQuota(costBytes) {
		return err
	}
	// Smaller writes may still fit, and the alarm would reject them.
	if s.member.Protection.Protects(s.backend) && s.FitsQuota(min(costBytes, protection.LargeWriteBytes)) {
		return rpctypes.ErrGRPCNoSpace
	}
	if s.limits.DefersNoSpaceAlarm() {
		return rpctypes.ErrGRPCNoSpace
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	id := s.backend.Status().ID
	for _, a := range s.backend.Keyspace().Alarms() {
		if a.Alarm == pb.AlarmType_NOSPACE && a.MemberID == id {
			return rpctypes.ErrGRPCNoSpace
		}
	}
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_NOSPACE}
	if _, err := s.propose(ctx, state.KindAlarm, alarm); err != nil {
		s.member.Logger.Warn("failed to raise NOSPACE alarm", "error", err)
	}
	return rpctypes.ErrGRPCNoSpace
}

// checkReusedValueSize returns the total size of the stored values that a request writes again because its puts
// set ignore_value. It returns an error if they exceed the request size limit or the quota.
func (s *Keyspace) checkReusedValueSize(ctx context.Context, identity auth.Identity, r proto.Message) (bytes int, err error) {
	if !requests.HasPutWithIgnoreValue(r) {
		return 0, nil
	}
	if err := call.SuspendIfInline(ctx); err != nil { // reading the current values may block on the disk
		return 0, err
	}
	k := s.backend.Keyspace()
	users := s.backend.Keyspace().Auth()
	txn := asTxn(r)
	if users.CheckTxn(identity, txn, newLeaseKeysLookup(k)) != nil {
		return 0, nil // skip this check: apply will deny the request, and failing here would reveal value sizes to an unauthorized caller
	}
	reused, err := requests.SumReusedValuesInTxn(k.KV(), txn)
	if err != nil {
		return 0, rpcerr.ToGRPC(err)
	}
	if reused.Count > 1 && reused.Bytes > s.member.MaxRequestBytes {
		return 0, rpctypes.ErrGRPCRequestTooLarge
	}
	return reused.Bytes, s.checkQuota(ctx, reused.Bytes)
}

// checkLeaseQuota rejects a new lease if the estimated memory of all leases would exceed the keyspace's free
// quota. It does not raise the NOSPACE alarm, because the alarm would also block puts, and leases expire on
// their own.
func (s *Keyspace) checkLeaseQuota() error {
	if others := s.backend.Keyspace().Leases().Len(); !s.FitsQuota(leaseOverheadBytes + others*access.MemoryBytesPerLease) {
		return rpctypes.ErrGRPCNoSpace
	}
	return nil
}

// blockedByNoSpaceAlarm reports whether this member knows of a NOSPACE alarm and the request would add data.
func (s *Keyspace) blockedByNoSpaceAlarm(r proto.Message) bool {
	return s.backend.Keyspace().IsOutOfSpace() && state.AddsData(r)
}

// CheckNoSpaceAlarm rejects a request before it is proposed if a NOSPACE alarm blocks it. Applying the
// request would fail with the same error, but would still grow the Raft log. The member catches up first,
// because the alarm may have been disarmed through another member.
func (s *Keyspace) CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error {
	if !s.blockedByNoSpaceAlarm(r) {
		return nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	if err := s.backend.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	if !s.blockedByNoSpaceAlarm(r) {
		return nil
	}
	return rpcerr.ToGRPC(s.backend.Keyspace().CheckAlarms(r))
}
