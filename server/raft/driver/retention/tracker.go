package retention

import (
	"cmp"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Limits limit the log's size in bytes.
type Limits struct {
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

func (l *Limits) setDefaults() {
	const defaultBytes = 64 << 20
	l.FlushBytes = cmp.Or(l.FlushBytes, defaultBytes)
	l.CatchUpBytes = cmp.Or(l.CatchUpBytes, defaultBytes)
}

// upkeep decides when the engine is flushed and the log shortened.
type Tracker struct {
	Wake   chan struct{}
	Limits Limits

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

func (u *Tracker) Init(applied uint64, limits Limits) {
	limits.setDefaults()
	u.Limits = limits
	u.Wake = make(chan struct{}, 1)
	u.transfers = map[uint64]transfer{}
	u.appliedIndex = applied
	u.flushedIndex = u.appliedIndex
}

// applied notes applied entries up to index, and wakes the upkeep goroutine if a flush
// may be due. It returns the size of the entries.
func (u *Tracker) RecordApplied(index uint64, entries []*raftpb.Entry, flushEntries uint64) (bytes int64) {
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
		u.wakeFlusher()
	}
	return bytes
}

// FlushState is a consistent view of the inputs to the decision whether to flush.
type FlushState struct {
	// FlushedIndex is the highest index that is known to be durable in the engine.
	FlushedIndex uint64
	// UnflushedBytes is the approximate size of the applied entries after FlushedIndex, and
	// MaxUnflushedBytes is the current limit for it (0 means no limit).
	UnflushedBytes, MaxUnflushedBytes int64
	// Due is set if enough was applied for a regular flush, and DueWhenIdle if the member is idle and
	// enough was applied for an early one. HasWaiter is set if the apply goroutine waits for a flush.
	Due, DueWhenIdle, HasWaiter bool
}

// FlushState returns the current FlushState. flushEntries is the number of entries that makes a flush due.
func (u *Tracker) FlushState(flushEntries uint64) FlushState {
	u.mu.Lock()
	defer u.mu.Unlock()
	return FlushState{
		FlushedIndex: u.flushedIndex, UnflushedBytes: u.unflushedBytes, MaxUnflushedBytes: u.maxUnflushedBytes(),
		Due: u.due(flushEntries), DueWhenIdle: u.dueWhenQuiet(), HasWaiter: u.flushed != nil,
	}
}

// due tells whether enough was applied for a flush. The caller holds mu.
func (u *Tracker) due(flushEntries uint64) bool {
	return u.appliedIndex-u.flushedIndex >= flushEntries || u.unflushedBytes >= u.Limits.FlushBytes
}

// waitForFlush returns a channel that is closed at the end of the next flush, if applying
// has to wait for that; nil: it may go on.
func (u *Tracker) WaitForFlush() <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	if limit := u.maxUnflushedBytes(); limit == 0 || u.unflushedBytes < limit {
		return nil
	}
	if u.flushed == nil {
		u.flushed = make(chan struct{})
		u.wakeFlusher() // it may have looked already, and seen nobody wait
	}
	return u.flushed
}

// maxUnflushedBytes is Limits.MaxUnflushedBytes. It is half of that while the log also has to
// keep entries for transfers. The caller holds mu.
func (u *Tracker) maxUnflushedBytes() int64 {
	if u.keepsMore {
		return u.Limits.MaxUnflushedBytes / 2
	}
	return u.Limits.MaxUnflushedBytes
}

// isAwaited tells whether applying waits for a flush.
func (u *Tracker) HasFlushWaiter() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.flushed != nil
}

// noteFlush notes a flush: the index that is durable now, and how many bytes were
// unflushed when the flush began.
func (u *Tracker) RecordFlush(durable uint64, coveredBytes int64) {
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
func (u *Tracker) RecordSnapshotInstalled(index uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.appliedIndex, u.flushedIndex, u.unflushedBytes = index, index, 0
}

func (u *Tracker) AppliedIndex() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.appliedIndex
}

func (u *Tracker) FlushedIndex() uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.flushedIndex
}

// backlogShare: while applying waits for a flush, the log takes another 1/backlogShare of
// MaxUnflushedBytes. Ordinary flushes are over by then.
const backlogShare = 4

// backlog returns the newest applied index, and how many bytes of committed entries may wait behind
// it. They may take what applied entries have left of MaxUnflushedBytes, and a little more. isLimited
// is false if there is no limit.
func (u *Tracker) BacklogLimit() (applied uint64, mostBytes int64, isLimited bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	limit := u.maxUnflushedBytes()
	return u.appliedIndex, max(limit-u.unflushedBytes, 0) + limit/backlogShare, limit > 0
}

// wakeFlusher signals Wake without blocking.
func (u *Tracker) wakeFlusher() {
	select {
	case u.Wake <- struct{}{}:
	default: // a signal is already pending
	}
}
