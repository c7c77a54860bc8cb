package driver

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// A step is the work that one of the five goroutines does each time it wakes up. The loops in goroutines.go
// call the steps. The simulator calls them directly, in an order that it chooses, and can interrupt them at
// every disk operation.

// applyJob is a unit of work for the apply goroutine: either committed entries or a snapshot to install.
type applyJob struct {
	entries *replica.Apply
	install *installation
}

// snapshotInstall is the WAL goroutine's request to the apply goroutine to install a received snapshot.
type installation struct {
	*replica.Append
	// done is closed once the snapshot is installed or err is set.
	done chan struct{}
	err  error
}

// stepRaft passes the contents of the inbox to Raft and dispatches the resulting work. ticked is set if a
// heartbeat interval has passed since the last tick.
func (h *Host) raftTurn(ticked bool) error {
	paused := h.notePause()
	if ticked {
		if !h.admission.waiting { // a member that is not admitted must not campaign
			h.replica.Tick()
		}
		h.noteHeartbeat()
		h.noteLeaseTime()
		h.expireLeases()
		h.findLeader()
		h.noteLeaderless()
		h.tickUpkeep()
		h.follow()
		h.spread()
		if h.isFirst() {
			h.c.Groups.hubs.noteCatalog()
		}
	}
	err := h.takeInbox(paused)
	if err == nil {
		err = h.takeReady()
	}
	if err = cmp.Or(err, h.replica.Err()); err != nil {
		return err
	}
	h.decide(nil)
	h.noteLeader()
	h.noteCurrent()
	return nil
}

// initialStep runs before all other steps. It first truncates the entries that are already durable in the
// engine, because the volume may have no space for another entry.
func (h *Host) firstTurn() error {
	durable, _ := h.machine.Load().Applied()
	if err := h.shortenLog(durable); err != nil {
		return err
	}
	if h.admission.waiting {
		return nil
	}
	return h.startElection()
}

// startElection shortens the wait for the first election. The only voter of a group campaigns immediately.
// With InitialElectionTickAdvance, other members fast-forward Raft's clock to just before the election
// timeout.
func (h *Host) startElection() error {
	signal(h.inbox.wake) // run the next step immediately
	conf := h.machine.Load().ConfState()
	if len(conf.Voters) == 1 && conf.Voters[0] == h.c.ID {
		return h.replica.Campaign()
	}
	if h.c.InitialElectionTickAdvance && len(conf.Voters) > 0 {
		for range h.c.ElectionTicks - 2 {
			h.replica.Tick()
		}
	}
	return nil
}

func (h *Host) noteHeartbeat() {
	s := h.replica.Status()
	by, late := h.heartbeats.late(h.c.Runtime.Now(), s.IsLeader() && len(s.Progress) > 1)
	if late {
		h.counters.lateHeartbeats.Add(1)
		h.c.Logger.Warn("leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
			"heartbeat-interval", h.c.TickInterval.String(), "exceeded-duration", by.String())
	}
}

// pauseElectionTimeouts is the number of election timeouts without a raft step that counts as a pause.
const pausedElections = 3

// detectPause reports whether the raft goroutine has not run for a long time, because the process was
// suspended or a WAL read stalled. The other members will have elected a new leader by then.
func (h *Host) notePause() bool {
	now := h.c.Runtime.Now()
	paused := !h.lastTurn.IsZero() && now.Sub(h.lastTurn) > pausedElections*time.Duration(h.c.ElectionTicks)*h.c.TickInterval
	h.lastTurn = now
	if paused {
		h.c.Logger.Warn("this member was paused or stalled; dropping earlier requests that no client is waiting for")
		h.replica.Paused()
	}
	return paused
}

