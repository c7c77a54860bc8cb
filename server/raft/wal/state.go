package wal

import "fmt"

// groupState is the result of replaying a group's records, without the entries themselves.
type state struct {
	hard      hardState
	compacted Position // the position before the first entry
	last      uint64   // Invariant: last >= compacted.Index
}

// apply applies a record to the state. If the record contradicts the state, it returns an error and changes
// nothing.
func (s *state) apply(c *change) error {
	next := *s
	if c.hard != nil {
		next.hard = *c.hard
	}
	switch c.kind {
	case recordEntries:
		first := c.entries[0].GetIndex()
		if first <= s.compacted.Index || first > s.last+1 {
			return fmt.Errorf("entries from index %d are not contiguous with a log of entries %d to %d", first, s.compacted.Index+1, s.last)
		}
		next.last = first + uint64(len(c.entries)) - 1
	case recordReset:
		next.compacted, next.last = c.at, c.at.Index
	case recordCompact:
		if c.at.Index < s.compacted.Index || c.at.Index > s.last {
			return fmt.Errorf("compaction to index %d is outside a log of entries %d to %d", c.at.Index, s.compacted.Index+1, s.last)
		}
		next.compacted = c.at
	case recordCheckpoint:
		next.compacted, next.last = c.at, c.last
		if *s != (state{}) && next != *s {
			return fmt.Errorf("the checkpoint has state %+v, but the preceding records result in %+v", next, *s)
		}
	}
	next.hard = next.hard.atLeast(next.compacted.Index)
	*s = next
	return nil
}

// checkpoint returns a checkpoint record of this state.
func (s *state) checkpoint(g GroupID) change {
	c := change{kind: recordCheckpoint, group: g, at: s.compacted, last: s.last}
	if s.hard != (hardState{}) {
		hard := s.hard
		c.hard = &hard
	}
	return c
}

// withMinCommit raises the commit index to the compacted index. Compacted entries were committed, and Raft
// rejects a hard state with a lower commit index.
func (h hardState) atLeast(compacted uint64) hardState {
	if h != (hardState{}) {
		h.commit = max(h.commit, compacted)
	}
	return h
}
