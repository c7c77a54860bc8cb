package driver

import (
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/raftgroup"
)

// isFlushDue reports whether the engine should be flushed. The memory engine writes all its data in every
// flush, so it is flushed only once the Raft log has grown by as many bytes as a flush writes. Each byte is
// then written to disk about twice. It is flushed earlier if the log is not allowed to grow that large, or if
// the member is idle.
func (d *Driver) isFlushDue() bool {
	s := d.logRetention.FlushState(d.cfg.FlushAfterEntries)
	if s.HasFlushWaiter || d.flushWouldFreeWALSegments() {
		// Flush even if the log has barely grown, because the apply goroutine is blocked until the next
		// flush, or old WAL segments cannot be reclaimed without one. Apply can be blocked with little log
		// growth if the last flush had to wait for a defragmentation: that flush also stored the entries
		// applied during the wait, but they are still counted as unflushed.
		return true
	}
	growth := d.stateMachine.Load().FlushCostBytes()
	if s.MaxUnflushedBytes > 0 {
		growth = min(growth, s.MaxUnflushedBytes/2)
	}
	grown := d.groupLog.EntryBytesAfter(s.FlushedIndex)
	if s.IsFlushDue && grown >= growth {
		return true
	}
	// An idle member flushes its engine early, so that a restart has fewer entries to replay. That helps most
	// if the flush also writes an index checkpoint, so the early flush waits until the next checkpoint is
	// allowed.
	return s.IsIdleFlushDue && grown >= growth/retention.IdleFlushDivisor &&
		!d.cfg.Runtime.Now().Before(d.checkpointSchedule.earliestNextCheckpointAt)
}

// blocksWALSegmentReclaim reports whether a few entries of this group keep old WAL segments from being reclaimed.
func (d *Driver) blocksWALSegmentReclaim() bool { return d.groupLog.PinsSegments() }

// flushWouldFreeWALSegments reports whether this group's entries keep old segments of the shared WAL from being
// reclaimed, and flushing the engine would allow truncating these entries.
func (d *Driver) flushWouldFreeWALSegments() bool {
	if !d.blocksWALSegmentReclaim() {
		return false
	}
	first, last := d.groupLog.FirstIndex(), d.logRetention.AppliedIndex()
	if last < first {
		return false
	}
	return d.walHeadroomBytes() < 0 || d.truncationIndexToFreeWALSegments(first, last) > 0
}

// tickLogRetention is called on every tick. It wakes the flush goroutine if this group is idle, or if it
// retains extra log entries, for example for a snapshot transfer. Writes normally trigger log truncation, but
// other groups may need the space in the shared WAL even if this group receives no more writes.
func (d *Driver) tickLogRetention() {
	if d.logRetention.Tick(d.cfg.Runtime.Now()) || d.blocksWALSegmentReclaim() || d.logRetention.RetainsEntriesForSnapshots() {
		signalNonBlocking(d.logRetention.FlushWakeCh)
	}
	d.retryFailedSnapshots()
}

// flushAndTruncateLog makes the state machine durable, and then truncates the Raft log. It never removes an
// entry that is not durable in the engine (invariant 4 in ARCHITECTURE.md).
func (d *Driver) flushAndTruncateLog() error {
	m := d.stateMachine.Load()
	if !d.spaceReservations.tryReserveForFlush(m.FlushCostBytes()) {
		// Skip the engine flush, because a received snapshot has reserved the disk space that it needs.
		// Record an empty flush to unblock the apply goroutine, which must apply its queued entries before it
		// can install that snapshot. The flush is retried when the snapshot's space is released.
		d.logRetention.RecordFlush(0, 0)
		return nil
	}
	defer d.spaceReservations.releaseForFlush()
	commitCheckpoint := d.maybeWriteIndexCheckpoint(m)
	coveredBytes := d.logRetention.FlushState(d.cfg.FlushAfterEntries).UnflushedBytes
	begin := time.Now()
	durable, err := m.Flush()
	synced := time.Since(begin)
	commitCheckpoint(err == nil)
	if d.stateMachine.Load() != m {
		return nil // a snapshot was installed concurrently and closed the old state machine
	}
	if err != nil {
		return fmt.Errorf("flush the engine: %w", err)
	}
	// Truncate the log before RecordFlush unblocks the apply goroutine. Otherwise the log could grow by
	// another MaxUnflushedBytes before the old entries are removed.
	if err := d.truncateLog(durable); err != nil {
		return err
	}
	d.logRetention.RecordFlush(durable, coveredBytes)
	d.cfg.Observer.ObserveFlush(synced, time.Since(begin))
	return nil
}

