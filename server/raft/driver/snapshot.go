package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// snapshotTimeout limits how long sending a snapshot may take. The transport detects a dead peer much sooner.
const snapshotTimeout = 6 * time.Hour

// startSnapshot starts sending a snapshot to a follower that needs entries that were truncated. A follower is
// sent one snapshot at a time, with backoff after a failure.
func (d *Driver) startSnapshot(m *raftpb.Message) {
	to := m.GetTo()
	if !d.retention.MaySendSnapshot(to, d.replica.Status().Progress[to], d.cfg.Runtime.Now()) {
		return
	}
	d.retention.BeginTransfer(to) // before the snapshot is taken
	// Raft sends the entries after this index until it learns that the follower has received a more recent
	// snapshot.
	d.retention.RetainAfter(to, m.GetSnapshot().GetMetadata().GetIndex())
	d.workers.Add(1)
	d.cfg.Runtime.Go(func() {
		defer d.workers.Done()
		begin := d.cfg.Runtime.Now()
		err := d.sendSnapshot(m)
		end := d.cfg.Runtime.Now()
		backoff := d.retention.EndTransfer(to, err, end, end.Sub(begin))
		if err != nil {
			d.cfg.Logger.Warn("failed to send a snapshot; will retry", "peer", fmt.Sprintf("%x", to), "after", backoff.String(), "error", err)
		}
		d.inbox.schedule(func(r *replica.Replica) error {
			r.ReportSnapshot(to, err == nil)
			return nil
		})
	})
}

func (d *Driver) sendSnapshot(m *raftpb.Message) error {
	snap, err := d.machine.Load().Snapshot()
	if err != nil {
		return fmt.Errorf("take a snapshot of the state machine: %w", err)
	}
	defer func() { _ = snap.Close() }() // read-only
	msg := replica.SnapshotMessage(m, snap.Index, snap.Term, snap.ConfState)
	ctx, cancel := context.WithTimeout(d.ctx, snapshotTimeout)
	defer cancel()
	started := time.Now()
	d.cfg.Logger.Info("sending snapshot", "peer", fmt.Sprintf("%x", m.GetTo()), "index", snap.Index)
	err = d.peers.SendSnapshot(ctx, msg, func(w io.Writer) error {
		return replica.WriteSnapshot(leaderOnlyWriter{w, d, m.GetTerm()}, d.cfg.Group, snap.Index, snap.Term, snap)
	})
	if err == nil {
		d.cfg.Logger.Info("snapshot sent", "peer", fmt.Sprintf("%x", m.GetTo()), "index", snap.Index, "took", time.Since(started).String())
	}
	return err
}

// leaderOnlyWriter fails once this member is no longer the leader of leaderTerm. The receiver would
// eventually discard the snapshot, and could not receive the new leader's snapshot in the meantime.
type leaderOnlyWriter struct {
	io.Writer
	driver *Driver
	term   uint64
}

func (w leaderOnlyWriter) Write(b []byte) (int, error) {
	if s := w.driver.Status(); !s.IsLeader() || s.Term != w.term {
		return 0, fmt.Errorf("this member is no longer the leader of term %d", w.term)
	}
	return w.Writer.Write(b)
}

// receivedSnapshot is a complete and durable snapshot, stored in a new engine next to the current one.
type receivedSnapshot struct {
	index uint64
	*replica.Import
	// decided is closed once Raft has accepted or ignored the snapshot.
	decided  chan struct{}
	accepted bool // valid once raftDecidedCh is closed
	// reservedBytes is passed to releaseSnapshotSpace once the snapshot is installed or removed.
	reservedBytes int64
}

