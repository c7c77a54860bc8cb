package driver

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A caller that waits for a keyspace finds it even if it moves concurrently and its source is deleted.
func TestEnsureInGroupFollowsMove(t *testing.T) {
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
	do(state.NewAddGroupCommand(2))
	do(state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false))
	old := d.Machine().KeyspaceByName("one")
	// Register the move as running, or the leader would abort it.
	d.cfg.Groups.catalog.moves.tryBeginMove(old.ID())
	do(state.NewMoveKeyspaceCommand(old.ID(), state.FirstGroup))
	target := d.Machine().ReplacementKeyspace(old.ID()).ID()
	do(state.NewFinishImportCommand(target))
	do(state.NewSwitchKeyspaceCommand(target, 0))
	k, err := d.cfg.Groups.catalog.ensureKeyspaceInGroup(t.Context(), old)
	if err != nil || k.ID() != target {
		t.Errorf("got %v, %v; want the keyspace at its new place", k, err)
	}
	do(state.NewDeleteKeyspaceCommand(target))
	if k, err := d.cfg.Groups.catalog.ensureKeyspaceInGroup(t.Context(), old); k != nil || err == nil {
		t.Errorf("a deleted keyspace is found: %v, %v", k, err)
	}
}

// blockableApplier applies nothing while mu is locked.
type blockableApplier struct {
	Applier
	mu *sync.Mutex
}

func (a blockableApplier) Apply(e *raftgroup.ApplyBatch) (raftgroup.ApplyResult, error) {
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
	if err := d.proposeAndCheckResult(t.Context(),
		state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1})); err != nil {
		t.Fatal(err)
	}
	k, err := groups.Catalog().CreateKeyspace(t.Context(), caller, state.KeyspaceInfo{Name: "one", Importing: true})
	if err != nil {
		t.Fatal(err)
	}
	late.Lock()
	done := make(chan error, 2)
	committed := d.Status().CommitIndex
	go func() {
		done <- groups.Catalog().ProposeImport(t.Context(), caller, k, state.NewFinishImportCommand(k.ID()))
	}()
	for d.Status().CommitIndex == committed {
		time.Sleep(time.Millisecond)
	}
	go func() { done <- groups.Catalog().DeleteKeyspace(t.Context(), caller, k.ID()) }()
	time.Sleep(20 * time.Millisecond) // give a faulty deletion time to read the stale revision
	late.Unlock()
	if err := errors.Join(<-done, <-done); err != nil {
		t.Fatal(err)
	}
	if got := d.Machine().LastRevOfDeletedKeyspace("one"); got != 1 {
		t.Errorf("the keyspace ended at revision %d, want 1", got)
	}
}

// A member does not delete a keyspace until it has opened its group, and so knows its latest revision.
func TestDeleteWaitsForTheGroup(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	raiseToNewestLevel(t, d)
	for _, c := range []state.Command{
		state.NewAddGroupCommand(2), state.NewCreateKeyspaceInGroupCommand(2, "one", state.KeyspaceSettings{}, false),
	} {
		if err := d.proposeAndCheckResult(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	k := d.Machine().KeyspaceByName("one")
	if err := d.cfg.Groups.Catalog().DeleteKeyspace(ctx, auth.Identity{}, k.ID()); !errors.Is(err, context.DeadlineExceeded) ||
		d.Machine().KeyspaceByName("one") != k {
		t.Errorf("the keyspace was deleted without its group: %v", err)
	}
}
