package driver

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// LogLimits limit the log's size in bytes.
type LogLimits struct {
	// FlushBytes is how many bytes of applied entries make a flush of the engine due,
	// even if they are few entries. The log keeps entries until then. 0: 64 MiB.
	FlushBytes int64
	// CatchUpBytes bounds the entries that are kept for slow followers, except for those that
	// were sent a snapshot, see transfer. 0: 64 MiB.
	CatchUpBytes int64
	// MaxUnflushedBytes bounds the applied entries that the engine has not made durable.
	// At the limit, applying waits for a flush, and so do clients. 0: no limit.
	MaxUnflushedBytes int64
}

func (l *LogLimits) setDefaults() {
	const defaultBytes = 64 << 20
	l.FlushBytes = cmp.Or(l.FlushBytes, defaultBytes)
	l.CatchUpBytes = cmp.Or(l.CatchUpBytes, defaultBytes)
}

// upkeep decides when the engine is flushed and the log shortened.
type upkeep struct {
	wake   chan struct{}
	limits LogLimits

	mu sync.Mutex
	// appliedIndex is the newest applied index. flushedIndex is the newest index that is
	// known to be durable in the engine. Invariant: flushedIndex <= appliedIndex.
	appliedIndex, flushedIndex uint64
	// unflushedBytes is about the size of the entries between the two.
	unflushedBytes int64
	quiet          quiet
	// flushed is closed at the end of a flush, after the log was shortened. It is nil while nobody
	// waits.
	flushed chan struct{}
	// transfers has, by member, the last snapshot for it, see transfer.
	transfers map[uint64]transfer
	// keepsMore: the log is longer than usual, for transfers.
	keepsMore bool
}

func (u *upkeep) init(m *state.Machine, limits LogLimits) {
	limits.setDefaults()
	u.limits = limits
	u.wake = make(chan struct{}, 1)
	u.transfers = map[uint64]transfer{}
	u.appliedIndex, _ = m.Applied()
	u.flushedIndex = u.appliedIndex
}

// applied notes applied entries up to index, and wakes the upkeep goroutine if a flush
// may be due. It returns the size of the entries.
func (u *upkeep) applied(index uint64, entries []*raftpb.Entry, flushEntries uint64) (bytes int64) {
	for _, e := range entries {
		bytes += int64(len(e.GetData()))
	}
	u.mu.Lock()
	u.appliedIndex = index
	u.unflushedBytes += bytes
	u.quiet.bytes += bytes
	due := u.due(flushEntries)
	u.mu.Unlock()
	if due {
		signal(u.wake)
	}
	return bytes
}

// due tells whether enough was applied for a flush. The caller holds mu.
func (u *upkeep) due(flushEntries uint64) bool {
	return u.appliedIndex-u.flushedIndex >= flushEntries || u.unflushedBytes >= u.limits.FlushBytes
}

// waitForFlush returns a channel that is closed at the end of the next flush, if applying
// has to wait for that; nil: it may go on.
func (u *upkeep) waitForFlush() <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	if limit := u.maxUnflushedBytes(); limit == 0 || u.unflushedBytes < limit {
		return nil
	}
	if u.flushed == nil {
		u.flushed = make(chan struct{})
		signal(u.wake) // it may have looked already, and seen nobody wait
	}
	return u.flushed
}

// maxUnflushedBytes is LogLimits.MaxUnflushedBytes. It is half of that while the log also has to
// keep entries for transfers. The caller holds mu.
func (u *upkeep) maxUnflushedBytes() int64 {
	if u.keepsMore {
		return u.limits.MaxUnflushedBytes / 2
	}
	return u.limits.MaxUnflushedBytes
}

// isAwaited tells whether applying waits for a flush.
func (u *upkeep) isAwaited() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.flushed != nil
}

// noteFlush notes a flush: the index that is durable now, and how many bytes were
// unflushed when the flush began.
func (u *upkeep) noteFlush(durable uint64, coveredBytes int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.flushedIndex = max(u.flushedIndex, durable)
	u.unflushedBytes = max(0, u.unflushedBytes-coveredBytes)
	if u.flushed != nil {
		close(u.flushed)
		u.flushed = nil
	}
}

// installed notes that a snapshot has replaced the state.
func (u *upkeep) installed(_ *state.Machine, index uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.appliedIndex, u.flushedIndex, u.unflushedBytes = index, index, 0
}

// flushIsDue tells whether the engine should be flushed. An engine that writes a full
// dump is flushed only once the log has grown by the size of the last dump, so that each
// byte is written about twice. It is flushed earlier if the log may not grow that
// large, and while the member is quiet.
func (h *Host) flushIsDue() bool {
	h.upkeep.mu.Lock()
	flushed, awaited := h.upkeep.flushedIndex, h.upkeep.flushed != nil
	due, dueWhenQuiet, limit := h.upkeep.due(h.c.SnapshotEntries), h.upkeep.dueWhenQuiet(), h.upkeep.maxUnflushedBytes()
	h.upkeep.mu.Unlock()
	if awaited || h.mayReleaseLog() {
		// The log may have grown little since the last flush. If that flush waited for a
		// defragmentation, entries that were applied meanwhile are durable but still counted
		// as unflushed.
		return true
	}
	growth := h.machine.Load().FlushCostBytes()
	if limit > 0 {
		growth = min(growth, limit/2)
	}
	grown := h.log.BytesSince(flushed)
	return due && grown >= growth ||
		dueWhenQuiet && grown >= growth/quietShare && !h.c.Runtime.Now().Before(h.images.next) // with an image
}

// holdsLog tells whether this quiet group keeps old parts of the log from being removed.
func (h *Host) holdsLog() bool { return h.log.HoldsLog() }

// mayReleaseLog tells whether a flush would let go of such parts.
func (h *Host) mayReleaseLog() bool {
	if !h.holdsLog() {
		return false
	}
	first, last := h.log.FirstIndex(), h.upkeep.lastApplied()
	return last >= first && (h.logRoom() < 0 || h.compactHeld(first, last) > 0)
}

// tickUpkeep is called at each tick. It wakes the upkeep goroutine if this group is quiet, or keeps
// more of the log than usual: other groups may need the room, also if this one gets no more writes.
func (h *Host) tickUpkeep() {
	if h.upkeep.noteQuiet(h.c.Runtime.Now()) || h.holdsLog() || h.upkeep.keepsForTransfers() {
		signal(h.upkeep.wake)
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
		h.upkeep.noteFlush(0, 0)
		return nil
	}
	defer h.bigWrites.endFlush()
	use := h.writeImage(m)
	h.upkeep.mu.Lock()
	covered := h.upkeep.unflushedBytes
	h.upkeep.mu.Unlock()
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
	h.upkeep.noteFlush(durable, covered)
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
	h.upkeep.mu.Lock()
	flushed := h.upkeep.flushedIndex
	clear(h.upkeep.transfers) // the next start does not know them
	h.upkeep.mu.Unlock()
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
			h.upkeep.dropAll()
			return durable
		}
		return h.compactHeld(first, durable)
	}
	if durable > h.c.CatchUpEntries {
		keepFrom = max(first, durable-h.c.CatchUpEntries)
	}
	// Keep half as many entries while they are too many bytes.
	for keepFrom < durable && h.log.BytesSince(keepFrom) > h.upkeep.limits.CatchUpBytes {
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
		has := h.upkeep.has(id, match)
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
