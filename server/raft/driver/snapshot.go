package driver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// snapshotSendTimeout limits how long sending a snapshot may take. The transport detects a dead peer much sooner.
const snapshotSendTimeout = 6 * time.Hour

// startSendingSnapshot starts sending a snapshot to a follower that needs entries that were truncated. A follower is
// sent one snapshot at a time, with backoff after a failure.
func (d *Driver) startSendingSnapshot(m *raftpb.Message) {
	to := m.GetTo()
	if !d.logRetention.MaySendSnapshot(to, d.raftGroup.Status().MatchIndexByMember[to], d.cfg.Runtime.Now()) {
		return
	}
	// Register the transfer before the snapshot is taken, so that no entry after the snapshot is truncated.
	d.logRetention.BeginSnapshotTransfer(to)
	// Also retain the entries after the index in Raft's MsgSnap, which may be older than the snapshot that is
	// actually sent. Raft resumes replication from that index until the follower reports a higher one.
	d.logRetention.RetainEntriesAfter(to, m.GetSnapshot().GetMetadata().GetIndex())
	d.workerWG.Add(1)
	d.cfg.Runtime.Go(func() {
		defer d.workerWG.Done()
		begin := d.cfg.Runtime.Now()
		err := d.sendSnapshot(m)
		end := d.cfg.Runtime.Now()
		backoff := d.logRetention.EndSnapshotTransfer(to, err, end, end.Sub(begin))
		if err != nil {
			d.cfg.Logger.Warn("failed to send a snapshot; will retry", "peer", fmt.Sprintf("%x", to), "after",
				backoff.String(), "error", err)
		}
		d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
			r.ReportSnapshot(to, err == nil)
			return nil
		})
		if errors.Is(err, engine.ErrCorrupt) {
			d.hasCorruptRows.Store(true)
			d.yieldToOtherSnapshotSender()
		}
	})
}

// yieldToOtherSnapshotSender transfers leadership, if there is another voter, because only a leader sends snapshots.
// The next failed snapshot retries the transfer.
func (d *Driver) yieldToOtherSnapshotSender() {
	ctx, cancel := context.WithTimeout(d.ctx, d.ElectionTimeout())
	defer cancel()
	if err := d.TransferLeadership(ctx); err != nil {
		d.cfg.Logger.Warn("failed to transfer leadership to a member that can send the snapshot", "error", err)
	}
}

func (d *Driver) sendSnapshot(m *raftpb.Message) error {
	ctx, cancel := context.WithTimeout(d.ctx, snapshotSendTimeout)
	defer cancel()
	asFiles, err := d.shouldSendFiles(ctx, m.GetTo())
	if err != nil {
		return err
	}
	machine := d.stateMachine.Load()
	if asFiles {
		at := m.GetSnapshot().GetMetadata()
		return d.streamSnapshot(ctx, m, asFiles, func(w io.Writer) error {
			return d.cfg.Engines.WriteFileSnapshot(w, at.GetIndex(), at.GetTerm(), machine)
		})
	}
	snap, err := machine.Snapshot()
	if err != nil {
		return fmt.Errorf("take a snapshot of the state machine: %w", err)
	}
	defer func() { _ = snap.Close() }() // the snapshot is only read, so a Close error does not matter
	return d.streamSnapshot(ctx, raftgroup.NewSnapshotMessage(m, snap.Index, snap.Term, snap.ConfState), asFiles, func(w io.Writer) error {
		return raftgroup.WriteSnapshot(w, d.FeatureLevel(), d.cfg.GroupID, snap.Index, snap.Term, snap)
	})
}

// streamSnapshot sends the MsgSnap m, and the data that write produces.
func (d *Driver) streamSnapshot(ctx context.Context, m *raftpb.Message, asFiles bool, write func(io.Writer) error) error {
	started := time.Now()
	log := d.cfg.Logger.With("peer", fmt.Sprintf("%x", m.GetTo()), "index", m.GetSnapshot().GetMetadata().GetIndex())
	log.Info("sending snapshot", "table-files", asFiles)
	err := d.transport.SendSnapshot(ctx, m, func(w io.Writer) error { return write(leadershipCheckingWriter{w, d, m.GetTerm()}) })
	if err == nil {
		log.Info("snapshot sent", "took", time.Since(started).String())
	}
	return err
}

// leadershipCheckingWriter aborts the sending of a snapshot once this member is no longer the leader of leaderTerm.
// The follower would discard that snapshot anyway, and could not receive the new leader's snapshot in the
// meantime.
type leadershipCheckingWriter struct {
	io.Writer
	driver     *Driver
	leaderTerm uint64
}

func (w leadershipCheckingWriter) Write(b []byte) (int, error) {
	if s := w.driver.Status(); !s.IsLeader() || s.Term != w.leaderTerm {
		return 0, fmt.Errorf("this member is no longer the leader of term %d", w.leaderTerm)
	}
	return w.Writer.Write(b)
}

