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

// snapshotTimeout bounds how long sending a snapshot may take. If the peer is gone, the
// transport gives up long before.
const snapshotTimeout = 6 * time.Hour

// startSnapshot begins to send the state to a follower that is too far behind for the log.
// Each follower is sent one snapshot at a time, with a pause after a failed one.
func (h *Host) startSnapshot(m *raftpb.Message) {
	to := m.GetTo()
	if !h.retention.MaySendSnapshot(to, h.replica.Status().Progress[to], h.c.Runtime.Now()) {
		return
	}
	h.retention.BeginTransfer(to) // before the snapshot is taken
	// Raft first sends the entries after this index, until it learns that the member has a
	// newer state.
	h.retention.RetainAfter(to, m.GetSnapshot().GetMetadata().GetIndex())
	h.workers.Add(1)
	h.c.Runtime.Go(func() {
		defer h.workers.Done()
		begin := h.c.Runtime.Now()
		err := h.sendSnapshot(m)
		end := h.c.Runtime.Now()
		pause := h.retention.EndTransfer(to, err, end, end.Sub(begin))
		if err != nil {
			h.c.Logger.Warn("could not send a snapshot; this is tried again", "peer", fmt.Sprintf("%x", to), "after", pause.String(), "error", err)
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
		return fmt.Errorf("take a snapshot of the state: %w", err)
	}
	defer func() { _ = snap.Close() }() // it was only read from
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

// whileLeading ends a snapshot when this member no longer leads in a term. The receiver would throw
// it away in the end, and could not receive the new leader's snapshot meanwhile.
type whileLeading struct {
	io.Writer
	h    *Host
	term uint64
}

func (w whileLeading) Write(b []byte) (int, error) {
	if s := w.h.Status(); !s.IsLeader() || s.Term != w.term {
		return 0, fmt.Errorf("this member no longer leads in term %d", w.term)
	}
	return w.Writer.Write(b)
}

// imported is a received snapshot. It is complete and durable, in an engine beside the
// one in use.
type imported struct {
	index uint64
	*replica.Import
	// decided is closed once raft has decided whether to install the snapshot.
	decided chan struct{}
	taken   bool // raft's decision
	// bigBytes is for endSnapshot, once it is installed or removed.
	bigBytes int64
}

// ReceiveSnapshot verifies a peer's snapshot and stores it durably, beside the engine in
// use. Then raft decides whether to install it. One snapshot is received at a time.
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
			return nil // the end of this turn refuses the snapshot
		}
		return r.Step(m)
	})
	_ = h.wait(imp.decided) // it fails only if the host stops
	select {
	case <-imp.decided: // maybe just before the host stopped
		if imp.taken {
			return nil
		}
	default:
	}
	defer h.endSnapshot(imp.bigBytes)
	if err := imp.Abandon(); err != nil { // raft did not take it
		return fmt.Errorf("remove an unused snapshot: %w", err)
	}
	return nil
}

// importSnapshot stores a snapshot in a new engine. It first removes the image of the present index,
// since the snapshot may need its room, and replaces the state that it belongs to.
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
		err = fmt.Errorf("%w: it holds index %d of term %d, but index %d of term %d was announced",
			replica.ErrSnapshotDamaged, index, term, md.GetIndex(), md.GetTerm())
	}
	if err != nil {
		defer h.endSnapshot(arriving.bigBytes)
		if aerr := imp.Abandon(); aerr != nil {
			h.c.Logger.Warn("could not remove an incomplete snapshot; the next start removes it", "error", aerr)
		}
		return nil, err
	}
	h.c.Observer.SnapshotStored(into.took, time.Since(begin))
	h.c.Logger.Info("snapshot received", "peer", fmt.Sprintf("%x", m.GetFrom()), "index", index)
	return &imported{index: index, Import: imp, decided: make(chan struct{}), bigBytes: arriving.bigBytes}, nil
}

// roomReader reads a snapshot as long as the volume has room for it. The log is on the
// same volume, and a member that cannot write its log has to stop.
type roomReader struct {
	r     io.Reader
	check func(bytes int64) error
	// late: the engine writes nothing to disk before it has the whole snapshot.
	late bool
	// read counts all bytes so far. checked is the value of read at the last check.
	read, checked int64
	// full is the error of a failed check.
	full error
}

// checkRoomBytes is how much is read between two checks.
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

// decide notes whether raft takes the offered snapshot. The raft goroutine calls it with
// each append that has a snapshot, and with nil at the end of a turn. If the offered
// snapshot was in no append by then, raft has ignored it. Snapshots that raft takes go
// to accepted.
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

// beginLog writes the term before a snapshot is installed, if a new member hears of both at once. If
// the process ended between the installation and the next write, the next start would find a state
// without any log, which looks like a lost log. The commit index comes with the reset of the log.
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

// installSnapshot replaces the state with a received snapshot. It runs on the apply
// goroutine, after all entries that were committed before it.
//
// The new engine is in use on disk before its index is built. Until the end of that, there are two
// indexes in memory. If that is too much for the process and it is killed, the next start finds the
// snapshot and builds one index only. Otherwise the leader would send the snapshot again and again.
// If the new state cannot be opened, the next start goes on with the old one.
func (h *Host) installSnapshot(a *replica.Append) error {
	h.counters.installing.Store(true)
	defer h.counters.installing.Store(false)
	index := a.Snapshot.GetMetadata().GetIndex()
	v, ok := h.accepted.LoadAndDelete(index)
	if !ok {
		return fmt.Errorf("install snapshot %d: it was not received", index)
	}
	imp := v.(*imported)
	defer h.endSnapshot(imp.bigBytes)
	if applied, err := state.ReadApplied(imp.Engine, h.c.Group); err != nil {
		return fmt.Errorf("install snapshot %d: %w", index, err)
	} else if applied != index {
		return fmt.Errorf("install snapshot %d: its state is at index %d", index, applied)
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
		old.Tokens().Clear() // a user may have a new password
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
	// Requests that still read the old state fail with an error that clients retry.
	if err := old.Close(); err != nil {
		return fmt.Errorf("close the replaced state: %w", err)
	}
	if err := h.c.Engines.RemoveReplaced(); err != nil {
		h.c.Logger.Warn("could not remove the replaced state; the next start removes it", "error", err)
	}
	return nil
}

// retrySnapshots is called at each tick.
func (h *Host) retrySnapshots() {
	for _, id := range h.retention.DueRetries(h.c.Runtime.Now()) {
		h.replica.ReportSnapshot(id, false)
	}
}