// drainInbox passes the contents of the inbox to Raft. After a pause it drops proposals forwarded by other
// members, whose clients may have timed out long ago and written newer values since.
func (h *Host) takeInbox(paused bool) error {
	messages, calls, ended := h.inbox.take()
	for _, f := range calls {
		if err := f(h.replica); err != nil {
			return err
		}
	}
	for _, m := range messages {
		if h.admission.ignores(m) {
			continue
		}
		if !h.isFirst() {
			h.heard[m.GetFrom()] = h.ticks
		}
		if paused && m.GetType() == raftpb.MsgProp {
			continue
		}
		if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && h.hasFullBacklog() {
			continue
		}
		if err := h.replica.Step(m); err != nil {
			h.c.Logger.Debug("raft ignored a message", "from", fmt.Sprintf("%x", m.GetFrom()), "type", m.GetType().String(), "error", err)
		}
	}
	if h.admission.waiting {
		return nil
	}
	for _, peer := range ended {
		if err := h.replica.ProcessEnded(peer); err != nil {
			return err
		}
	}
	return nil
}

// processReady dispatches the work that Raft has ready. It returns after an inline append, so that ticks and
// messages are not delayed.
func (h *Host) takeReady() error {
	for {
		w, ok := h.replica.Ready()
		if !ok {
			return nil
		}
		h.dispatch(w)
		if w.Append == nil {
			continue
		}
		if h.replica.CanAppendInline(w.Append) {
			if done, err := h.appendInline(w.Append); done {
				signal(h.inbox.wake)
				return err
			}
		}
		h.appends.put(w.Append)
	}
}

// appendInline performs an append on the raft goroutine, unless it would have to wait for another group's
// append. Waiting on a stalled disk would stop this group's heartbeats.
func (h *Host) appendInline(a *replica.Append) (done bool, err error) {
	if !a.Empty() {
		if done, err = h.c.Log.TryAppend([]wal.Write{a.Write}); !done {
			return false, nil
		}
		if err != nil {
			return true, appendError(err)
		}
	}
	return true, h.appended(h.replica, []*replica.Append{a})
}

func appendError(err error) error { return fmt.Errorf("append to the WAL: %w", err) }

// dispatch dispatches all work except the append.
func (h *Host) dispatch(w replica.Work) {
	if w.Append != nil && w.Append.Snapshot != nil {
		h.decide(w.Append)
	}
	if w.Apply != nil {
		h.applies.put(applyJob{entries: w.Apply})
	}
	h.send(w.Messages)
}

// send passes messages to the transport. Each snapshot is sent by its own goroutine.
func (h *Host) send(messages []*raftpb.Message) {
	rest := messages[:0:0]
	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap {
			h.startSnapshot(m)
		} else {
			rest = append(rest, m)
		}
	}
	h.peers.Send(rest)
}

// stepWAL makes all queued appends durable with one write and one fsync.
func (h *Host) logTurn() error {
	appends := h.appends.take()
	begin := 0
	for i, a := range appends {
		if a.Snapshot == nil {
			continue
		}
		// Write the earlier appends first, because an apply that is queued before the installation may be
		// waiting for them. Install the snapshot before resetting the log, because a log that starts after
		// the applied index cannot be recovered.
		if err := h.write(appends[begin:i]); err != nil {
			return err
		}
		if err := h.beginLog(a); err != nil {
			return err
		}
		if err := h.install(a); err != nil {
			return err
		}
		begin = i
	}
	if err := h.write(appends[begin:]); err != nil {
		return err
	}
	if len(appends) > 0 {
		h.inbox.do(func(r *replica.Replica) error { return h.appended(r, appends) })
	}
	return nil
}

// completeAppends notifies Raft that appends are durable, and sends the messages that were waiting for them.
func (h *Host) appended(r *replica.Replica, appends []*replica.Append) error {
	for _, a := range appends {
		messages, err := r.AppendDone(a)
		if err != nil {
			return err
		}
		h.send(messages)
	}
	return nil
}

// writeAppends makes appends durable. Only the WAL goroutine calls it.
func (h *Host) write(appends []*replica.Append) error {
	writes := make([]wal.Write, 0, len(appends))
	for _, a := range appends {
		if !a.Empty() {
			writes = append(writes, a.Write)
		}
	}
	if len(writes) > 0 {
		if err := h.c.Log.Append(writes); err != nil {
			return appendError(err)
		}
	}
	for _, a := range appends {
		a.Durable()
	}
	return nil
}

