package driver

import (
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/replica"
)

// flushIsDue tells whether the engine should be flushed. An engine that writes a full
// dump is flushed only once the log has grown by the size of the last dump, so that each
// byte is written about twice. It is flushed earlier if the log may not grow that
// large, and while the member is quiet.
func (h *Host) flushIsDue() bool {
	s := h.retention.FlushState(h.c.SnapshotEntries)
	if s.HasWaiter || h.mayReleaseLog() {
		// The log may have grown little since the last flush. If that flush waited for a
		// defragmentation, entries that were applied meanwhile are durable but still counted
		// as unflushed.
		return true
	}
	growth := h.machine.Load().FlushCostBytes()
	if s.MaxUnflushedBytes > 0 {
		growth = min(growth, s.MaxUnflushedBytes/2)
	}
	grown := h.log.BytesSince(s.FlushedIndex)
	return s.Due && grown >= growth ||
		s.DueWhenIdle && grown >= growth/retention.IdleFlushDivisor && !h.c.Runtime.Now().Before(h.images.next) // with an image
}

// holdsLog tells whether this quiet group keeps old parts of the log from being removed.
func (h *Host) holdsLog() bool { return h.log.HoldsLog() }

// mayReleaseLog tells whether a flush would let go of such parts.
func (h *Host) mayReleaseLog() bool {
	if !h.holdsLog() {
		return false
	}
	first, last := h.log.FirstIndex(), h.retention.AppliedIndex()
	return last >= first && (h.logRoom() < 0 || h.compactHeld(first, last) > 0)
}

// tickUpkeep is called at each tick. It wakes the upkeep goroutine if this group is quiet, or keeps
// more of the log than usual: other groups may need the room, also if this one gets no more writes.
func (h *Host) tickUpkeep() {
	if h.retention.Tick(h.c.Runtime.Now()) || h.holdsLog() || h.retention.RetainsForTransfers() {
		signal(h.retention.Wake)
	}
	h.retrySnapshots()
}

// flush makes the state durable, and then removes entries from the log that are no longer
// needed. Invariant 4: it never removes an entry that is not durable in the engine.
func (h *Host) flush() error {
	m := h.machine.Load()
	if !h.bigWrites.beginFlush(m.FlushCostBytes()) {
		// Applying must not wait for this flush any more, since the snapshot is installed after what
		// is to be applied. Its end wakes this goroutine again.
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
		return nil // a snapshot was installed meanwhile and the old state closed
	}
	if err != nil {
		return fmt.Errorf("flush the engine: %w", err)
	}
	// Applying may wait for this flush. It goes on once the log is shorter, since the log would
	// otherwise grow by MaxUnflushedBytes a second time.
	if err := h.shortenLog(durable); err != nil {
		return err
	}
	h.retention.RecordFlush(durable, covered)
	h.c.Observer.Flushed(synced, time.Since(begin))
	return nil
}

// shortenLog removes entries that are durable in the engine, except those that compactTo
// keeps for followers.
func (h *Host) shortenLog(durable uint64) error {
	if keep := h.compactTo(durable); keep > 0 {
		if err := h.c.Log.Compact(h.log.ID(), keep); err != nil {
			return fmt.Errorf("shorten the log: %w", err)
		}
	}
	return nil
}

// PrepareRestart writes what makes the next start quick, see replica.PrepareRestart.
// Call it after Close, and before the log and the state are closed. It does nothing if
// the member failed or never started. If it fails, the next start takes longer, and
// nothing is lost.
func (h *Host) PrepareRestart() {
	if h.Err() != nil || h.peers == nil {
		return
	}
	if !h.machine.Load().Settled() {
		h.c.Logger.Info("the next start takes longer, since a compaction or a large delete is not finished: it reads all rows")
	}
	if err := h.prepareRestart(); err != nil {
		h.c.Logger.Warn("the next start takes longer: could not prepare it", "error", err)
	}
}

func (h *Host) prepareRestart() error {
	flushed := h.retention.FlushedIndex()
	h.retention.ClearTransfers() // the next start does not know them
	return replica.PrepareRestart(h.c.Log, h.c.Engines, h.machine.Load(), flushed, h.compactToAtStop)
}

// compactToAtStop is compactTo for PrepareRestart. The only member of a cluster keeps no
// entries, since it has no followers that could ask for them.
func (h *Host) compactToAtStop(durable uint64) uint64 {
	if c := h.machine.Load().ConfState(); len(c.Voters)+len(c.Learners) == 1 {
		return durable
	}
	return h.compactTo(durable)
}

// compactTo returns the last index that the log no longer needs; 0: it needs all.
func (h *Host) compactTo(durable uint64) uint64 {
	first := h.log.FirstIndex()
	if durable > h.log.LastIndex() {
		return 0 // a snapshot was just installed; the log is about to begin anew after it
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
	// Keep half as many entries while they are too many bytes.
	for keepFrom < durable && h.log.BytesSince(keepFrom) > h.retention.Limits.CatchUpBytes {
		keepFrom += (durable-keepFrom)/2 + 1
	}
	if keepFrom = h.keepForTransfers(first, min(keepFrom, durable)); keepFrom <= first {
		return 0
	}
	return keepFrom - 1
}

// compactHeld is compactTo for a group that holds the log: it keeps only what connected members
// still lack.
func (h *Host) compactHeld(first, durable uint64) uint64 {
	for id, match := range h.replica.Status().Progress {
		has := h.retention.CoveredIndex(id, match)
		if has > 0 && has+1 < first {
			continue // it needs a snapshot in any case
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

// hasFullBacklog tells whether this member applies entries so much more slowly than it logs them
// that the log would fill the volume. It then takes no further entries of its leader, who sends them
// again later. Only committed entries count: they can be applied whatever happens, but the others
// may need the next message of the leader. As long as the volume has room, any backlog may grow.
func (h *Host) hasFullBacklog() bool {
	applied, most, isLimited := h.retention.BacklogLimit()
	if !isLimited || h.log.BytesSince(applied)-h.log.BytesSince(h.replica.Status().Committed) <= most {
		return false
	}
	return h.c.LogRoom == nil || h.c.LogRoom() < 0
}

// maxKeptEntries is how many entries the log keeps for members that catch up after a
// snapshot. Each of them takes about 50 bytes of memory.
const maxKeptEntries = 2 << 20

// keepForTransfers is neededFrom with the limits of this host. Its result is no less than first,
// where the log begins.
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
		h.c.Logger.Warn("the volume has no room for the log that a member needs after its snapshot; the member needs another one",
			"peer", fmt.Sprintf("%x", id))
	}
	return max(first, needed)
}

// keepsUp tells whether a member whose log has all up to match lacks much less than the log keeps
// for every follower. last is the newest applied index.
func (h *Host) keepsUp(match, last uint64) bool {
	return match+h.c.CatchUpEntries/2 >= last &&
		h.log.BytesSince(match) <= h.retention.Limits.CatchUpBytes/4
}

// logRoom is Config.LogRoom.
func (h *Host) logRoom() int64 {
	if h.c.LogRoom == nil {
		return 1 << 60
	}
	return h.c.LogRoom()
}
