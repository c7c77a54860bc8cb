package wal

import (
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// GroupID identifies a Raft group within the WAL.
type GroupID uint32

// Position is an entry's index and term.
type Position struct{ Index, Term uint64 }

// entryOverheadBytes is the approximate memory usage of a cached entry, excluding its data.
const entryOverheadBytes = 128

// Group is the log of one Raft group within the shared WAL. Its methods are safe for concurrent use with any
// method except Log.Close. The changes of a Log.Append are visible to them once that call returns.
type Group struct {
	id        GroupID
	syncCount *atomic.Uint64
	// pinsSegments is true if a few old entries of this group keep several segments from being reclaimed.
	pinsSegments atomic.Bool

	// durableState is the state that replaying the group's records on disk would produce. It and the next two
	// fields are owned by the goroutine that runs Append, Open or Close.
	durableState groupLogState
	// latestHardState is the most recent hard state. Its commit index may not be on disk yet.
	latestHardState hardState
	// firstNeededSegmentSeq is the sequence number of the oldest segment that holds uncompacted entries of this
	// group, or 0 if there is none.
	firstNeededSegmentSeq uint64

	mu               sync.RWMutex // guards the fields below; never held across I/O
	visibleHardState hardState
	lastCompacted    Position // the last compacted entry as readers see it; may not be on disk yet
	// entryLocations[i] is the location on disk of the entry with index lastCompacted.Index+1+i. Invariant:
	// no entry is in an earlier segment than its predecessor, because overwriting an entry removes all later
	// ones.
	entryLocations []entryLocation
	// compactedBytes is the cumulative size of the group's entries at the last compacted index; see
	// entryLocation.cumulativeBytes.
	compactedBytes int64
	// entryCache holds the newest entries of the log in memory.
	entryCache      []*raftpb.Entry
	entryCacheBytes int64
	// hasPendingCompaction is true while the group has a compaction that is not yet recorded on disk. The
	// group is then listed in Log.groupsWithPendingCompaction.
	hasPendingCompaction bool
}

// ID returns the ID of the group.
func (g *Group) ID() GroupID { return g.id }

// SyncCount returns how many fsyncs the shared WAL has completed. It shows that the disk works during a long append:
// one that starts a segment takes several fsyncs, and may first wait for another group's append.
func (g *Group) SyncCount() uint64 { return g.syncCount.Load() }

// entryLocation records in memory where on disk an entry is stored, and the entry's term.
type entryLocation struct {
	term            uint64
	seg             *segment // nil only during recovery, for an entry whose segment file was removed
	cumulativeBytes int64    // the total size of the group's entries up to and including this one
	entryExtent
}

// HardState returns a copy of the latest hard state, or nil if there is none.
func (g *Group) HardState() *raftpb.HardState {
	g.mu.RLock()
	defer g.mu.RUnlock()
	h := g.visibleHardState
	if h == (hardState{}) {
		return nil
	}
	return &raftpb.HardState{Term: &h.term, Vote: &h.vote, Commit: &h.commit}
}

// FirstIndex returns the index of the first entry or, if the log is empty, of the next entry.
func (g *Group) FirstIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.lastCompacted.Index + 1
}

// LastIndex returns the index of the last entry, or FirstIndex-1 if the log is empty.
func (g *Group) LastIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.lastIndex()
}

func (g *Group) lastIndex() uint64 { return g.lastCompacted.Index + uint64(len(g.entryLocations)) }

// Term returns the term of entry i, which may also be FirstIndex-1. It returns raft.ErrCompacted or
// raft.ErrUnavailable if i is out of range.
func (g *Group) Term(i uint64) (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case i < g.lastCompacted.Index:
		return 0, raft.ErrCompacted
	case i > g.lastIndex():
		return 0, raft.ErrUnavailable
	}
	return g.termAt(i), nil
}