// ReceiveSnapshot verifies a snapshot from a peer, stores it durably next to the current engine, and passes
// it to Raft, which decides whether to install it. Only one snapshot is received at a time.
func (d *Driver) ReceiveSnapshot(_ context.Context, m *raftpb.Message, r io.Reader) error {
	d.receiveMu.Lock()
	defer d.receiveMu.Unlock()
	if d.ctx.Err() != nil {
		return replica.ErrStopped
	}
	imp, err := d.importSnapshot(m, r)
	if err != nil {
		return err
	}
	d.inbox.schedule(func(r *replica.Replica) error {
		d.offeredSnapshot = imp
		if d.admission.ignores(m) {
			return nil // the snapshot is rejected at the end of this step
		}
		return r.Step(m)
	})
	_ = d.wait(imp.decided) // fails only if the driver stops
	select {
	case <-imp.decided: // possibly just before the driver stopped
		if imp.accepted {
			return nil
		}
	default:
	}
	defer d.releaseSnapshotSpace(imp.reservedBytes)
	if err := imp.Discard(); err != nil { // Raft did not accept it
		return fmt.Errorf("remove an unused snapshot: %w", err)
	}
	return nil
}

// importSnapshot stores a snapshot in a new engine. It first removes the current index checkpoint, because
// the snapshot may need the space and will make the checkpoint obsolete.
func (d *Driver) importSnapshot(m *raftpb.Message, r io.Reader) (*receivedSnapshot, error) {
	if err := d.cfg.Engines.NewCheckpoint().RemovePrevious(); err != nil {
		d.logCheckpointFailure(err)
	}
	imp, err := d.cfg.Engines.Import()
	if err != nil {
		d.checkpoints.removed.Store(true)
		return nil, err
	}
	reader := &spaceCheckingReader{r: r, check: d.reservations.checkSnapshot, buffered: imp.Engine.InMemory()}
	reserving := &snapshotEngine{Engine: imp.Engine, driver: d, reader: reader}
	begin, timed := time.Now(), &flushTimingEngine{Engine: reserving}
	index, term, err := replica.ReadSnapshot(reader, d.cfg.Group, timed)
	err = cmp.Or(reader.spaceErr, err)
	md := m.GetSnapshot().GetMetadata()
	if err == nil && (index != md.GetIndex() || term != md.GetTerm()) {
		err = fmt.Errorf("%w: it contains index %d and term %d, but its Raft message has index %d and term %d",
			replica.ErrSnapshotCorrupt, index, term, md.GetIndex(), md.GetTerm())
	}
	if err != nil {
		defer d.releaseSnapshotSpace(reserving.reservedBytes)
		if aerr := imp.Discard(); aerr != nil {
			d.cfg.Logger.Warn("failed to remove an incomplete snapshot; it will be removed at the next startup", "error", aerr)
		}
		return nil, err
	}
	d.cfg.Observer.SnapshotStored(timed.took, time.Since(begin))
	d.cfg.Logger.Info("snapshot received", "peer", fmt.Sprintf("%x", m.GetFrom()), "index", index)
	return &receivedSnapshot{index: index, Import: imp, decided: make(chan struct{}), reservedBytes: reserving.reservedBytes}, nil
}

// spaceCheckingReader reads a snapshot and fails when the volume runs low on space. The WAL is on the same
// volume, and a member that cannot write its WAL has to stop.
type spaceCheckingReader struct {
	r     io.Reader
	check func(bytes int64) error
	// buffered is set if the engine writes nothing to disk until it has the whole snapshot.
	buffered bool
	// readBytes counts all bytes read, and checkedBytes is its value at the last check.
	readBytes, checkedBytes int64
	// spaceErr is the error of a failed check.
	spaceErr error
}

// spaceCheckIntervalBytes is the number of bytes read between free space checks.
const spaceCheckIntervalBytes = 1 << 20

func (r *spaceCheckingReader) Read(b []byte) (int, error) {
	if r.readBytes-r.checkedBytes >= spaceCheckIntervalBytes {
		need := r.readBytes - r.checkedBytes
		if r.buffered {
			need = r.readBytes
		}
		if r.spaceErr = r.check(need); r.spaceErr != nil {
			return 0, r.spaceErr
		}
		r.checkedBytes = r.readBytes
	}
	n, err := r.r.Read(b)
	r.readBytes += int64(n)
	return n, err
}

