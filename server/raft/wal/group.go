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

// Group is the Raft log of one group. Its methods may run concurrently with everything except Log.Close. They
// observe the changes of an Append once it returns.
type Group struct {
	id GroupID
	// pinsSegments is the result of PinsSegments.
	pinsSegments atomic.Bool

	// durableState is the state that replaying the records on disk would produce. latestHardState is the
	// latest hard state, whose commit index may not be on disk yet. firstNeededSegmentSeq is the first
	// segment with entries that durableState needs, or 0 if there is none. All three are owned by the
	// goroutine that runs Append, Open or Close.
	recorded     groupState
	latestHard   hardState
	firstSegment uint64

	mu        sync.RWMutex // guards the fields below; never held across I/O
	hard      hardState
	compacted Position // at or after durableState.lastCompacted
	// entryLocations[i] locates entry lastCompacted.Index+1+i. Invariant: no entry is in an earlier segment
	// than its predecessor, because overwriting an entry removes all later ones.
	locations []entryLocation
	// compactedBytes is the cumulativeBytes of the last compacted entry.
	compactedBytes int64
	// cache holds a suffix of the log in memory.
	cache      []*raftpb.Entry
	cacheBytes int64
	// compacting is set while the group is in Log.groupsWithPendingCompaction.
	compacting bool
}

// ID returns the ID of the group.
func (g *Group) ID() GroupID { return g.id }

// entryLocation is the in-memory index record of a stored entry.
type entryLocation struct {
	term            uint64
	seg             *segment // nil only during recovery, if the segment was removed
	cumulativeBytes int64    // the total size of the group's entries up to and including this one
	extent
}

// HardState returns a copy of the latest hard state, or nil if there is none.
func (g *Group) HardState() *raftpb.HardState {
	g.mu.RLock()
	defer g.mu.RUnlock()
	h := g.hard
	if h == (hardState{}) {
		return nil
	}
	return &raftpb.HardState{Term: &h.term, Vote: &h.vote, Commit: &h.commit}
}

// FirstIndex returns the index of the first entry or, if the log is empty, of the next entry.
func (g *Group) FirstIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.compacted.Index + 1
}

// LastIndex returns the index of the last entry, or FirstIndex-1 if the log is empty.
func (g *Group) LastIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.lastIndex()
}

func (g *Group) lastIndex() uint64 { return g.compacted.Index + uint64(len(g.locations)) }

// Term returns the term of entry i, which may also be FirstIndex-1. It returns raft.ErrCompacted or
// raft.ErrUnavailable if i is out of range.
func (g *Group) Term(i uint64) (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	switch {
	case i < g.compacted.Index:
		return 0, raft.ErrCompacted
	case i > g.lastIndex():
		return 0, raft.ErrUnavailable
	}
	return g.termAt(i), nil
}

func (g *Group) termAt(i uint64) uint64 {
	if i == g.compacted.Index {
		return g.compacted.Term
	}
	return g.locations[i-g.compacted.Index-1].term
}

// BytesSince returns the approximate size of the entries after index.
func (g *Group) BytesSince(index uint64) int64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.cumulativeBytesAt(g.lastIndex()) - g.cumulativeBytesAt(min(max(index, g.compacted.Index), g.lastIndex()))
}

// cumulativeBytesAt returns the cumulativeBytes of entry i, which may also be the last compacted entry.
func (g *Group) cumulativeBytesAt(i uint64) int64 {
	if i == g.compacted.Index {
		return g.compactedBytes
	}
	return g.locations[i-g.compacted.Index-1].cumulativeBytes
}

// publishRecord makes a record in seg visible to readers. The record must already have been applied to
// g.durableState. publishRecord fails only if entries that the record overwrites were compacted concurrently.
func (g *Group) publish(c *record, seg *segment, cacheLimit int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch c.kind {
	case recordEntries:
		if first := c.entries[0].GetIndex(); first <= g.compacted.Index {
			return fmt.Errorf("entries from index %d were being appended while the log was compacted to index %d", first, g.compacted.Index)
		}
		g.addEntries(c, seg, cacheLimit)
		if g.firstSegment == 0 {
			g.firstSegment = seg.seq
		}
	case recordReset:
		g.dropAll(c.pos)
		g.firstSegment = 0
	case recordCompact:
		if c.pos.Index > g.compacted.Index { // otherwise it is already visible to readers
			g.dropTo(c.pos)
		}
	case recordCheckpoint:
		g.initFromCheckpoint(c)
	}
	if c.hard != nil {
		g.hard = *c.hard
	}
	g.hard = g.hard.withMinCommit(g.compacted.Index)
	return nil
}