func (g *Group) termAt(i uint64) uint64 {
	if i == g.lastCompacted.Index {
		return g.lastCompacted.Term
	}
	return g.entryLocations[i-g.lastCompacted.Index-1].term
}

// EntryBytesAfter returns the approximate size of the entries after index.
func (g *Group) EntryBytesAfter(index uint64) int64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.cumulativeBytesAt(g.lastIndex()) - g.cumulativeBytesAt(min(max(index, g.lastCompacted.Index), g.lastIndex()))
}

// cumulativeBytesAt returns the total size of the group's entries up to and including index i, which may also
// be the index of the last compacted entry.
func (g *Group) cumulativeBytesAt(i uint64) int64 {
	if i == g.lastCompacted.Index {
		return g.compactedBytes
	}
	return g.entryLocations[i-g.lastCompacted.Index-1].cumulativeBytes
}

// publishRecord makes record c, which is stored in segment seg, visible to readers. The record must already
// have been applied to g.durableState. publishRecord fails only if entries that the record overwrites were
// compacted concurrently.
func (g *Group) publishRecord(c *record, seg *segment, cacheLimit int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch c.kind {
	case recordEntries:
		if first := c.entries[0].GetIndex(); first <= g.lastCompacted.Index {
			return fmt.Errorf("entries from index %d were being appended while the log was compacted to index %d",
				first, g.lastCompacted.Index)
		}
		g.addEntries(c, seg, cacheLimit)
		if g.firstNeededSegmentSeq == 0 {
			g.firstNeededSegmentSeq = seg.seq
		}
	case recordReset:
		g.dropAllEntries(c.logPosition)
		g.firstNeededSegmentSeq = 0
	case recordCompact:
		// Drop the compacted entries. This is needed only during recovery; otherwise Log.Compact has already
		// dropped them.
		if c.logPosition.Index > g.lastCompacted.Index {
			g.dropEntriesThrough(c.logPosition)
		}
	case recordCheckpoint:
		g.initFromCheckpoint(c)
	}
	if c.hardState != nil {
		g.visibleHardState = *c.hardState
	}
	g.visibleHardState = g.visibleHardState.withMinCommitIndex(g.lastCompacted.Index)
	return nil
}

// setLatestHardState stores hard as the group's latest hard state. It raises the commit index to the last
// compacted index if it is lower.
func (g *Group) setLatestHardState(hard hardState) {
	g.latestHardState = hard.withMinCommitIndex(g.durableState.lastCompacted.Index)
}

// publishHardState makes the latest hard state visible to readers, even if it is not on disk.
func (g *Group) publishHardState() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.visibleHardState = g.latestHardState.withMinCommitIndex(g.lastCompacted.Index)
}

// initFromCheckpoint initializes the group from a checkpoint record during recovery, by allocating an empty
// location for each entry that was written before the record's segment. It has an effect only in the first
// segment that is replayed; in later ones those entries are already known.
func (g *Group) initFromCheckpoint(c *record) {
	if len(g.entryLocations) == 0 && g.lastCompacted == (Position{}) {
		g.lastCompacted = c.logPosition
		g.entryLocations = make([]entryLocation, c.lastIndex-c.logPosition.Index)
	}
}

func (g *Group) addEntries(c *record, seg *segment, cacheLimit int64) {
	g.dropEntriesFrom(c.entries[0].GetIndex())
	total := g.cumulativeBytesAt(g.lastIndex())
	for i, e := range c.entries {
		total += int64(c.entryExtents[i].sizeBytes)
		g.entryLocations = append(g.entryLocations,
			entryLocation{term: e.GetTerm(), seg: seg, cumulativeBytes: total, entryExtent: c.entryExtents[i]})
		g.entryCacheBytes += cachedEntryBytes(e)
	}
	g.entryCache = append(g.entryCache, c.entries...)
	n := 0
	for g.entryCacheBytes > cacheLimit {
		g.entryCacheBytes -= cachedEntryBytes(g.entryCache[n])
		n++
	}
	g.evictOldestEntries(n)
}

