package wal

import (
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// GroupID names a raft group within the process.
type GroupID uint32

// Position is an entry's index and term.
type Position struct{ Index, Term uint64 }

// entryOverheadBytes is about the memory of a cached entry without its data.
const entryOverheadBytes = 128

// Group is the log of one group. Its methods may run concurrently with everything
// except the log's Close. They see the changes of an Append once it returns.
type Group struct {
	id GroupID
	// holdsLog is the result of HoldsLog.
	holdsLog atomic.Bool

	// recorded is the state that a replay of the records on disk would give. newest is
	// the newest hard state, whose commit index may not be on disk yet. keepFrom is the
	// first segment with entries that recorded needs; 0: none. The goroutine in Append,
	// Open or Close owns all three.
	recorded state
	newest   hardState
	keepFrom uint64

	mu        sync.RWMutex // guards the fields below; never held across I/O
	hard      hardState
	compacted Position // at or after recorded.compacted
	// positions[i] is the position of entry compacted.Index+1+i. Invariant: no entry is
	// in an earlier segment than the one before it, since writing an entry again
	// removes all after it.
	positions []position
	// base is the total of the last compacted entry, see position.total.
	base int64
	// cache holds the newest entries, up to the last one.
	cache      []*raftpb.Entry
	cacheBytes int64
	// compacting: the group is in Log.compactions.
	compacting bool
}

// ID is the ID of the group.
func (g *Group) ID() GroupID { return g.id }

// position is the place of a stored entry.
type position struct {
	term  uint64
	seg   *segment // nil, during recovery only: the segment was removed
	total int64    // the size of all the group's entries up to this one
	place
}

// HardState returns the newest hard state; nil: there is none. The caller may change it.
func (g *Group) HardState() *raftpb.HardState {
	g.mu.RLock()
	defer g.mu.RUnlock()
	h := g.hard
	if h == (hardState{}) {
		return nil
	}
	return &raftpb.HardState{Term: &h.term, Vote: &h.vote, Commit: &h.commit}
}

// FirstIndex returns the index of the first entry. Without entries it is the index of
// the next one.
func (g *Group) FirstIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.compacted.Index + 1
}

// LastIndex returns the index of the last entry. Without entries it is FirstIndex-1.
func (g *Group) LastIndex() uint64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.lastIndex()
}

func (g *Group) lastIndex() uint64 { return g.compacted.Index + uint64(len(g.positions)) }

// Term returns the term of entry i, which may also be FirstIndex-1. The errors are
// raft.ErrCompacted and raft.ErrUnavailable.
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
	return g.positions[i-g.compacted.Index-1].term
}

// BytesSince is about the bytes of the entries after index.
func (g *Group) BytesSince(index uint64) int64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.totalAt(g.lastIndex()) - g.totalAt(min(max(index, g.compacted.Index), g.lastIndex()))
}

// totalAt returns position.total of entry i, which may also be the last compacted one.
func (g *Group) totalAt(i uint64) int64 {
	if i == g.compacted.Index {
		return g.base
	}
	return g.positions[i-g.compacted.Index-1].total
}

// publish lets readers see the change of a record in seg, which was applied to recorded
// before. It fails only if entries that the record replaces were compacted meanwhile.
func (g *Group) publish(c *change, seg *segment, cacheLimit int64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch c.kind {
	case recordEntries:
		if first := c.entries[0].GetIndex(); first <= g.compacted.Index {
			return fmt.Errorf("entries from index %d on were compacted up to %d while they were appended", first, g.compacted.Index)
		}
		g.addEntries(c, seg, cacheLimit)
		if g.keepFrom == 0 {
			g.keepFrom = seg.seq
		}
	case recordReset:
		g.dropAll(c.at)
		g.keepFrom = 0
	case recordCompact:
		if c.at.Index > g.compacted.Index { // otherwise readers see it already
			g.dropTo(c.at)
		}
	case recordCheckpoint:
		g.fillFrom(c)
	}
	if c.hard != nil {
		g.hard = *c.hard
	}
	g.hard = g.hard.atLeast(g.compacted.Index)
	return nil
}

// setNewest sets the newest hard state.
func (g *Group) setNewest(hard hardState) { g.newest = hard.atLeast(g.recorded.compacted.Index) }

// publishHard lets readers see the newest hard state, even if it is not on disk.
func (g *Group) publishHard() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hard = g.newest.atLeast(g.compacted.Index)
}

// fillFrom makes room for the entries that a group has according to a checkpoint. It
// does that only in the first segment of a recovery; later the entries are there.
func (g *Group) fillFrom(c *change) {
	if len(g.positions) == 0 && g.compacted == (Position{}) {
		g.compacted = c.at
		g.positions = make([]position, c.last-c.at.Index)
	}
}

func (g *Group) addEntries(c *change, seg *segment, cacheLimit int64) {
	g.dropFrom(c.entries[0].GetIndex())
	total := g.totalAt(g.lastIndex())
	for i, e := range c.entries {
		total += int64(c.places[i].length)
		g.positions = append(g.positions, position{term: e.GetTerm(), seg: seg, total: total, place: c.places[i]})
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

// trimCache removes the n oldest entries. The caller has subtracted them from cacheBytes.
func (g *Group) trimCache(n int) {
	clear(g.cache[:n])
	if n == len(g.cache) {
		n, g.cache = 0, g.cache[:0] // the next entries find room
	}
	g.cache = g.cache[n:]
}

// Uncache frees the memory of the entries up to index. They can still be read, from disk.
func (g *Group) Uncache(index uint64) {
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

// dropFrom forgets entry i and all after it.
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
	g.positions = g.positions[:i-g.compacted.Index-1]
}

// dropTo forgets the entries up to at.
func (g *Group) dropTo(at Position) {
	g.base = g.totalAt(at.Index)
	g.positions = g.positions[at.Index-g.compacted.Index:]
	g.compacted = at
	surplus := max(0, len(g.cache)-len(g.positions))
	for _, e := range g.cache[:surplus] {
		g.cacheBytes -= cacheCost(e)
	}
	g.trimCache(surplus)
}

func (g *Group) dropAll(at Position) {
	g.compacted, g.positions, g.base = at, nil, 0
	g.cache, g.cacheBytes = nil, 0
}

// compact removes the entries up to index for readers. list: the caller has to add the
// group to Log.compactions.
func (g *Group) compact(index uint64) (list bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if index > g.lastIndex() {
		return false, fmt.Errorf("compact group %d to index %d of %d: %w", g.id, index, g.lastIndex(), raft.ErrUnavailable)
	}
	if index <= g.compacted.Index {
		return false, nil
	}
	g.dropTo(Position{Index: index, Term: g.termAt(index)})
	g.hard = g.hard.atLeast(index)
	list = !g.compacting
	g.compacting = true
	return list, nil
}

// Compacting tells whether the next Append has yet to free what was compacted.
func (g *Group) Compacting() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.compacting
}

// takeCompaction returns the last compacted position that readers see, and the first
// segment with an entry after it; 0: there is none.
func (g *Group) takeCompaction() (at Position, keepFrom uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.compacting = false
	if len(g.positions) > 0 {
		keepFrom = g.positions[0].seg.seq
	}
	return g.compacted, keepFrom
}
