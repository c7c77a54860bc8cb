package driver

import (
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/replica"
)

// isFlushDue reports whether the engine should be flushed. The memory engine writes a full snapshot in every
// flush, so it is flushed only once the log has grown by the size of the last one; each byte is then written
// about twice. It is flushed earlier if the log may not grow that large, or if the member is idle.
func (h *Host) flushIsDue() bool {
	s := h.retention.FlushState(h.c.SnapshotEntries)
	if s.HasWaiter || h.mayReleaseLog() {
		// Flush even if the log has barely grown. If the last flush waited for a defragmentation, the entries
		// applied in the meantime are durable but still counted as unflushed.
		return true
	}
	growth := h.machine.Load().FlushCostBytes()
	if s.MaxUnflushedBytes > 0 {
		growth = min(growth, s.MaxUnflushedBytes/2)
	}
	grown := h.log.BytesSince(s.FlushedIndex)
	return s.Due && grown >= growth ||
		s.DueWhenIdle && grown >= growth/retention.IdleFlushDivisor && !h.c.Runtime.Now().Before(h.images.next) // only if a checkpoint may be written too
}

// pinsWAL reports whether a few entries of this group keep old WAL segments from being reclaimed.
func (h *Host) holdsLog() bool { return h.log.HoldsLog() }

// flushWouldUnpinWAL reports whether a flush would let the WAL reclaim segments that this group pins.
func (h *Host) mayReleaseLog() bool {
	if !h.holdsLog() {
		return false
	}
	first, last := h.log.FirstIndex(), h.retention.AppliedIndex()
	return last >= first && (h.logRoom() < 0 || h.compactHeld(first, last) > 0)
}

// tickRetention is called on every tick. It wakes the flush goroutine if this group is idle or retains more
// of the log than usual, because other groups may need the space even if this group receives no more writes.
func (h *Host) tickUpkeep() {
	if h.retention.Tick(h.c.Runtime.Now()) || h.holdsLog() || h.retention.RetainsForTransfers() {
		signal(h.retention.Wake)
	}
	h.retrySnapshots()
}

// flush makes the state machine durable, and then truncates the Raft log. It never removes an entry that is
// not durable in the engine (invariant 4 in ARCHITECTURE.md).
func (h *Host) flush() error {
	m := h.machine.Load()
	if !h.bigWrites.beginFlush(m.FlushCostBytes()) {
		// Release an apply that waits for this flush, because the snapshot is installed only after the queued
		// entries. releaseSnapshotSpace wakes this goroutine again.
		h.retention.RecordFlush(0, 0)
		return nil
	}
	defer h.bigWrites.endFlush()
	use := h.writeImage(m)
	covered := h.retention.FlushState(h.c.SnapshotEntries).UnflushedBytes
	begin := time.Now()
	durable, err := m.Flush()
	synced := time.Since(begin)
	use(err == nil)
	if h.machine.Load() != m {
		return nil // a snapshot was installed concurrently and closed the old state machine
	}
	if err != nil {
		return fmt.Errorf("flush the engine: %w", err)
	}
	// Release a waiting apply only after the truncation. Otherwise the log could grow by MaxUnflushedBytes a
	// second time.
	if err := h.shortenLog(durable); err != nil {
		return err
	}
	h.retention.RecordFlush(durable, covered)
	h.c.Observer.Flushed(synced, time.Since(begin))
	return nil
}

// truncateLog removes the entries up to durable from the Raft log, except those that are retained for
// followers.
func (h *Host) shortenLog(durable uint64) error {
	if keep := h.compactTo(durable); keep > 0 {
		if err := h.c.Log.Compact(h.log.ID(), keep); err != nil {
			return fmt.Errorf("truncate the Raft log: %w", err)
		}
	}
	return nil
}

// PrepareRestart speeds up the next startup; see replica.PrepareRestart. Call it after Close, and before
// closing the WAL and the state machine. It does nothing if the member failed or never started. If it fails,
// the next startup is slower but no data is lost.
func (h *Host) PrepareRestart() {
	if h.Err() != nil || h.peers == nil {
		return
	}
	if !h.machine.Load().Settled() {
		h.c.Logger.Info("the next startup will take longer: it must scan all rows, because a compaction or a large range delete is unfinished")
	}
	if err := h.prepareRestart(); err != nil {
		h.c.Logger.Warn("failed to prepare a fast restart; the next startup will take longer", "error", err)
	}
}

func (h *Host) prepareRestart() error {
	flushed := h.retention.FlushedIndex()
	h.retention.ClearTransfers() // transfers do not survive a restart
	return replica.PrepareRestart(h.c.Log, h.c.Engines, h.machine.Load(), flushed, h.compactToAtStop)
}

