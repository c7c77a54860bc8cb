package driver

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// A step is the work that one of a Driver's five goroutines (raft, WAL, apply, flush and scan) does each time
// it wakes up. The loops in goroutines.go call the step functions in this file. The simulator calls them
// directly, in an order that it chooses, and can interrupt them at every disk operation.

// applyJob is a unit of work for the apply goroutine: either committed entries or a snapshot to install.
type applyJob struct {
	committedEntries *raftgroup.ApplyBatch
	snapshotInstall  *snapshotInstallRequest
}

// snapshotInstallRequest is the WAL goroutine's request to the apply goroutine to install a received snapshot.
type snapshotInstallRequest struct {
	*raftgroup.AppendBatch
	// doneCh is closed once the snapshot is installed or err is set.
	doneCh chan struct{}
	err    error
}

// stepRaft is one iteration of the raft goroutine. It passes the queued messages and callbacks to Raft, and
// dispatches the resulting work. ticked is true if a heartbeat interval has passed since the last tick.
func (d *Driver) stepRaft(ticked bool) error {
	paused := d.detectProcessPause()
	if ticked {
		// A member with an empty data directory must not campaign until Admit is called, so its Raft clock does
		// not advance.
		if !d.admissionGate.awaitingAdmission {
			d.raftGroup.Tick()
		}
		d.checkHeartbeatDelay()
		d.updateLeaseClock()
		d.expireLeases()
		d.checkpointLeases()
		d.discoverLeader()
		d.checkLeaderless()
		d.tickServingState()
		d.checkFollowerLag()
		d.tickLogRetention()
		d.syncWithFirstGroup()
		d.balanceLeaders()
		if d.isFirstGroup() {
			d.cfg.Groups.watchHubs.handleCatalogChange()
		}
	}
	err := d.drainInbox(paused)
	if err == nil {
		err = d.processReady()
	}
	if err = cmp.Or(err, d.raftGroup.Err()); err != nil {
		return err
	}
	d.recordRaftSnapshotDecision(nil)
	d.handleLeaderChange()
	d.checkCaughtUp()
	d.publishServingState()
	return nil
}

// runFirstRaftStep runs once at startup, before the first stepRaft. It first truncates the Raft log entries
// that are already durable in the engine, because the volume may be too full to append another entry.
func (d *Driver) runFirstRaftStep() error {
	durable, _ := d.stateMachine.Load().AppliedIndexAndTerm()
	if err := d.truncateLog(durable); err != nil {
		return err
	}
	if d.admissionGate.awaitingAdmission {
		return nil
	}
	return d.expediteFirstElection()
}

// expediteFirstElection shortens the wait for the first election. The only voter of a group campaigns immediately.
// With InitialElectionTickAdvance, other members fast-forward Raft's clock to just before the election
// timeout.
func (d *Driver) expediteFirstElection() error {
	signalNonBlocking(d.inbox.wakeCh) // wake the raft goroutine without waiting for a tick
	conf := d.stateMachine.Load().ConfState()
	if len(conf.Voters) == 1 && conf.Voters[0] == d.cfg.ID {
		return d.raftGroup.Campaign()
	}
	if d.cfg.InitialElectionTickAdvance && len(conf.Voters) > 0 {
		for range d.cfg.ElectionTicks - 2 {
			d.raftGroup.Tick()
		}
	}
	return nil
}

func (d *Driver) checkHeartbeatDelay() {
	s := d.raftGroup.Status()
	delay, late := d.heartbeatMonitor.checkTickDelay(d.cfg.Runtime.Now(), s.IsLeader() && len(s.MatchIndexByMember) > 1)
	if late {
		d.counters.lateHeartbeatCount.Add(1)
		d.cfg.Logger.Warn("leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
			"heartbeat-interval", d.cfg.TickInterval.String(), "exceeded-duration", delay.String())
	}
}

// processPauseThresholdElectionTimeouts is the longest gap between two iterations of the Raft loop, in
// election timeouts, that is still considered normal. A longer gap means that the process was suspended or
// stalled.
const processPauseThresholdElectionTimeouts = 3

// detectProcessPause reports whether the raft goroutine has not run for a long time, because the process was
// suspended or a WAL read stalled. The other members will have elected a new leader by then.
func (d *Driver) detectProcessPause() bool {
	now := d.cfg.Runtime.Now()
	paused := !d.lastRaftStepAt.IsZero() &&
		now.Sub(d.lastRaftStepAt) > processPauseThresholdElectionTimeouts*time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval
	d.lastRaftStepAt = now
	if paused {
		d.cfg.Logger.Warn("this member was paused or stalled; dropping queued proposals whose clients may have timed out")
		d.raftGroup.HandleProcessPause()
	}
	return paused
}