// truncateLog removes entries from the Raft log up to index durable, which the engine has flushed. It keeps
// the entries that followers may still need.
func (d *Driver) truncateLog(durable uint64) error {
	if index := d.truncationIndex(durable); index > 0 {
		if err := d.cfg.Log.Compact(d.groupLog.ID(), index); err != nil {
			return fmt.Errorf("truncate the Raft log: %w", err)
		}
	}
	return nil
}

// PrepareRestart speeds up the next startup; see raftgroup.PrepareRestart. Call it after Close, and before
// closing the WAL and the state machine. It does nothing if the member failed or never started. If it fails,
// the next startup is slower but no data is lost.
func (d *Driver) PrepareRestart() {
	if d.Err() != nil || d.transport == nil {
		return
	}
	if !d.stateMachine.Load().BackgroundWorkDone() {
		d.cfg.Logger.Info("the next startup may have to scan all rows, because a compaction or a large range delete is unfinished")
	}
	if err := d.prepareRestart(); err != nil {
		d.cfg.Logger.Warn("failed to prepare a fast restart; the next startup will take longer", "error", err)
	}
}

func (d *Driver) prepareRestart() error {
	flushed := d.logRetention.FlushedIndex()
	// Snapshot transfers do not survive a restart, so stop retaining log entries for them.
	d.logRetention.ClearSnapshotTransfers()
	return raftgroup.PrepareRestart(d.cfg.Log, d.cfg.Engines, d.stateMachine.Load(), flushed, d.shutdownTruncationIndex)
}

// shutdownTruncationIndex returns the last index that can be removed from the Raft log at shutdown. A
// single-member cluster removes all durable entries, because it has no followers that could need them.
func (d *Driver) shutdownTruncationIndex(durable uint64) uint64 {
	if c := d.stateMachine.Load().ConfState(); len(c.Voters)+len(c.Learners) == 1 {
		return durable
	}
	return d.truncationIndex(durable)
}

// truncationIndex returns the last index that can be removed from the Raft log, or 0 if all entries are
// needed.
func (d *Driver) truncationIndex(durable uint64) uint64 {
	first := d.groupLog.FirstIndex()
	// The engine may be ahead of the log, by entries that were applied before their fsync or by a snapshot.
	durable = min(durable, d.raftGroup.ReleasedIndex())
	if durable < first {
		return 0
	}
	keepFrom := first
	if d.blocksWALSegmentReclaim() {
		if d.walHeadroomBytes() < 0 {
			d.logRetention.MarkCatchUpEntriesTruncated()
			return durable
		}
		return d.truncationIndexToFreeWALSegments(first, durable)
	}
	if durable > d.cfg.SnapshotCatchUpEntries {
		keepFrom = max(first, durable-d.cfg.SnapshotCatchUpEntries)
	}
	// Halve the number of retained entries until their size is within the limit.
	maxBytes := d.maxCatchUpBytes()
	for keepFrom < durable && d.groupLog.EntryBytesAfter(keepFrom) > maxBytes {
		keepFrom += (durable-keepFrom)/2 + 1
	}
	if keepFrom = d.firstIndexNeededAfterSnapshots(first, min(keepFrom, durable)); keepFrom <= first {
		return 0
	}
	return keepFrom - 1
}

// idleCatchUpBytesPerEntry is above the mean size of an entry in a lightly loaded Kubernetes cluster.
const idleCatchUpBytesPerEntry = 3200

// maxCatchUpBytes limits the entries that are retained for slow followers. After a burst, it is no use to retain more
// than a snapshot would send, unless SnapshotCatchUpEntries asks for it.
func (d *Driver) maxCatchUpBytes() int64 {
	limit := d.logRetention.Limits.MaxCatchUpBytes
	minBytes := int64(min(d.cfg.SnapshotCatchUpEntries, uint64(limit))) * idleCatchUpBytesPerEntry
	if limit <= minBytes || !d.IsIdle() {
		return limit
	}
	return min(limit, max(d.stateMachine.Load().Size().UsedBytes, minBytes))
}