// evictOldestEntries removes the n oldest entries from entryCache. The caller must already have subtracted
// their size from entryCacheBytes.
func (g *Group) evictOldestEntries(n int) {
	clear(g.entryCache[:n])
	if n == len(g.entryCache) {
		n = 0
		g.entryCache = g.entryCache[:0] // reuse the slice's capacity
	}
	g.entryCache = g.entryCache[n:]
}

// EvictCache evicts the entries up to index from the cache. They can still be read from disk.
func (g *Group) EvictCache(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	first := g.lastIndex() + 1 - uint64(len(g.entryCache))
	if index < first {
		return
	}
	n := min(int(index-first)+1, len(g.entryCache))
	for _, e := range g.entryCache[:n] {
		g.entryCacheBytes -= cachedEntryBytes(e)
	}
	g.evictOldestEntries(n)
}

func cachedEntryBytes(e *raftpb.Entry) int64 { return int64(len(e.Data)) + entryOverheadBytes }

// dropEntriesFrom discards entry i and all later entries.
func (g *Group) dropEntriesFrom(i uint64) {
	if i > g.lastIndex() {
		return
	}
	dropped := min(g.lastIndex()-i+1, uint64(len(g.entryCache)))
	kept := len(g.entryCache) - int(dropped)
	for _, e := range g.entryCache[kept:] {
		g.entryCacheBytes -= cachedEntryBytes(e)
	}
	clear(g.entryCache[kept:])
	g.entryCache = g.entryCache[:kept]
	g.entryLocations = g.entryLocations[:i-g.lastCompacted.Index-1]
}

// dropEntriesThrough discards the entries up to and including index at.Index.
func (g *Group) dropEntriesThrough(at Position) {
	g.compactedBytes = g.cumulativeBytesAt(at.Index)
	g.entryLocations = g.entryLocations[at.Index-g.lastCompacted.Index:]
	g.lastCompacted = at
	surplus := max(0, len(g.entryCache)-len(g.entryLocations))
	for _, e := range g.entryCache[:surplus] {
		g.entryCacheBytes -= cachedEntryBytes(e)
	}
	g.evictOldestEntries(surplus)
}

func (g *Group) dropAllEntries(at Position) {
	g.lastCompacted = at
	g.entryLocations = nil
	g.compactedBytes = 0
	g.entryCache = nil
	g.entryCacheBytes = 0
}

// compact hides the entries up to index from readers. If enqueue is true, the caller must add the group to
// Log.groupsWithPendingCompaction, so that the next Append records the compaction on disk.
func (g *Group) compact(index uint64) (enqueue bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if index > g.lastIndex() {
		return false, fmt.Errorf("compact group %d to index %d, which is beyond its last index %d: %w", g.id, index,
			g.lastIndex(), raft.ErrUnavailable)
	}
	if index <= g.lastCompacted.Index {
		return false, nil
	}
	g.dropEntriesThrough(Position{Index: index, Term: g.termAt(index)})
	g.visibleHardState = g.visibleHardState.withMinCommitIndex(index)
	enqueue = !g.hasPendingCompaction
	g.hasPendingCompaction = true
	return enqueue, nil
}

// HasPendingCompaction reports whether a compaction is waiting for the next Append to record it and reclaim its space.
func (g *Group) HasPendingCompaction() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.hasPendingCompaction
}

// takePendingCompaction clears hasPendingCompaction. It returns the position of the last compacted entry, and
// the sequence number of the segment that holds the first remaining entry, or 0 if no entries remain.
func (g *Group) takePendingCompaction() (at Position, firstSegment uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hasPendingCompaction = false
	if len(g.entryLocations) > 0 {
		firstSegment = g.entryLocations[0].seg.seq
	}
	return g.lastCompacted, firstSegment
}
