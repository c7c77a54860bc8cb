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
	install *snapshotInstall
}

// snapshotInstall is the WAL goroutine's request to the apply goroutine to install a received snapshot.
type snapshotInstall struct {
	*replica.Append
	// doneCh is closed once the snapshot is installed or err is set.
	done chan struct{}
	err  error
}

// stepRaft passes the contents of the inbox to Raft and dispatches the resulting work. ticked is set if a
// heartbeat interval has passed since the last tick.
func (d *Driver) stepRaft(ticked bool) error {
	paused := d.detectPause()
	if ticked {
		if !d.admission.pending { // a member that is not admitted must not campaign
			d.replica.Tick()
		}
		d.checkHeartbeatDelay()
		d.updateLeaseClock()
		d.expireLeases()
		d.discoverLeader()
		d.checkLeaderless()
		d.tickRetention()
		d.syncWithFirstGroup()
		d.balanceLeaders()
		if d.isFirst() {
			d.cfg.Groups.hubs.checkCatalog()
		}
	}
	err := d.drainInbox(paused)
	if err == nil {
		err = d.processReady()
	}
	if err = cmp.Or(err, d.replica.Err()); err != nil {
		return err
	}
	d.resolveOfferedSnapshot(nil)
	d.updateLeader()
	d.checkCaughtUp()
	return nil
}

// initialStep runs before all other steps. It first truncates the entries that are already durable in the
// engine, because the volume may have no space for another entry.
func (d *Driver) initialStep() error {
	durable, _ := d.machine.Load().Applied()
	if err := d.truncateLog(durable); err != nil {
		return err
	}
	if d.admission.pending {
		return nil
	}
	return d.startElection()
}

// startElection shortens the wait for the first election. The only voter of a group campaigns immediately.
// With InitialElectionTickAdvance, other members fast-forward Raft's clock to just before the election
// timeout.
func (d *Driver) startElection() error {
	signal(d.inbox.wake) // run the next step immediately
	conf := d.machine.Load().ConfState()
	if len(conf.Voters) == 1 && conf.Voters[0] == d.cfg.ID {
		return d.replica.Campaign()
	}
	if d.cfg.InitialElectionTickAdvance && len(conf.Voters) > 0 {
		for range d.cfg.ElectionTicks - 2 {
			d.replica.Tick()
		}
	}
	return nil
}

func (d *Driver) checkHeartbeatDelay() {
	s := d.replica.Status()
	delay, late := d.heartbeats.check(d.cfg.Runtime.Now(), s.IsLeader() && len(s.Progress) > 1)
	if late {
		d.counters.lateHeartbeats.Add(1)
		d.cfg.Logger.Warn("leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
			"heartbeat-interval", d.cfg.TickInterval.String(), "exceeded-duration", delay.String())
	}
}

// pauseElectionTimeouts is the number of election timeouts without a raft step that counts as a pause.
const pauseElectionTimeouts = 3

// detectPause reports whether the raft goroutine has not run for a long time, because the process was
// suspended or a WAL read stalled. The other members will have elected a new leader by then.
func (d *Driver) detectPause() bool {
	now := d.cfg.Runtime.Now()
	paused := !d.lastStep.IsZero() && now.Sub(d.lastStep) > pauseElectionTimeouts*time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval
	d.lastStep = now
	if paused {
		d.cfg.Logger.Warn("this member was paused or stalled; dropping queued proposals whose clients may have timed out")
		d.replica.Paused()
	}
	return paused
}

