package retention

import (
	"cmp"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Limits bounds the size of a group's Raft log, in bytes.
type Limits struct {
	// FlushThresholdBytes is the total size of applied but unflushed entries that triggers an engine flush,
	// regardless of their number. The Raft log must retain these entries until that flush. The default is 64
	// MiB.
	FlushThresholdBytes int64
	// MaxCatchUpBytes limits the entries that are retained for slow followers. More are retained for a follower
	// that was sent a snapshot. The default is 64 MiB.
	MaxCatchUpBytes int64
	// MaxUnflushedBytes limits the applied entries that are not yet durable in the engine. At the limit,
	// apply waits for a flush, and so do clients. 0 means no limit.
	MaxUnflushedBytes int64
}

func (l *Limits) setDefaults() {
	const defaultBytes = 64 << 20
	l.FlushThresholdBytes = cmp.Or(l.FlushThresholdBytes, defaultBytes)
	l.MaxCatchUpBytes = cmp.Or(l.MaxCatchUpBytes, defaultBytes)
}

// Tracker tracks what is applied but not flushed, and which entries followers need after a snapshot. Call
// Init before any other method. All other methods are safe for concurrent use.
type Tracker struct {
	// FlushWakeCh is signaled when a flush may be due. The flush goroutine receives from it.
	FlushWakeCh chan struct{}
	// Limits must not change while the Tracker is in use.
	Limits Limits

	mu sync.Mutex
	// appliedIndex is the applied index, and flushedIndex is the highest index that is known to be durable in
	// the engine. Invariant: flushedIndex <= appliedIndex.
	appliedIndex, flushedIndex uint64
	// unflushedBytes is the approximate size of the entries between flushedIndex and appliedIndex.
	unflushedBytes int64
	idleDetector   idleDetector
	// flushDoneCh is closed after the next engine flush and log truncation. It is nil unless the apply
	// goroutine is waiting for them.
	flushDoneCh chan struct{}
	// transfersByMember holds the last snapshot transfer to each member.
	transfersByMember map[uint64]snapshotTransfer
	// retainsEntriesForSnapshots is true while the log retains extra entries for followers that are catching up
	// after a snapshot.
	retainsEntriesForSnapshots bool
}

// Init initializes the Tracker for a state machine that is durable up to the index applied.
func (tr *Tracker) Init(applied uint64, limits Limits) {
	limits.setDefaults()
	tr.Limits = limits
	tr.FlushWakeCh = make(chan struct{}, 1)
	tr.transfersByMember = map[uint64]snapshotTransfer{}
	tr.appliedIndex = applied
	tr.flushedIndex = tr.appliedIndex
}

// RecordApplied records that the entries up to index were applied, and signals FlushWakeCh if a flush may be
// due. It returns the size of the entries.
func (tr *Tracker) RecordApplied(index uint64, entries []*raftpb.Entry, flushEntries uint64) (bytes int64) {
	for _, e := range entries {
		bytes += int64(len(e.GetData()))
	}
	tr.mu.Lock()
	tr.appliedIndex = index
	tr.unflushedBytes += bytes
	tr.idleDetector.appliedBytesInInterval += bytes
	due := tr.isFlushDue(flushEntries)
	tr.mu.Unlock()
	if due {
		tr.wakeFlusher()
	}
	return bytes
}

// FlushState holds the values that the driver needs to decide whether to flush the engine, all read at the
// same moment.
type FlushState struct {
	// FlushedIndex is the highest index that is known to be durable in the engine.
	FlushedIndex uint64
	// UnflushedBytes is the approximate size of the applied entries after FlushedIndex, and
	// MaxUnflushedBytes is the current limit for it (0 means no limit).
	UnflushedBytes, MaxUnflushedBytes int64
	// IsFlushDue is true if enough entries were applied for a regular engine flush. IsIdleFlushDue is true if
	// the member is idle and enough were applied for an early flush. HasFlushWaiter is true if the apply
	// goroutine is blocked until the next flush.
	IsFlushDue, IsIdleFlushDue, HasFlushWaiter bool
}

// FlushState returns the current FlushState. flushEntries is the number of unflushed entries at which a flush
// is due.
func (tr *Tracker) FlushState(flushEntries uint64) FlushState {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return FlushState{
		FlushedIndex: tr.flushedIndex, UnflushedBytes: tr.unflushedBytes, MaxUnflushedBytes: tr.maxUnflushedBytes(),
		IsFlushDue: tr.isFlushDue(flushEntries), IsIdleFlushDue: tr.isIdleFlushDue(), HasFlushWaiter: tr.flushDoneCh != nil,
	}
}

// isFlushDue reports whether enough was applied for a regular flush. The caller must hold mu.
func (tr *Tracker) isFlushDue(flushEntries uint64) bool {
	return tr.appliedIndex-tr.flushedIndex >= flushEntries || tr.unflushedBytes >= tr.Limits.FlushThresholdBytes
}

// FlushWaitChannel returns nil if more entries may be applied. If the applied but unflushed entries have
// reached their size limit, it returns a channel that is closed after the next engine flush.
func (tr *Tracker) FlushWaitChannel() <-chan struct{} {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if limit := tr.maxUnflushedBytes(); limit == 0 || tr.unflushedBytes < limit {
		return nil
	}
	if tr.flushDoneCh == nil {
		tr.flushDoneCh = make(chan struct{})
		// Wake the flush goroutine again, because it may have skipped a flush just before apply started
		// waiting for one.
		tr.wakeFlusher()
	}
	return tr.flushDoneCh
}

// maxUnflushedBytes returns Limits.MaxUnflushedBytes, or half of it while the log also retains entries for
// snapshot transfers. The caller must hold mu.
func (tr *Tracker) maxUnflushedBytes() int64 {
	if tr.retainsEntriesForSnapshots {
		return tr.Limits.MaxUnflushedBytes / 2
	}
	return tr.Limits.MaxUnflushedBytes
}

// HasFlushWaiter reports whether apply is waiting for a flush.
func (tr *Tracker) HasFlushWaiter() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.flushDoneCh != nil
}