// receivedSnapshot is a complete and durable snapshot, stored in a new engine next to the current one.
type receivedSnapshot struct {
	*raftgroup.EngineImport
	// message is the MsgSnap that describes the engine's state.
	message *raftpb.Message
	// syncDuration is the duration of the engine's final flush, or 0 if its files were synced as they arrived.
	syncDuration time.Duration
	// raftDecidedCh is closed once Raft has either accepted the snapshot for installation or ignored it.
	raftDecidedCh  chan struct{}
	acceptedByRaft bool // whether Raft will install the snapshot; valid once raftDecidedCh is closed
	// reservedBytes is the disk space that is reserved for the snapshot. It is released with
	// releaseSnapshotSpace once the snapshot is installed or removed.
	reservedBytes int64
}

func (s *receivedSnapshot) index() uint64 { return s.message.GetSnapshot().GetMetadata().GetIndex() }

// ReceiveSnapshot verifies a snapshot from a peer, stores it durably next to the current engine, and passes
// it to Raft, which decides whether to install it. Only one snapshot is received at a time.
func (d *Driver) ReceiveSnapshot(_ context.Context, m *raftpb.Message, r io.Reader) error {
	d.snapshotReceiveMu.Lock()
	defer d.snapshotReceiveMu.Unlock()
	if d.ctx.Err() != nil {
		return raftgroup.ErrStopped
	}
	d.inbox.scheduleCallback(func(*raftgroup.Group) error {
		d.catchUp.isBehind = true
		return nil
	})
	imp, err := d.importSnapshot(m, r)
	if err != nil {
		return err
	}
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		d.snapshotAwaitingRaftDecision = imp
		if d.admissionGate.shouldDropMessage(m) {
			return nil // this member may not participate in Raft yet, so the snapshot is ignored and then removed
		}
		return r.Step(imp.message)
	})
	_ = d.waitUnlessStopped(imp.raftDecidedCh) // ignore the error; the select below checks whether Raft accepted the snapshot
	select {
	case <-imp.raftDecidedCh:
		// Keep the snapshot if Raft accepted it for installation, even if the driver has stopped in the
		// meantime.
		if imp.acceptedByRaft {
			return nil
		}
	default:
	}
	defer d.releaseSnapshotSpace(imp.reservedBytes)
	// Raft did not accept the snapshot, so remove it.
	if err := imp.Discard(); err != nil {
		return fmt.Errorf("remove an unused snapshot: %w", err)
	}
	return nil
}

// importSnapshot stores a received snapshot in a new engine. It first removes the current index checkpoint,
// because the snapshot may need the disk space and will make the checkpoint obsolete.
func (d *Driver) importSnapshot(m *raftpb.Message, r io.Reader) (*receivedSnapshot, error) {
	if err := d.cfg.Engines.NewCheckpoint().RemovePrevious(); err != nil {
		d.logCheckpointFailure(err)
	}
	begin := time.Now()
	src := bufio.NewReader(r)
	store := d.importRows
	if raftgroup.IsFileSnapshot(src) {
		store = d.importFiles
	}
	s, err := store(m, src)
	if s == nil {
		d.checkpointSchedule.checkpointDeletedForSnapshot.Store(true)
		return nil, err
	}
	if err != nil {
		defer d.releaseSnapshotSpace(s.reservedBytes)
		if aerr := s.Discard(); aerr != nil {
			d.cfg.Logger.Warn("failed to remove an incomplete snapshot; it will be removed at the next startup", "error", aerr)
		}
		return nil, err
	}
	d.cfg.Observer.ObserveSnapshotStored(s.syncDuration, time.Since(begin))
	d.cfg.Logger.Info("snapshot received", "peer", fmt.Sprintf("%x", m.GetFrom()), "index", s.index())
	s.raftDecidedCh = make(chan struct{})
	return s, nil
}

// importRows stores a snapshot that holds rows. Like importFiles, it returns what it has stored even with an
// error, and the caller must then discard that.
func (d *Driver) importRows(m *raftpb.Message, r io.Reader) (*receivedSnapshot, error) {
	imp, err := d.cfg.Engines.BeginImport()
	if err != nil {
		return nil, err
	}
	reserving := &diskSpaceReservingEngine{Engine: imp.Engine, reservations: &d.spaceReservations}
	timed := &flushTimingEngine{Engine: reserving}
	index, term, err := raftgroup.ReadSnapshot(r, d.cfg.GroupID, timed)
	md := m.GetSnapshot().GetMetadata()
	matchesMessage := index == md.GetIndex() && term == md.GetTerm()
	if err == nil && !matchesMessage {
		err = fmt.Errorf("%w: it contains index %d and term %d, but its Raft message has index %d and term %d",
			raftgroup.ErrSnapshotCorrupt, index, term, md.GetIndex(), md.GetTerm())
	}
	return &receivedSnapshot{
		EngineImport: imp, message: m, syncDuration: timed.lastFlushDuration, reservedBytes: reserving.reservedBytes,
	}, err
}

