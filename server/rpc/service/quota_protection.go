package service

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/protection"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
)

const (
	// maxHeadroomWait is how long a write waits for an early compaction. It is below the timeouts of Kubernetes' clients.
	maxHeadroomWait = 5 * time.Second
	// maxVerdictWait is how long a write waits for a scan, before the previous verdict is applied to it.
	maxVerdictWait       = time.Second
	headroomPollInterval = 10 * time.Millisecond
)

// awaitHeadroom delays a write while quota protection is measuring the store, or making space in it.
func (s *Keyspace) awaitHeadroom(ctx context.Context, costBytes int) error {
	for waited := time.Duration(0); ; waited += headroomPollInterval {
		switch delay := s.member.Protection.DelayOf(s.backend, costBytes); {
		case delay == protection.NoDelay:
			return nil
		case delay == protection.ForVerdict && waited >= maxVerdictWait:
			return nil
		case delay == protection.ForSpace && s.backend.Keyspace().IsOutOfSpace():
			return rpctypes.ErrGRPCNoSpace
		case waited >= maxHeadroomWait:
			s.member.Protection.RaiseAlarmIfFull(ctx, s.backend)
			return rpctypes.ErrGRPCNoSpace
		}
		if err := call.SuspendIfInline(ctx); err != nil {
			return err
		}
		if err := call.Sleep(ctx, headroomPollInterval); err != nil {
			return err
		}
	}
}

// checkRestrictions refuses a write that adds to a prefix which quota protection has restricted.
func (s *Keyspace) checkRestrictions(ctx context.Context, identity auth.Identity, r proto.Message) error {
	puts := s.member.Protection.RestrictedPuts(s.backend, r)
	if len(puts) == 0 {
		return nil
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	// The client may just have created the key through another member.
	if err := s.backend.ReadBarrier(ctx); err != nil {
		return rpcerr.ToGRPC(err)
	}
	// A refusal would reveal to an unauthorized caller whether the key exists.
	k := s.backend.Keyspace()
	if err := k.Auth().CheckTxn(identity, asTxn(r), newLeaseKeysLookup(k)); err != nil {
		return rpcerr.ToGRPC(err)
	}
	refusal, err := s.member.Protection.Refusal(s.backend, puts)
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return refusal
}

// asTxn returns a put or a transaction as a transaction.
func asTxn(r proto.Message) *pb.TxnRequest {
	if put, ok := r.(*pb.PutRequest); ok {
		return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	}
	return r.(*pb.TxnRequest)
}
