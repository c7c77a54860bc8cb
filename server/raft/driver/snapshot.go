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
func (h *Host) startSnapshot(m *raftpb.Message) {
	to := m.GetTo()
	if !h.retention.MaySendSnapshot(to, h.replica.Status().Progress[to], h.c.Runtime.Now()) {
		return
	}
	h.retention.BeginTransfer(to) // before the snapshot is taken
	// Raft sends the entries after this index until it learns that the follower has received a more recent
	// snapshot.
	h.retention.RetainAfter(to, m.GetSnapshot().GetMetadata().GetIndex())
	h.workers.Add(1)
	h.c.Runtime.Go(func() {
		defer h.workers.Done()
		begin := h.c.Runtime.Now()
		err := h.sendSnapshot(m)
		end := h.c.Runtime.Now()
		pause := h.retention.EndTransfer(to, err, end, end.Sub(begin))
		if err != nil {
			h.c.Logger.Warn("failed to send a snapshot; will retry", "peer", fmt.Sprintf("%x", to), "after", pause.String(), "error", err)
		}
		h.inbox.do(func(r *replica.Replica) error {
			r.ReportSnapshot(to, err == nil)
			return nil
		})
	})
}

func (h *Host) sendSnapshot(m *raftpb.Message) error {
	snap, err := h.machine.Load().Snapshot()
	if err != nil {
		return fmt.Errorf("take a snapshot of the state machine: %w", err)
	}
	defer func() { _ = snap.Close() }() // read-only
	announcement := replica.SnapshotMessage(m, snap.Index, snap.Term, snap.ConfState)
	ctx, cancel := context.WithTimeout(h.ctx, snapshotTimeout)
	defer cancel()
	started := time.Now()
	h.c.Logger.Info("sending snapshot", "peer", fmt.Sprintf("%x", m.GetTo()), "index", snap.Index)
	err = h.peers.SendSnapshot(ctx, announcement, func(w io.Writer) error {
		return replica.WriteSnapshot(whileLeading{w, h, m.GetTerm()}, h.c.Group, snap.Index, snap.Term, snap)
	})
	if err == nil {
		h.c.Logger.Info("snapshot sent", "peer", fmt.Sprintf("%x", m.GetTo()), "index", snap.Index, "took", time.Since(started).String())
	}
	return err
}

// leaderOnlyWriter fails once this member is no longer the leader of term. The receiver would eventually
// discard the snapshot, and could not receive the new leader's snapshot in the meantime.
type whileLeading struct {
	io.Writer
	h    *Host
	term uint64
}

func (w whileLeading) Write(b []byte) (int, error) {
	if s := w.h.Status(); !s.IsLeader() || s.Term != w.term {
		return 0, fmt.Errorf("this member is no longer the leader of term %d", w.term)
	}
	return w.Writer.Write(b)
}

// receivedSnapshot is a complete and durable snapshot, stored in a new engine next to the current one.
type imported struct {
	index uint64
	*replica.Import
	// decided is closed once Raft has accepted or ignored the snapshot.
	decided chan struct{}
	taken   bool // valid once decided is closed
	// reservedBytes is passed to releaseSnapshotSpace once the snapshot is installed or removed.
	bigBytes int64
}

// ReceiveSnapshot verifies a snapshot from a peer, stores it durably next to the current engine, and passes
// it to Raft, which decides whether to install it. Only one snapshot is received at a time.
func (h *Host) ReceiveSnapshot(_ context.Context, m *raftpb.Message, r io.Reader) error {
	h.receiving.Lock()
	defer h.receiving.Unlock()
	if h.ctx.Err() != nil {
		return replica.ErrStopped
	}
	imp, err := h.importSnapshot(m, r)
	if err != nil {
		return err
	}
	h.inbox.do(func(r *replica.Replica) error {
		h.offered = imp
		if h.admission.ignores(m) {
			return nil // the snapshot is rejected at the end of this step
		}
		return r.Step(m)
	})
	_ = h.wait(imp.decided) // fails only if the driver stops
	select {
	case <-imp.decided: // possibly just before the driver stopped
		if imp.taken {
			return nil
		}
	default:
	}
	defer h.endSnapshot(imp.bigBytes)
	if err := imp.Abandon(); err != nil { // Raft did not accept it
		return fmt.Errorf("remove an unused snapshot: %w", err)
	}
	return nil
}

