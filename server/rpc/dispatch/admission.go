package dispatch

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/rpcerr"
)

// catchUpTimeout is how long a unary RPC waits for a restarted member to catch up. It matches how long etcd waits
// for a leader.
const catchUpTimeout = 7 * time.Second

// admit returns an error unless the member can serve an RPC and the caller may make it. request is nil
// for a stream. The order of the errors is etcd's.
//
// A unary RPC first waits for a restarted member to catch up. A stream waits without a time limit, so it first gets
// the errors that make its client try another member.
func (k *Keyspace) admit(ctx context.Context, h *call.Metadata, request any) error {
	m := h.Method
	st := k.backend.Status()
	if h.RequiresLeader && st.ServingState == raftgroup.ServingSoon {
		if err := call.SuspendIfInline(ctx); err != nil {
			return err
		}
		st = k.awaitElection(ctx)
	}
	if err := k.redirectOnFault(ctx, h, request, &st); err != nil {
		return err
	}
	if !m.IsStream && !k.backend.IsCaughtUp() {
		if err := k.awaitCatchUp(ctx, h, request); err != nil {
			return err
		}
		st = k.backend.Status()
	}
	if st.IsLearner && !m.Learner.Matches(request) {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	// Without a leader, the RPC may wait a long time. Move it to its own goroutine, where its deadline is
	// enforced.
	if st.LeaderID == 0 {
		if err := call.SuspendIfInline(ctx); err != nil {
			return err
		}
	}
	if err := h.RecordAndValidateRequest(hasLeaderFor(m, st)); err != nil {
		return err
	}
	if m.IsStream {
		if err := k.awaitCatchUp(ctx, h, request); err != nil {
			return err
		}
	}
	return k.authorizer.CheckCaller(ctx, &m.Row, request)
}

// awaitElection returns the status after an election that has begun early, as after the leader's crash. An etcd member
// would still believe in the old leader, and "no leader" would cancel the watches that are resuming here.
func (k *Keyspace) awaitElection(ctx context.Context) raftgroup.Status {
	for {
		changed := k.backend.LeaderChanged()
		st := k.backend.Status()
		if st.ServingState != raftgroup.ServingSoon {
			return st
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return st
		}
	}
}

// awaitCatchUp applies the method's policy.CatchUpRule. An RPC that waits is redirected if a fault shows meanwhile.
func (k *Keyspace) awaitCatchUp(ctx context.Context, h *call.Metadata, request any) error {
	m := h.Method
	if k.backend.IsCaughtUp() {
		return nil
	}
	switch m.BeforeCatchUp {
	case policy.ServeAtOnce:
		return nil
	case policy.FailWithStatusHeaders:
		k.setStatusHeaders(ctx)
		return rpctypes.ErrGRPCNoLeader
	case policy.WaitForCatchUp:
	}
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	var timeout <-chan time.Time
	if !m.IsStream {
		timeout = time.After(catchUpTimeout)
	}
	for {
		changed := k.backend.LeaderChanged()
		st := k.backend.Status()
		if err := k.redirectOnFault(ctx, h, request, &st); err != nil {
			return err
		}
		if h.RequiresLeader && st.ServingState.IsFault() && !hasLeaderFor(m, st) {
			return rpctypes.ErrGRPCNoLeader
		}
		select {
		case <-changed:
		case <-k.backend.CaughtUp():
			return nil
		case <-timeout:
			return rpctypes.ErrGRPCNoLeader
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return rpcerr.ToGRPC(ctx.Err())
			}
			return rpctypes.ErrGRPCNoLeader
		}
	}
}
