package driver

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A caller that waits for a keyspace finds it even if it moves concurrently and its source is deleted.
func TestEnsureInGroupFollowsMove(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	do := func(c state.Command) {
		t.Helper()
		if err := d.execute(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	do(state.AddGroup(2))
	do(state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false))
	old := d.Machine().Find("one")
	d.cfg.Groups.moves.begin(old.ID()) // otherwise the leader aborts the move
	do(state.MoveKeyspace(old.ID(), state.FirstGroup))
	target := d.Machine().Target(old.ID()).ID()
	do(state.FinishImport(target))
	do(state.SwitchKeyspace(target, 0))
	k, err := d.cfg.Groups.ensureInGroup(t.Context(), old)
	if err != nil || k.ID() != target {
		t.Errorf("got %v, %v; want the keyspace at its new place", k, err)
	}
	do(state.DeleteKeyspace(target))
	if k, err := d.cfg.Groups.ensureInGroup(t.Context(), old); k != nil || err == nil {
		t.Errorf("a deleted keyspace is found: %v, %v", k, err)
	}
}

// blockableApplier applies nothing while mu is locked.
type blockableApplier struct {
	Applier
	mu *sync.Mutex
}

func (a blockableApplier) Apply(e *replica.Apply) (replica.Applied, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.Applier.Apply(e)
}

// Even a lagging member records a keyspace's latest revision when it deletes the keyspace.
func TestDeleteRecordsLatestRevision(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	var late sync.Mutex
	d.applier = blockableApplier{d.applier, &late}
	d.Start(&noPeers{}, nil)
	defer d.Close()
	groups, caller := d.cfg.Groups, auth.Identity{}
	if err := d.execute(t.Context(), state.RaiseLevel(state.NewestLevel, []uint64{1})); err != nil {
		t.Fatal(err)
	}
	k, err := groups.Create(t.Context(), caller, state.KeyspaceInfo{Name: "one", Importing: true})
	if err != nil {
		t.Fatal(err)
	}
	late.Lock()
	done := make(chan error, 2)
	committed := d.Status().Committed
	go func() { done <- groups.ProposeImport(t.Context(), caller, k, state.FinishImport(k.ID())) }()
	for d.Status().Committed == committed {
		time.Sleep(time.Millisecond)
	}
	go func() { done <- groups.Delete(t.Context(), caller, k.ID()) }()
	time.Sleep(20 * time.Millisecond) // the deletion either reads the stale state or waits
	late.Unlock()
	if err := errors.Join(<-done, <-done); err != nil {
		t.Fatal(err)
	}
	if got := d.Machine().FormerRev("one"); got != 1 {
		t.Errorf("the keyspace ended at revision %d, want 1", got)
	}
}

// A member does not delete a keyspace until it has opened its group, and so knows its latest revision.
func TestDeleteWaitsForTheGroup(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	for _, c := range []state.Command{state.AddGroup(2), state.CreateKeyspaceIn(2, "one", state.KeyspaceSettings{}, false)} {
		if err := d.execute(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	k := d.Machine().Find("one")
	if err := d.cfg.Groups.Delete(ctx, auth.Identity{}, k.ID()); !errors.Is(err, context.DeadlineExceeded) || d.Machine().Find("one") != k {
		t.Errorf("the keyspace was deleted without its group: %v", err)
	}
}