// setLatestHard sets the latest hard state, with a commit index of at least the compacted index.
func (g *Group) setLatestHard(hard hardState) {
	g.latestHard = hard.withMinCommit(g.recorded.compacted.Index)
}

// publishHard makes the latest hard state visible to readers, even if it is not on disk.
func (g *Group) publishHard() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hard = g.latestHard.withMinCommit(g.compacted.Index)
}

// initFromCheckpoint allocates placeholders for the entries that a checkpoint says the group has. This has an
// effect only in the first segment of a recovery; afterwards the entries exist.
func (g *Group) initFromCheckpoint(c *record) {
	if len(g.locations) == 0 && g.compacted == (Position{}) {
		g.compacted = c.pos
		g.locations = make([]entryLocation, c.lastIndex-c.pos.Index)
	}
}

func (g *Group) addEntries(c *record, seg *segment, cacheLimit int64) {
	g.dropFrom(c.entries[0].GetIndex())
	total := g.cumulativeBytesAt(g.lastIndex())
	for i, e := range c.entries {
		total += int64(c.extents[i].length)
		g.locations = append(g.locations, entryLocation{term: e.GetTerm(), seg: seg, cumulativeBytes: total, extent: c.extents[i]})
		g.cacheBytes += cacheCost(e)
	}
	g.cache = append(g.cache, c.entries...)
	n := 0
	for g.cacheBytes > cacheLimit {
		g.cacheBytes -= cacheCost(g.cache[n])
		n++
	}
	g.trimCache(n)
}

// trimCache evicts the n oldest entries. The caller must have subtracted them from entryCacheBytes.
func (g *Group) trimCache(n int) {
	clear(g.cache[:n])
	if n == len(g.cache) {
		n, g.cache = 0, g.cache[:0] // reuse the slice's capacity
	}
	g.cache = g.cache[n:]
}

// EvictCache evicts the entries up to index from the cache. They can still be read from disk.
func (g *Group) EvictCache(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	first := g.lastIndex() + 1 - uint64(len(g.cache))
	if index < first {
		return
	}
	n := min(int(index-first)+1, len(g.cache))
	for _, e := range g.cache[:n] {
		g.cacheBytes -= cacheCost(e)
	}
	g.trimCache(n)
}

func cacheCost(e *raftpb.Entry) int64 { return int64(len(e.Data)) + entryOverheadBytes }

// dropFrom discards entry i and all later entries.
func (g *Group) dropFrom(i uint64) {
	if i > g.lastIndex() {
		return
	}
	dropped := min(g.lastIndex()-i+1, uint64(len(g.cache)))
	kept := len(g.cache) - int(dropped)
	for _, e := range g.cache[kept:] {
		g.cacheBytes -= cacheCost(e)
	}
	clear(g.cache[kept:])
	g.cache = g.cache[:kept]
	g.locations = g.locations[:i-g.compacted.Index-1]
}

// dropTo discards the entries up to and including at.
func (g *Group) dropTo(at Position) {
	g.compactedBytes = g.cumulativeBytesAt(at.Index)
	g.locations = g.locations[at.Index-g.compacted.Index:]
	g.compacted = at
	surplus := max(0, len(g.cache)-len(g.locations))
	for _, e := range g.cache[:surplus] {
		g.cacheBytes -= cacheCost(e)
	}
	g.trimCache(surplus)
}

func (g *Group) dropAll(at Position) {
	g.compacted, g.locations, g.compactedBytes = at, nil, 0
	g.cache, g.cacheBytes = nil, 0
}

// compact hides the entries up to index from readers. If enqueue is set, the caller must add the group to
// Log.groupsWithPendingCompaction.
func (g *Group) compact(index uint64) (enqueue bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if index > g.lastIndex() {
		return false, fmt.Errorf("compact group %d to index %d, which is beyond its last index %d: %w", g.id, index, g.lastIndex(), raft.ErrUnavailable)
	}
	if index <= g.compacted.Index {
		return false, nil
	}
	g.dropTo(Position{Index: index, Term: g.termAt(index)})
	g.hard = g.hard.withMinCommit(index)
	enqueue = !g.compacting
	g.compacting = true
	return enqueue, nil
}

// Compacting reports whether a compaction is waiting for the next Append to record it and reclaim its space.
func (g *Group) Compacting() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.compacting
}

// takeCompaction returns the compacted position that readers see, and the first segment with an entry after
// it, or 0 if there is none.
func (g *Group) takeCompaction() (at Position, firstSegment uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.compacting = false
	if len(g.locations) > 0 {
		firstSegment = g.locations[0].seg.seq
	}
	return g.compacted, firstSegment
}