// shutdownTruncationIndex is truncationIndex for PrepareRestart. A single-member cluster retains no entries,
// because it has no followers that could need them.
func (h *Host) compactToAtStop(durable uint64) uint64 {
	if c := h.machine.Load().ConfState(); len(c.Voters)+len(c.Learners) == 1 {
		return durable
	}
	return h.compactTo(durable)
}

// truncationIndex returns the last index that can be removed from the Raft log, or 0 if all entries are
// needed.
func (h *Host) compactTo(durable uint64) uint64 {
	first := h.log.FirstIndex()
	if durable > h.log.LastIndex() {
		return 0 // a snapshot was just installed, and the log is about to be reset
	}
	keepFrom := first
	if h.holdsLog() {
		if h.logRoom() < 0 {
			h.retention.DropRetained()
			return durable
		}
		return h.compactHeld(first, durable)
	}
	if durable > h.c.CatchUpEntries {
		keepFrom = max(first, durable-h.c.CatchUpEntries)
	}
	// Halve the retained entries until they fit into CatchUpBytes.
	for keepFrom < durable && h.log.BytesSince(keepFrom) > h.retention.Limits.CatchUpBytes {
		keepFrom += (durable-keepFrom)/2 + 1
	}
	if keepFrom = h.keepForTransfers(first, min(keepFrom, durable)); keepFrom <= first {
		return 0
	}
	return keepFrom - 1
}

// pinnedTruncationIndex is truncationIndex for a group that pins old WAL segments. It retains only the
// entries that connected members still lack.
func (h *Host) compactHeld(first, durable uint64) uint64 {
	for id, match := range h.replica.Status().Progress {
		has := h.retention.CoveredIndex(id, match)
		if has > 0 && has+1 < first {
			continue // this member needs a snapshot anyway
		}
		if id != h.c.ID && !h.peers.Connected(id).IsZero() {
			durable = min(durable, has)
		}
	}
	if durable < first {
		return 0
	}
	return durable
}

// applyBacklogFull reports whether apply lags so far behind the WAL that the WAL would fill the volume. The
// member then drops further entries from the leader, which resends them later. Only committed entries count:
// they can always be applied, whereas uncommitted ones may depend on the leader's next message. The backlog
// is unlimited while the volume has free space.
func (h *Host) hasFullBacklog() bool {
	applied, most, isLimited := h.retention.BacklogLimit()
	if !isLimited || h.log.BytesSince(applied)-h.log.BytesSince(h.replica.Status().Committed) <= most {
		return false
	}
	return h.c.LogRoom == nil || h.c.LogRoom() < 0
}

// maxRetainedEntries limits the entries that are retained for members that are catching up after a snapshot.
// Each entry costs about 50 bytes of memory.
const maxKeptEntries = 2 << 20

// retainForTransfers lowers keepFrom so that the log retains the entries that follow recent snapshots, within
// this driver's limits. The result is never below first, the log's first index.
func (h *Host) keepForTransfers(first, keepFrom uint64) uint64 {
	h.retention.ExpireDisconnected(func(id uint64) bool { return !h.peers.Connected(id).IsZero() }, h.c.Runtime.Now())
	last := h.retention.AppliedIndex()
	mostBytes := max(h.log.BytesSince(first-1)+h.logRoom(), h.retention.Limits.CatchUpBytes)
	fits := func(index uint64) bool {
		return index+maxKeptEntries >= last && h.log.BytesSince(index) <= mostBytes
	}
	keepsUp := func(match uint64) bool { return h.keepsUp(match, last) }
	needed, dropped := h.retention.FirstNeededIndex(keepFrom, h.replica.Status().Progress, keepsUp, fits)
	for _, id := range dropped {
		h.c.Logger.Warn("not enough space on the volume to retain the log entries that a member needs after its snapshot; the "+
			"member will need another snapshot",
			"peer", fmt.Sprintf("%x", id))
	}
	return max(first, needed)
}

// isFollowerCaughtUp reports whether a follower with the given match index lags by much less than the log
// retains for every follower. last is the applied index.
func (h *Host) keepsUp(match, last uint64) bool {
	return match+h.c.CatchUpEntries/2 >= last &&
		h.log.BytesSince(match) <= h.retention.Limits.CatchUpBytes/4
}

// walHeadroomBytes calls Config.WALHeadroomBytes, and returns a huge value if there is no limit.
func (h *Host) logRoom() int64 {
	if h.c.LogRoom == nil {
		return 1 << 60
	}
	return h.c.LogRoom()
}