// IsIdle reports whether the group has recently applied little; see retention.IdleThresholdBytes.
func (d *Driver) IsIdle() bool { return d.logRetention.IsIdle() }

// truncationIndexToFreeWALSegments returns the last index that can be removed from the log of a group that keeps old
// WAL segments from being reclaimed, or 0 if there is none. Unlike normal truncation, it retains only the
// entries that connected members still lack.
func (d *Driver) truncationIndexToFreeWALSegments(first, durable uint64) uint64 {
	for id, match := range d.raftGroup.Status().MatchIndexByMember {
		covered := d.logRetention.SafeTruncationIndexForMember(id, match)
		if covered > 0 && covered+1 < first {
			continue // the follower is behind the start of the log, and needs a snapshot anyway
		}
		if id != d.cfg.ID && !d.transport.ConnectedSince(id).IsZero() {
			durable = min(durable, covered)
		}
	}
	if durable < first {
		return 0
	}
	return durable
}

// isApplyBacklogFull reports whether apply lags so far behind the WAL that the WAL would fill the volume. The
// member then drops further entries from the leader, which resends them later. Only committed entries count:
// they can always be applied, whereas uncommitted ones may depend on the leader's next message. The backlog
// is unlimited while the volume has free space.
func (d *Driver) isApplyBacklogFull() bool {
	applied, maxBytes, isLimited := d.logRetention.ApplyBacklogLimit()
	if !isLimited || d.groupLog.EntryBytesAfter(applied)-d.groupLog.EntryBytesAfter(d.raftGroup.Status().CommitIndex) <= maxBytes {
		return false
	}
	return d.cfg.WALHeadroomBytes == nil || d.cfg.WALHeadroomBytes() < 0
}

// maxRetainedLogEntries limits the entries that are retained for members that are catching up after a snapshot.
// Each entry costs about 50 bytes of memory.
const maxRetainedLogEntries = 2 << 20

// firstIndexNeededAfterSnapshots returns the first index that the log must retain. That is keepFrom, or a lower
// index if a follower that was recently sent a snapshot needs the entries after it and there is space for
// them. The result is never below first, the log's first index.
func (d *Driver) firstIndexNeededAfterSnapshots(first, keepFrom uint64) uint64 {
	d.logRetention.ExpireDisconnectedTransfers(func(id uint64) bool {
		return !d.transport.ConnectedSince(id).IsZero()
	}, d.cfg.Runtime.Now())
	last := d.logRetention.AppliedIndex()
	maxBytes := max(d.groupLog.EntryBytesAfter(first-1)+d.walHeadroomBytes(), d.logRetention.Limits.MaxCatchUpBytes)
	fits := func(index uint64) bool {
		return index+maxRetainedLogEntries >= last && d.groupLog.EntryBytesAfter(index) <= maxBytes
	}
	isCaughtUp := func(match uint64) bool { return d.isFollowerCaughtUp(match, last) }
	needed, dropped := d.logRetention.FirstNeededIndex(keepFrom, d.raftGroup.Status().MatchIndexByMember, isCaughtUp, fits)
	for _, id := range dropped {
		d.cfg.Logger.Warn("not enough space on the volume to retain the log entries that a member needs after its snapshot; the "+
			"member will need another snapshot",
			"peer", fmt.Sprintf("%x", id))
	}
	return max(first, needed)
}

// isFollowerCaughtUp reports whether a follower no longer needs extra log entries retained for it after a
// snapshot. That is the case once its match index is within half of SnapshotCatchUpEntries of last, the
// applied index, and it lacks at most a quarter of MaxCatchUpBytes.
func (d *Driver) isFollowerCaughtUp(match, last uint64) bool {
	return match+d.cfg.SnapshotCatchUpEntries/2 >= last &&
		d.groupLog.EntryBytesAfter(match) <= d.logRetention.Limits.MaxCatchUpBytes/4
}

// walHeadroomBytes returns by how many bytes the WAL may still grow, or a huge value if there is no limit.
func (d *Driver) walHeadroomBytes() int64 {
	if d.cfg.WALHeadroomBytes == nil {
		return 1 << 60
	}
	return d.cfg.WALHeadroomBytes()
}