// resolveOfferedSnapshot records whether Raft accepted the offered snapshot, and if so adds it to
// acceptedSnapshots. The raft goroutine calls it with every append that contains a snapshot, and with nil at
// the end of each step. A snapshot that has not appeared in an append by then was ignored by Raft.
func (d *Driver) resolveOfferedSnapshot(a *replica.Append) {
	if d.offeredSnapshot == nil {
		return
	}
	accepted := a != nil && a.Snapshot.GetMetadata().GetIndex() == d.offeredSnapshot.index
	if accepted {
		d.acceptedSnapshots.Store(d.offeredSnapshot.index, d.offeredSnapshot)
	}
	if accepted || a == nil {
		d.offeredSnapshot.accepted = accepted
		close(d.offeredSnapshot.decided)
		d.offeredSnapshot = nil
	}
}

// persistInitialTerm writes the term to an empty WAL before a snapshot is installed, which is needed when a
// new member receives both at once. If the process crashed between the installation and the next WAL write,
// the next startup would find a state machine without a WAL, which looks like data loss. The commit index is
// written later, with the log reset.
func (d *Driver) persistInitialTerm(a *replica.Append) error {
	hard := a.Write.HardState
	if hard == nil || d.log.HardState() != nil {
		return nil
	}
	term := wal.Write{Group: d.log.ID(), HardState: &raftpb.HardState{Term: hard.Term, Vote: hard.Vote}}
	if err := d.cfg.Log.Append([]wal.Write{term}); err != nil {
		return appendError(err)
	}
	return nil
}

// installSnapshot replaces the state machine with a received snapshot. It runs on the apply goroutine, after
// all entries that were committed before the snapshot.
//
// The new engine becomes current on disk before its index is built, because two indexes are in memory while
// it is built. If the process runs out of memory and is killed, the next startup finds the snapshot and
// builds only one index, instead of the leader resending the snapshot forever. If the new state cannot be
// opened, the switch is reverted and the next startup uses the old engine.
func (d *Driver) installSnapshot(a *replica.Append) error {
	d.counters.installing.Store(true)
	defer d.counters.installing.Store(false)
	index := a.Snapshot.GetMetadata().GetIndex()
	v, ok := d.acceptedSnapshots.LoadAndDelete(index)
	if !ok {
		return fmt.Errorf("install snapshot %d: the snapshot was never received", index)
	}
	imp := v.(*receivedSnapshot)
	defer d.releaseSnapshotSpace(imp.reservedBytes)
	if applied, err := state.ReadApplied(imp.Engine, d.cfg.Group); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	} else if applied != index {
		return fmt.Errorf("install snapshot %d: the snapshot has applied index %d", index, applied)
	}
	d.engineSwapMu.Lock()
	defer d.engineSwapMu.Unlock()
	if err := imp.Activate(); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	}
	old := d.machine.Load()
	o := old.Options()
	o.Engine = imp.Engine
	machine, err := state.Open(o)
	if err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, errors.Join(err, imp.Revert()))
	}
	if machine.Auth().Revision() != old.Auth().Revision() {
		old.Tokens().Clear() // a user's password may have changed
	}
	machine.KeepTokens(old)
	d.machine.Store(machine)
	d.cfg.Events.Reset(machine.KV())
	d.cfg.Groups.hubs.reset(old, machine)
	d.applier.Installed(index)
	d.setPeers()
	d.notifyNewGroups()
	d.retention.RecordSnapshotInstalled(index)
	d.cfg.Logger.Info("snapshot installed", "index", index, "revision", machine.KV().Rev())
	// Requests that are still reading the old state fail with an error that clients retry.
	if err := old.Close(); err != nil {
		return fmt.Errorf("close the replaced state machine: %w", err)
	}
	if err := d.cfg.Engines.RemoveReplaced(); err != nil {
		d.cfg.Logger.Warn("failed to remove the replaced engine; it will be removed at the next startup", "error", err)
	}
	return nil
}

// retrySnapshots lets Raft retry the snapshots whose backoff has elapsed. It is called on every tick.
func (d *Driver) retrySnapshots() {
	for _, id := range d.retention.DueRetries(d.cfg.Runtime.Now()) {
		d.replica.ReportSnapshot(id, false)
	}
}