// drainInbox passes the contents of the inbox to Raft. After a pause it drops proposals forwarded by other
// members, whose clients may have timed out long ago and written newer values since.
func (d *Driver) drainInbox(paused bool) error {
	messages, calls, exited := d.inbox.take()
	for _, f := range calls {
		if err := f(d.replica); err != nil {
			return err
		}
	}
	for _, m := range messages {
		if d.admission.ignores(m) {
			continue
		}
		if !d.isFirst() {
			d.lastHeardTick[m.GetFrom()] = d.ticks
		}
		if paused && m.GetType() == raftpb.MsgProp {
			continue
		}
		if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && d.applyBacklogFull() {
			continue
		}
		if err := d.replica.Step(m); err != nil {
			d.cfg.Logger.Debug("raft ignored a message", "from", fmt.Sprintf("%x", m.GetFrom()), "type", m.GetType().String(), "error", err)
		}
	}
	if d.admission.pending {
		return nil
	}
	for _, peer := range exited {
		if err := d.replica.ProcessExited(peer); err != nil {
			return err
		}
	}
	return nil
}

// processReady dispatches the work that Raft has ready. It returns after an inline append, so that ticks and
// messages are not delayed.
func (d *Driver) processReady() error {
	for {
		w, ok := d.replica.Ready()
		if !ok {
			return nil
		}
		d.dispatch(w)
		if w.Append == nil {
			continue
		}
		if d.replica.CanAppendInline(w.Append) {
			if done, err := d.appendInline(w.Append); done {
				signal(d.inbox.wake)
				return err
			}
		}
		d.appends.put(w.Append)
	}
}

// appendInline performs an append on the raft goroutine, unless it would have to wait for another group's
// append. Waiting on a stalled disk would stop this group's heartbeats.
func (d *Driver) appendInline(a *replica.Append) (done bool, err error) {
	if !a.Empty() {
		if done, err = d.cfg.Log.TryAppend([]wal.Write{a.Write}); !done {
			return false, nil
		}
		if err != nil {
			return true, appendError(err)
		}
	}
	return true, d.completeAppends(d.replica, []*replica.Append{a})
}

func appendError(err error) error { return fmt.Errorf("append to the WAL: %w", err) }

// dispatch dispatches all work except the append.
func (d *Driver) dispatch(w replica.Work) {
	if w.Append != nil && w.Append.Snapshot != nil {
		d.resolveOfferedSnapshot(w.Append)
	}
	if w.Apply != nil {
		d.applies.put(applyJob{entries: w.Apply})
	}
	d.send(w.Messages)
}

// send passes messages to the transport. Each snapshot is sent by its own goroutine.
func (d *Driver) send(messages []*raftpb.Message) {
	rest := messages[:0:0]
	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap {
			d.startSnapshot(m)
		} else {
			rest = append(rest, m)
		}
	}
	d.peers.Send(rest)
}

// stepWAL makes all queued appends durable with one write and one fsync.
func (d *Driver) stepWAL() error {
	appends := d.appends.take()
	begin := 0
	for i, a := range appends {
		if a.Snapshot == nil {
			continue
		}
		// Write the earlier appends first, because an apply that is queued before the installation may be
		// waiting for them. Install the snapshot before resetting the log, because a log that starts after
		// the applied index cannot be recovered.
		if err := d.writeAppends(appends[begin:i]); err != nil {
			return err
		}
		if err := d.persistInitialTerm(a); err != nil {
			return err
		}
		if err := d.requestInstall(a); err != nil {
			return err
		}
		begin = i
	}
	if err := d.writeAppends(appends[begin:]); err != nil {
		return err
	}
	if len(appends) > 0 {
		d.inbox.schedule(func(r *replica.Replica) error { return d.completeAppends(r, appends) })
	}
	return nil
}

// completeAppends notifies Raft that appends are durable, and sends the messages that were waiting for them.
func (d *Driver) completeAppends(r *replica.Replica, appends []*replica.Append) error {
	for _, a := range appends {
		messages, err := r.AppendDone(a)
		if err != nil {
			return err
		}
		d.send(messages)
	}
	return nil
}

// writeAppends makes appends durable. Only the WAL goroutine calls it.
func (d *Driver) writeAppends(appends []*replica.Append) error {
	writes := make([]wal.Write, 0, len(appends))
	for _, a := range appends {
		if !a.Empty() {
			writes = append(writes, a.Write)
		}
	}
	if len(writes) > 0 {
		if err := d.cfg.Log.Append(writes); err != nil {
			return appendError(err)
		}
	}
	for _, a := range appends {
		a.MarkDurable()
	}
	return nil
}