// recordRaftSnapshotDecision records whether Raft has accepted the snapshot that was last received from a peer,
// and if so queues the snapshot for installation. Raft accepts a snapshot by including it in a WAL append,
// which the caller passes as a. At the end of each Raft loop iteration the caller passes nil: a snapshot that
// was not accepted by then has been ignored.
func (d *Driver) recordRaftSnapshotDecision(a *raftgroup.AppendBatch) {
	if d.snapshotAwaitingRaftDecision == nil {
		return
	}
	accepted := a != nil && a.Snapshot.GetMetadata().GetIndex() == d.snapshotAwaitingRaftDecision.index()
	if accepted {
		d.acceptedSnapshotsByIndex.Store(d.snapshotAwaitingRaftDecision.index(), d.snapshotAwaitingRaftDecision)
	}
	if accepted || a == nil {
		d.snapshotAwaitingRaftDecision.acceptedByRaft = accepted
		close(d.snapshotAwaitingRaftDecision.raftDecidedCh)
		d.snapshotAwaitingRaftDecision = nil
	}
}

// persistInitialTerm writes the term and vote to an empty WAL before a snapshot is installed. This is needed
// for a new member, which learns its first term from the snapshot message. Otherwise a crash right after the
// installation would leave a state machine without a WAL, which looks like data loss at the next startup. The
// commit index is written later, with the log reset.
func (d *Driver) persistInitialTerm(a *raftgroup.AppendBatch) error {
	hard := a.WALWrite.HardState
	if hard == nil || d.groupLog.HardState() != nil {
		return nil
	}
	term := wal.Write{GroupID: d.groupLog.ID(), HardState: &raftpb.HardState{Term: hard.Term, Vote: hard.Vote}}
	if err := d.cfg.Log.Append([]wal.Write{term}); err != nil {
		return wrapAppendError(err)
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
func (d *Driver) installSnapshot(a *raftgroup.AppendBatch) error {
	d.counters.installingSnapshot.Store(true)
	defer d.counters.installingSnapshot.Store(false)
	index := a.Snapshot.GetMetadata().GetIndex()
	v, ok := d.acceptedSnapshotsByIndex.LoadAndDelete(index)
	if !ok {
		return fmt.Errorf("install snapshot %d: the snapshot was never received", index)
	}
	imp := v.(*receivedSnapshot)
	defer d.releaseSnapshotSpace(imp.reservedBytes)
	if at, err := state.ReadLogPosition(imp.Engine, d.cfg.GroupID); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	} else if at.Index != index {
		return fmt.Errorf("install snapshot %d: the snapshot has applied index %d", index, at.Index)
	}
	d.engineSwapMu.Lock()
	defer d.engineSwapMu.Unlock()
	if err := imp.Activate(); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	}
	old := d.stateMachine.Load()
	o := old.Options()
	o.Engine = imp.Engine
	machine, err := d.cfg.Engines.OpenStateMachine(o)
	if err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, errors.Join(err, imp.Revert()))
	}
	if machine.Auth().Revision() != old.Auth().Revision() {
		old.Tokens().Clear() // invalidate all auth tokens, because a user's password may have changed
	}
	machine.InheritAuthTokens(old)
	d.stateMachine.Store(machine)
	d.cfg.EventSink.Reset(machine.KV())
	d.cfg.Groups.watchHubs.resetAfterSnapshot(old, machine)
	d.applier.HandleSnapshotInstalled(index)
	d.updateTransportPeers()
	d.notifyNewGroups()
	d.logRetention.RecordSnapshotInstalled(index)
	d.cfg.Logger.Info("snapshot installed", "index", index, "revision", machine.KV().Rev(),
		"index-checkpoint", machine.CheckpointAppliedIndex() > 0)
	// Closing the old state machine makes requests that are still reading from it fail, with an error that
	// clients retry.
	if err := old.Close(); err != nil {
		return fmt.Errorf("close the replaced state machine: %w", err)
	}
	if err := d.cfg.Engines.RemoveReplacedEngines(); err != nil {
		d.cfg.Logger.Warn("failed to remove the replaced engine; it will be removed at the next startup", "error", err)
	}
	return nil
}

// retryFailedSnapshots reports a failed snapshot transfer to Raft once its backoff has elapsed, which makes
// Raft send another snapshot. It is called on every tick.
func (d *Driver) retryFailedSnapshots() {
	for _, id := range d.logRetention.MembersDueForSnapshotRetry(d.cfg.Runtime.Now()) {
		d.raftGroup.ReportSnapshot(id, false)
	}
}