// drainInbox passes the queued callbacks, messages and peer exits to Raft. paused is true if the process has
// just resumed from a long stall. Proposals forwarded by other members are then dropped, because their
// clients may have timed out long ago and written newer values since.
func (d *Driver) drainInbox(paused bool) error {
	messages, calls, exited := d.inbox.takeAll()
	for _, f := range calls {
		if err := f(d.raftGroup); err != nil {
			return err
		}
	}
	for _, m := range messages {
		if d.admissionGate.shouldDropMessage(m) {
			continue
		}
		if !d.isFirstGroup() {
			d.lastMessageTickByMember[m.GetFrom()] = d.tickCount
		}
		if paused && m.GetType() == raftpb.MsgProp {
			continue
		}
		if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && d.isApplyBacklogFull() {
			continue
		}
		if err := d.raftGroup.Step(m); err != nil {
			d.cfg.Logger.Debug("raft ignored a message", "from", fmt.Sprintf("%x", m.GetFrom()), "type", m.GetType().String(), "error", err)
		}
	}
	if d.admissionGate.awaitingAdmission {
		return nil
	}
	for _, peer := range exited {
		if err := d.raftGroup.HandlePeerExit(peer); err != nil {
			return err
		}
	}
	return nil
}

// processReady dispatches the work that Raft has ready, until none is left. It returns early if it has
// written to the WAL itself, so that a series of such writes cannot delay ticks and messages.
func (d *Driver) processReady() error {
	for {
		w, ok := d.raftGroup.Ready()
		if !ok {
			return nil
		}
		d.dispatchMessagesAndEntries(w)
		if w.Append == nil {
			continue
		}
		if d.raftGroup.CanAppendInline(w.Append) {
			if done, err := d.appendToWALSynchronously(w.Append); done {
				signalNonBlocking(d.inbox.wakeCh)
				return err
			}
		}
		d.appendQueue.push(w.Append)
	}
}

// appendToWALSynchronously writes to the WAL directly on the raft goroutine. It returns false without writing if another
// group's append is in progress, because waiting for a stalled disk would stop this group's heartbeats.
func (d *Driver) appendToWALSynchronously(a *raftgroup.AppendBatch) (done bool, err error) {
	if !a.IsEmpty() {
		if done, err = d.cfg.Log.TryAppend([]wal.Write{a.WALWrite}); !done {
			return false, nil
		}
		if err != nil {
			return true, wrapAppendError(err)
		}
	}
	return true, d.completeAppends(d.raftGroup, []*raftgroup.AppendBatch{a})
}

func wrapAppendError(err error) error { return fmt.Errorf("append to the WAL: %w", err) }

// dispatchMessagesAndEntries queues the committed entries of w for the apply goroutine, and sends its messages. The caller
// handles the WAL append.
func (d *Driver) dispatchMessagesAndEntries(w raftgroup.ReadyBatch) {
	if w.Append != nil && w.Append.Snapshot != nil {
		d.recordRaftSnapshotDecision(w.Append)
	}
	if w.Apply != nil {
		d.applyQueue.push(applyJob{committedEntries: w.Apply})
	}
	d.sendMessages(w.Messages)
}

// sendMessages passes messages to the transport. Each snapshot is sent by its own goroutine.
func (d *Driver) sendMessages(messages []*raftpb.Message) {
	rest := messages[:0:0]
	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap {
			d.startSendingSnapshot(m)
		} else {
			rest = append(rest, m)
		}
	}
	d.transport.Send(rest)
}

// stepWAL makes all queued appends durable with one write and one fsync.
func (d *Driver) stepWAL() error {
	appends := d.appendQueue.takeAll()
	begin := 0
	for i, a := range appends {
		if a.Snapshot == nil {
			continue
		}
		// This append carries a snapshot. Write the earlier appends first, because entries that are queued
		// for apply ahead of the snapshot may be waiting for them. Then install the snapshot before its
		// append resets the log, because a crash in the opposite order would leave a log that starts after
		// the applied index.
		if err := d.writeAppends(appends[begin:i]); err != nil {
			return err
		}
		if err := d.persistInitialTerm(a); err != nil {
			return err
		}
		if err := d.requestSnapshotInstall(a); err != nil {
			return err
		}
		begin = i
	}
	if err := d.writeAppends(appends[begin:]); err != nil {
		return err
	}
	if len(appends) > 0 {
		d.inbox.scheduleCallback(func(r *raftgroup.Group) error { return d.completeAppends(r, appends) })
	}
	return nil
}

// completeAppends notifies Raft that appends are durable, and sends the messages that were waiting for them.
func (d *Driver) completeAppends(r *raftgroup.Group, appends []*raftgroup.AppendBatch) error {
	for _, a := range appends {
		messages, err := r.AppendDone(a)
		if err != nil {
			return err
		}
		d.sendMessages(messages)
	}
	return nil
}