// requestInstall has the apply goroutine install a received snapshot, and waits for the result.
func (d *Driver) requestInstall(a *replica.Append) error {
	i := &snapshotInstall{Append: a, done: make(chan struct{})}
	d.applies.put(applyJob{install: i})
	if err := d.wait(i.done); err != nil {
		return err
	}
	return i.err
}

// stepApply applies the queued entries, and then performs one step of a pending compaction or large range
// delete. more reports whether further steps remain.
func (d *Driver) stepApply() (more bool, err error) {
	for _, job := range d.applies.take() {
		if err := d.apply(job); err != nil {
			return false, err
		}
	}
	begin, m := time.Now(), d.machine.Load()
	before := m.SweepStats()
	if more, err = m.Step(d.cfg.CompactionBatchRows, d.scans.put); err != nil {
		return false, err
	}
	d.compactions.step(begin, more, before, m.SweepStats())
	return more, nil
}

func (d *Driver) apply(job applyJob) error {
	if i := job.install; i != nil {
		i.err = d.installSnapshot(i.Append)
		close(i.done)
		return i.err
	}
	if durable := job.entries.WaitFor(); durable != nil {
		if err := d.wait(durable); err != nil {
			return err
		}
	}
	begin := time.Now()
	done, err := d.applier.Apply(job.entries)
	took := time.Since(begin)
	if d.cfg.SlowApplyThreshold > 0 && took > d.cfg.SlowApplyThreshold {
		d.counters.slowApplies.Add(1)
		d.cfg.Logger.Warn("apply request took too long", "took", took, "expected-duration", d.cfg.SlowApplyThreshold,
			"last-index", done.Index)
	}
	if err != nil {
		return err
	}
	d.cfg.Observer.Applied(took)
	d.inbox.schedule(func(r *replica.Replica) error {
		return r.ApplyDone(job.entries, done)
	})
	if len(done.Changes) > 0 || done.MembersUpdated {
		d.membersChanged(done.Changes)
	}
	d.notifyNewGroups()
	d.writeLoad.add(d.retention.RecordApplied(done.Index, job.entries.Entries, d.cfg.SnapshotEntries), d.cfg.Runtime.Now())
	if flushed := d.retention.WaitForFlush(); flushed != nil {
		return d.wait(flushed)
	}
	return nil
}

func (d *Driver) membersChanged(changes []state.MemberChange) {
	d.setPeers()
	for _, c := range changes {
		d.cfg.Logger.Info("member change applied", "change", c.Kind.String(), "member", fmt.Sprintf("%x", c.Member.ID))
	}
}

// stepScan advances each queued scan by one batch, pausing after each to limit its CPU usage.
func (d *Driver) stepScan() error {
	for _, r := range d.scans.take() {
		if d.ctx.Err() != nil {
			return replica.ErrStopped
		}
		start := d.cfg.Runtime.Now()
		done, err := r.Step(d.cfg.CompactionBatchRows)
		if errors.Is(err, engine.ErrClosed) {
			continue // a snapshot has replaced the state machine
		}
		if err != nil {
			return fmt.Errorf("scan rows for a compaction: %w", err)
		}
		if !done {
			d.scans.put(r)
		}
		if delay := d.scanPacer.After(d.cfg.Runtime.Now().Sub(start)); delay > 0 {
			if err := d.sleep(d.ctx, delay); err != nil {
				return err
			}
		}
	}
	return nil
}

// stepFlush flushes the engine and truncates the Raft log if a flush is due. While entries are retained for
// snapshot transfers, every step also tries to truncate the log, but only after the WAL has reclaimed the
// space of the previous truncation.
func (d *Driver) stepFlush() error {
	if d.isFlushDue() {
		return d.flush()
	}
	if d.retention.RetainsForTransfers() && !d.log.Compacting() {
		return d.truncateLog(d.retention.FlushedIndex())
	}
	return nil
}
