package driver

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

type outcome chan raftgroup.ProposalReply

func (o outcome) Receive(r raftgroup.ProposalReply) { o <- r }

// A member may copy the auth tokens of a moved keyspace from the source to the target several times. That
// must not revive a token from before a password change.
func TestRepeatedTokenTransfer(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	raiseToNewestLevel(t, d)
	do := func(c state.Command) {
		t.Helper()
		if err := d.proposeAndCheckResult(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	user := func(k *state.Keyspace, kind state.CommandKind, m proto.Message) {
		t.Helper()
		body, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		do(state.Command{Keyspace: k.ID(), Kind: kind, Body: body})
	}
	var places []*state.Keyspace
	for _, name := range []string{"old", "new"} {
		do(state.NewCreateKeyspaceCommand(name, state.KeyspaceSettings{}, false))
		k := d.Machine().KeyspaceByName(name)
		user(k, state.KindUserAdd, &pb.AuthUserAddRequest{Name: "u", HashedPassword: "b25l"})
		places = append(places, k)
	}
	from, to := places[0], places[1]
	from.Tokens().AddToken("u.1", from.Auth().SnapshotUser("u"))
	// Leave the source frozen, as a completed move does.
	do(state.NewFreezeKeyspaceCommand(from.ID(), to.ID(), true))
	d.cfg.Groups.transferAuthTokens()
	if _, ok := to.Tokens().LookupUser("u.1", to.Auth()); !ok {
		t.Error("the token is unknown at the new place")
	}
	user(to, state.KindUserChangePassword, &pb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: "dHdv"})
	d.cfg.Groups.transferAuthTokens()
	if _, ok := to.Tokens().LookupUser("u.1", to.Auth()); ok {
		t.Error("a login outlives a new password")
	}
}

// frozenFixture is a driver with a keyspace that is frozen for a move.
type frozenFixture struct {
	*Driver
	t      *testing.T
	one    *state.Keyspace
	target state.KeyspaceID
}

// freeze creates the keyspace, applies commands to it, and freezes it.
func freeze(t *testing.T, before ...state.Command) frozenFixture {
	t.Helper()
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	t.Cleanup(d.Close)
	raiseToNewestLevel(t, d)
	f := frozenFixture{Driver: d, t: t}
	f.must(state.NewAddGroupCommand(2))
	f.must(state.NewCreateKeyspaceCommand("one", state.KeyspaceSettings{}, false))
	f.one = d.Machine().KeyspaceByName("one")
	for _, c := range before {
		c.Keyspace = f.one.ID()
		f.must(c)
	}
	// Register the move as running, or the leader would abort it.
	d.cfg.Groups.catalog.moves.tryBeginMove(f.one.ID())
	f.must(state.NewMoveKeyspaceCommand(f.one.ID(), 2))
	f.target = d.Machine().ReplacementKeyspace(f.one.ID()).ID()
	f.must(state.NewFreezeKeyspaceCommand(f.one.ID(), f.target, true))
	return f
}

func (f frozenFixture) must(c state.Command) {
	f.t.Helper()
	if err := f.proposeAndCheckResult(f.t.Context(), c); err != nil {
		f.t.Fatal(err)
	}
}

func (f frozenFixture) abortMove() {
	f.t.Helper()
	f.must(state.NewFreezeKeyspaceCommand(f.one.ID(), f.target, false))
}

// A command that waits for a move is dropped once its client has canceled. Otherwise it could overwrite a
// newer write.
func TestCanceledCommandIsNotRetriedAfterMove(t *testing.T) {
	f := freeze(t)
	var w raftgroup.ProposalWaiter
	got := make(outcome, 1)
	if err := f.KeyspaceHandle(f.one).ProposeAsync(&w, put(t, "k"), got); err != nil {
		t.Fatal(err)
	}
	// Once the barrier returns, the frozen keyspace has rejected the command.
	if err := f.ReadBarrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(20 * time.Millisecond)
	w.Cancel(raftgroup.ProposalReply{Err: context.Canceled})
	f.abortMove()
	if r := <-got; r.Err == nil {
		t.Errorf("the command took effect: %+v, revision %d", r, f.one.KV().Rev())
	}
}

// The leases of a frozen keyspace cannot be renewed. If the move is aborted, each lease gets its full TTL
// again.
func TestLeasesSurviveAbortedMove(t *testing.T) {
	grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: 2})
	if err != nil {
		t.Fatal(err)
	}
	f := freeze(t, state.Command{Kind: state.KindLeaseGrant, Body: grant})
	time.Sleep(2200 * time.Millisecond) // sleep longer than the lease's TTL
	f.abortMove()
	for end := time.Now().Add(30 * time.Second); !f.one.Leases().IsPrimary(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the clocks of its leases stand still")
		}
	}
	if left, err := f.one.Leases().RemainingTTL(7, f.cfg.Runtime.Now()); err != nil || left <= 0 {
		t.Errorf("the lease has %v left, %v", left, err)
	}
}