// RecordFlush records a completed engine flush, and unblocks the apply goroutine if it is waiting for one.
// durable is the applied index that is now durable, and coveredBytes is the size of the unflushed entries
// when the flush started.
func (tr *Tracker) RecordFlush(durable uint64, coveredBytes int64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.flushedIndex = max(tr.flushedIndex, durable)
	tr.unflushedBytes = max(0, tr.unflushedBytes-coveredBytes)
	if tr.flushDoneCh != nil {
		close(tr.flushDoneCh)
		tr.flushDoneCh = nil
	}
}

// RecordSnapshotInstalled records that a snapshot at index has replaced the state machine.
func (tr *Tracker) RecordSnapshotInstalled(index uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.appliedIndex = index
	tr.flushedIndex = index
	tr.unflushedBytes = 0
}

// AppliedIndex returns the last index that was recorded as applied.
func (tr *Tracker) AppliedIndex() uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.appliedIndex
}

// FlushedIndex returns the highest index that is known to be durable in the engine.
func (tr *Tracker) FlushedIndex() uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.flushedIndex
}

// applyBacklogMarginDivisor sets how far the Raft log may grow beyond MaxUnflushedBytes while apply waits for
// an engine flush: by MaxUnflushedBytes divided by this value. A normal flush completes before that margin is
// used up.
const applyBacklogMarginDivisor = 4

// ApplyBacklogLimit returns the applied index, and the maximum total size of the committed entries that may
// be waiting to be applied. That size is the unused part of MaxUnflushedBytes, plus a margin. isLimited is
// false if there is no limit.
func (tr *Tracker) ApplyBacklogLimit() (applied uint64, maxBytes int64, isLimited bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	limit := tr.maxUnflushedBytes()
	return tr.appliedIndex, max(limit-tr.unflushedBytes, 0) + limit/applyBacklogMarginDivisor, limit > 0
}

// wakeFlusher signals FlushWakeCh without blocking.
func (tr *Tracker) wakeFlusher() {
	select {
	case tr.FlushWakeCh <- struct{}{}:
	default:
		// A signal is already pending.
	}
}