// importSnapshot stores a snapshot in a new engine. It first removes the current index checkpoint, because
// the snapshot may need the space and will make the checkpoint obsolete.
func (h *Host) importSnapshot(m *raftpb.Message, r io.Reader) (*imported, error) {
	if err := h.c.Engines.NewImage().RemoveLast(); err != nil {
		h.noteNoImage(err)
	}
	imp, err := h.c.Engines.Import()
	if err != nil {
		h.images.isGone.Store(true)
		return nil, err
	}
	within := &roomReader{r: r, check: h.bigWrites.checkSnapshot, late: imp.Engine.InMemory()}
	arriving := &arrivingEngine{Engine: imp.Engine, h: h, read: within}
	begin, into := time.Now(), &timedFlush{Engine: arriving}
	index, term, err := replica.ReadSnapshot(within, h.c.Group, into)
	err = cmp.Or(within.full, err)
	md := m.GetSnapshot().GetMetadata()
	if err == nil && (index != md.GetIndex() || term != md.GetTerm()) {
		err = fmt.Errorf("%w: it contains index %d and term %d, but its Raft message has index %d and term %d",
			replica.ErrSnapshotDamaged, index, term, md.GetIndex(), md.GetTerm())
	}
	if err != nil {
		defer h.endSnapshot(arriving.bigBytes)
		if aerr := imp.Abandon(); aerr != nil {
			h.c.Logger.Warn("failed to remove an incomplete snapshot; it will be removed at the next startup", "error", aerr)
		}
		return nil, err
	}
	h.c.Observer.SnapshotStored(into.took, time.Since(begin))
	h.c.Logger.Info("snapshot received", "peer", fmt.Sprintf("%x", m.GetFrom()), "index", index)
	return &imported{index: index, Import: imp, decided: make(chan struct{}), bigBytes: arriving.bigBytes}, nil
}

// spaceCheckingReader reads a snapshot and fails when the volume runs low on space. The WAL is on the same
// volume, and a member that cannot write its WAL has to stop.
type roomReader struct {
	r     io.Reader
	check func(bytes int64) error
	// buffered is set if the engine writes nothing to disk until it has the whole snapshot.
	late bool
	// readBytes counts all bytes read, and checkedBytes is its value at the last check.
	read, checked int64
	// spaceErr is the error of a failed check.
	full error
}

// spaceCheckIntervalBytes is the number of bytes read between free space checks.
const checkRoomBytes = 1 << 20

func (r *roomReader) Read(b []byte) (int, error) {
	if r.read-r.checked >= checkRoomBytes {
		need := r.read - r.checked
		if r.late {
			need = r.read
		}
		if r.full = r.check(need); r.full != nil {
			return 0, r.full
		}
		r.checked = r.read
	}
	n, err := r.r.Read(b)
	r.read += int64(n)
	return n, err
}

// resolveOfferedSnapshot records whether Raft accepted the offered snapshot, and if so adds it to
// acceptedSnapshots. The raft goroutine calls it with every append that contains a snapshot, and with nil at
// the end of each step. A snapshot that has not appeared in an append by then was ignored by Raft.
func (h *Host) decide(a *replica.Append) {
	if h.offered == nil {
		return
	}
	taken := a != nil && a.Snapshot.GetMetadata().GetIndex() == h.offered.index
	if taken {
		h.accepted.Store(h.offered.index, h.offered)
	}
	if taken || a == nil {
		h.offered.taken = taken
		close(h.offered.decided)
		h.offered = nil
	}
}

// persistInitialTerm writes the term to an empty WAL before a snapshot is installed, which is needed when a
// new member receives both at once. If the process crashed between the installation and the next WAL write,
// the next startup would find a state machine without a WAL, which looks like data loss. The commit index is
// written later, with the log reset.
func (h *Host) beginLog(a *replica.Append) error {
	hard := a.Write.HardState
	if hard == nil || h.log.HardState() != nil {
		return nil
	}
	term := wal.Write{Group: h.log.ID(), HardState: &raftpb.HardState{Term: hard.Term, Vote: hard.Vote}}
	if err := h.c.Log.Append([]wal.Write{term}); err != nil {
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
func (h *Host) installSnapshot(a *replica.Append) error {
	h.counters.installing.Store(true)
	defer h.counters.installing.Store(false)
	index := a.Snapshot.GetMetadata().GetIndex()
	v, ok := h.accepted.LoadAndDelete(index)
	if !ok {
		return fmt.Errorf("install snapshot %d: the snapshot was never received", index)
	}
	imp := v.(*imported)
	defer h.endSnapshot(imp.bigBytes)
	if applied, err := state.ReadApplied(imp.Engine, h.c.Group); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	} else if applied != index {
		return fmt.Errorf("install snapshot %d: the snapshot has applied index %d", index, applied)
	}
	h.adopting.Lock()
	defer h.adopting.Unlock()
	if err := imp.Adopt(); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	}
	old := h.machine.Load()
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
	h.machine.Store(machine)
	h.c.Events.Reset(machine.KV())
	h.c.Groups.hubs.reset(old, machine)
	h.applier.Installed(index)
	h.setPeers()
	h.groupsChanged()
	h.retention.RecordSnapshotInstalled(index)
	h.c.Logger.Info("snapshot installed", "index", index, "revision", machine.KV().Rev())
	// Requests that are still reading the old state fail with an error that clients retry.
	if err := old.Close(); err != nil {
		return fmt.Errorf("close the replaced state machine: %w", err)
	}
	if err := h.c.Engines.RemoveReplaced(); err != nil {
		h.c.Logger.Warn("failed to remove the replaced engine; it will be removed at the next startup", "error", err)
	}
	return nil
}

// retrySnapshots lets Raft retry the snapshots whose backoff has elapsed. It is called on every tick.
func (h *Host) retrySnapshots() {
	for _, id := range h.retention.DueRetries(h.c.Runtime.Now()) {
		h.replica.ReportSnapshot(id, false)
	}
}