// writeAppends makes appends durable. Only the WAL goroutine calls it.
func (d *Driver) writeAppends(appends []*raftgroup.AppendBatch) error {
	writes := make([]wal.Write, 0, len(appends))
	for _, a := range appends {
		if !a.IsEmpty() {
			writes = append(writes, a.WALWrite)
		}
	}
	if len(writes) > 0 {
		if err := d.cfg.Log.Append(writes); err != nil {
			return wrapAppendError(err)
		}
	}
	for _, a := range appends {
		a.MarkDurable()
	}
	return nil
}

// requestSnapshotInstall has the apply goroutine install a received snapshot, and waits for the result.
func (d *Driver) requestSnapshotInstall(a *raftgroup.AppendBatch) error {
	i := &snapshotInstallRequest{AppendBatch: a, doneCh: make(chan struct{})}
	d.applyQueue.push(applyJob{snapshotInstall: i})
	if err := d.waitUnlessStopped(i.doneCh); err != nil {
		return err
	}
	return i.err
}

// stepApply applies the queued entries, and then performs one step of a pending compaction or large range
// delete. more reports whether further steps remain.
func (d *Driver) stepApply() (more bool, err error) {
	for _, job := range d.applyQueue.takeAll() {
		if err := d.runApplyJob(job); err != nil {
			return false, err
		}
	}
	begin := time.Now()
	m := d.stateMachine.Load()
	before := m.CompactionStats()
	if more, err = m.BackgroundStep(d.cfg.CompactionBatchRows, d.compactionScanQueue.push); err != nil {
		return false, err
	}
	d.compactionTimer.recordStep(begin, more, before, m.CompactionStats())
	return more, nil
}

func (d *Driver) runApplyJob(job applyJob) error {
	if i := job.snapshotInstall; i != nil {
		i.err = d.installSnapshot(i.AppendBatch)
		close(i.doneCh)
		return i.err
	}
	if durable := job.committedEntries.ReadyToApplyCh(); durable != nil {
		if err := d.waitUnlessStopped(durable); err != nil {
			return err
		}
	}
	begin := time.Now()
	done, err := d.applier.Apply(job.committedEntries)
	took := time.Since(begin)
	if d.cfg.SlowApplyThreshold > 0 && took > d.cfg.SlowApplyThreshold {
		d.counters.slowApplyCount.Add(1)
		d.cfg.Logger.Warn("apply request took too long", "took", took, "expected-duration", d.cfg.SlowApplyThreshold,
			"last-index", done.AppliedIndex)
	}
	if err != nil {
		return err
	}
	d.cfg.Observer.ObserveApply(took)
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		return r.ApplyDone(job.committedEntries, done)
	})
	if len(done.MemberChanges) > 0 || done.MemberAttributesChanged {
		d.handleMemberChanges(done.MemberChanges)
	}
	d.notifyNewGroups()
	d.writeLoad.addWrittenBytes(d.logRetention.RecordApplied(done.AppliedIndex, job.committedEntries.Entries, d.cfg.FlushAfterEntries),
		d.cfg.Runtime.Now())
	if flushed := d.logRetention.FlushWaitChannel(); flushed != nil {
		return d.waitUnlessStopped(flushed)
	}
	return nil
}

func (d *Driver) handleMemberChanges(changes []state.MemberChange) {
	d.updateTransportPeers()
	for _, c := range changes {
		d.cfg.Logger.Info("member change applied", "change", c.Kind.String(), "member", fmt.Sprintf("%x", c.Member.ID))
	}
}

// stepCompactionScan advances each queued background scan, which finds the rows that a compaction has to
// remove, by one batch. It yields to requests after each batch.
func (d *Driver) stepCompactionScan() error {
	for _, r := range d.compactionScanQueue.takeAll() {
		if d.ctx.Err() != nil {
			return raftgroup.ErrStopped
		}
		done, err := r.Step(d.cfg.CompactionBatchRows)
		if errors.Is(err, engine.ErrClosed) {
			continue // the scan is obsolete, because a snapshot has replaced the state machine
		}
		if err != nil {
			return fmt.Errorf("scan rows for a compaction: %w", err)
		}
		if !done {
			d.compactionScanQueue.push(r)
		}
		if d.compactionScanPacer.Pause(d.ctx) != nil {
			return raftgroup.ErrStopped
		}
	}
	return nil
}

// stepFlush flushes the engine and truncates the Raft log if a flush is due. Otherwise, if the log retains
// extra entries for followers that were sent a snapshot, it truncates those that are no longer needed. It
// does so only once the WAL has reclaimed the space of the previous truncation.
func (d *Driver) stepFlush() error {
	if d.isFlushDue() {
		return d.flushAndTruncateLog()
	}
	if d.logRetention.RetainsEntriesForSnapshots() && !d.groupLog.HasPendingCompaction() {
		return d.truncateLog(d.logRetention.FlushedIndex())
	}
	return nil
}
