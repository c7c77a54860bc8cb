package wal

import "fmt"

// groupState is the result of replaying a group's records, without the entries themselves.
type groupState struct {
	hard      hardState
	compacted Position // the position before the first entry
	lastIndex uint64   // Invariant: lastIndex >= lastCompacted.Index
}

// apply applies a record to the state. If the record contradicts the state, it returns an error and changes
// nothing.
func (s *groupState) apply(c *record) error {
	next := *s
	if c.hard != nil {
		next.hard = *c.hard
	}
	switch c.kind {
	case recordEntries:
		first := c.entries[0].GetIndex()
		if first <= s.compacted.Index || first > s.lastIndex+1 {
			return fmt.Errorf("entries from index %d are not contiguous with a log of entries %d to %d", first, s.compacted.Index+1, s.lastIndex)
		}
		next.lastIndex = first + uint64(len(c.entries)) - 1
	case recordReset:
		next.compacted, next.lastIndex = c.pos, c.pos.Index
	case recordCompact:
		if c.pos.Index < s.compacted.Index || c.pos.Index > s.lastIndex {
			return fmt.Errorf("compaction to index %d is outside a log of entries %d to %d", c.pos.Index, s.compacted.Index+1, s.lastIndex)
		}
		next.compacted = c.pos
	case recordCheckpoint:
		next.compacted, next.lastIndex = c.pos, c.lastIndex
		if *s != (groupState{}) && next != *s {
			return fmt.Errorf("the checkpoint has state %+v, but the preceding records result in %+v", next, *s)
		}
	}
	next.hard = next.hard.withMinCommit(next.compacted.Index)
	*s = next
	return nil
}

// checkpoint returns a checkpoint record of this state.
func (s *groupState) checkpoint(g GroupID) record {
	c := record{kind: recordCheckpoint, group: g, pos: s.compacted, lastIndex: s.lastIndex}
	if s.hard != (hardState{}) {
		hard := s.hard
		c.hard = &hard
	}
	return c
}

// withMinCommit raises the commit index to the compacted index. Compacted entries were committed, and Raft
// rejects a hard state with a lower commit index.
func (h hardState) withMinCommit(compacted uint64) hardState {
	if h != (hardState{}) {
		h.commit = max(h.commit, compacted)
	}
	return h
}