// requestInstall has the apply goroutine install a received snapshot, and waits for the result.
func (h *Host) install(a *replica.Append) error {
	i := &installation{Append: a, done: make(chan struct{})}
	h.applies.put(applyJob{install: i})
	if err := h.wait(i.done); err != nil {
		return err
	}
	return i.err
}

// stepApply applies the queued entries, and then performs one step of a pending compaction or large range
// delete. more reports whether further steps remain.
func (h *Host) applyTurn() (more bool, err error) {
	for _, job := range h.applies.take() {
		if err := h.apply(job); err != nil {
			return false, err
		}
	}
	begin, m := time.Now(), h.machine.Load()
	before := m.Swept()
	if more, err = m.Step(h.c.CompactRows, h.reads.put); err != nil {
		return false, err
	}
	h.sweeps.step(begin, more, before, m.Swept())
	return more, nil
}

func (h *Host) apply(job applyJob) error {
	if i := job.install; i != nil {
		i.err = h.installSnapshot(i.Append)
		close(i.done)
		return i.err
	}
	if durable := job.entries.WaitFor(); durable != nil {
		if err := h.wait(durable); err != nil {
			return err
		}
	}
	begin := time.Now()
	done, err := h.applier.Apply(job.entries)
	took := time.Since(begin)
	if h.c.WarnApplyAfter > 0 && took > h.c.WarnApplyAfter {
		h.counters.slowApplies.Add(1)
		h.c.Logger.Warn("apply request took too long", "took", took, "expected-duration", h.c.WarnApplyAfter,
			"last-index", done.Index)
	}
	if err != nil {
		return err
	}
	h.c.Observer.Applied(took)
	h.inbox.do(func(r *replica.Replica) error {
		return r.ApplyDone(job.entries, done)
	})
	if len(done.Changes) > 0 || done.MembersUpdated {
		h.membersChanged(done.Changes)
	}
	h.groupsChanged()
	h.load.add(h.retention.RecordApplied(done.Index, job.entries.Entries, h.c.SnapshotEntries), h.c.Runtime.Now())
	if flushed := h.retention.WaitForFlush(); flushed != nil {
		return h.wait(flushed)
	}
	return nil
}

func (h *Host) membersChanged(changes []state.MemberChange) {
	h.setPeers()
	for _, c := range changes {
		h.c.Logger.Info("member change applied", "change", c.Kind.String(), "member", fmt.Sprintf("%x", c.Member.ID))
	}
}

// stepScan advances each queued scan by one batch, pausing after each to limit its CPU usage.
func (h *Host) readTurn() error {
	for _, r := range h.reads.take() {
		if h.ctx.Err() != nil {
			return replica.ErrStopped
		}
		began := h.c.Runtime.Now()
		done, err := r.Step(h.c.CompactRows)
		if errors.Is(err, engine.ErrClosed) {
			continue // a snapshot has replaced the state machine
		}
		if err != nil {
			return fmt.Errorf("scan rows for a compaction: %w", err)
		}
		if !done {
			h.reads.put(r)
		}
		if d := h.readPacer.After(h.c.Runtime.Now().Sub(began)); d > 0 {
			if err := h.pause(h.ctx, d); err != nil {
				return err
			}
		}
	}
	return nil
}

// stepFlush flushes the engine and truncates the Raft log if a flush is due. While entries are retained for
// snapshot transfers, every step also tries to truncate the log, but only after the WAL has reclaimed the
// space of the previous truncation.
func (h *Host) upkeepTurn() error {
	if h.flushIsDue() {
		return h.flush()
	}
	if h.retention.RetainsForTransfers() && !h.log.Compacting() {
		return h.shortenLog(h.retention.FlushedIndex())
	}
	return nil
}
