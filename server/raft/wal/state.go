package wal

import "fmt"

// groupLogState is the result of replaying a group's records, without the entries themselves.
type groupLogState struct {
	hardState     hardState
	lastCompacted Position // index and term of the entry just before the first one in the log
	lastIndex     uint64   // Invariant: lastIndex >= lastCompacted.Index
}

// applyRecord applies a record to the state. If the record contradicts the state, it returns an error and changes
// nothing.
func (s *groupLogState) applyRecord(c *record) error {
	next := *s
	if c.hardState != nil {
		next.hardState = *c.hardState
	}
	switch c.kind {
	case recordEntries:
		first := c.entries[0].GetIndex()
		if first <= s.lastCompacted.Index || first > s.lastIndex+1 {
			return fmt.Errorf("entries from index %d are not contiguous with a log of entries %d to %d", first,
				s.lastCompacted.Index+1, s.lastIndex)
		}
		next.lastIndex = first + uint64(len(c.entries)) - 1
	case recordReset:
		next.lastCompacted = c.logPosition
		next.lastIndex = c.logPosition.Index
	case recordCompact:
		if c.logPosition.Index < s.lastCompacted.Index || c.logPosition.Index > s.lastIndex {
			return fmt.Errorf("cannot compact to index %d: the log contains entries %d to %d", c.logPosition.Index,
				s.lastCompacted.Index+1, s.lastIndex)
		}
		next.lastCompacted = c.logPosition
	case recordCheckpoint:
		next.lastCompacted = c.logPosition
		next.lastIndex = c.lastIndex
		if *s != (groupLogState{}) && next != *s {
			return fmt.Errorf("the checkpoint record has log state %+v, but replaying the preceding records results in %+v", next, *s)
		}
	}
	next.hardState = next.hardState.withMinCommitIndex(next.lastCompacted.Index)
	*s = next
	return nil
}

// newCheckpointRecord returns a checkpoint record for group g, which holds the group's hard state and index
// range so that recovery does not need older segments.
func (s *groupLogState) newCheckpointRecord(g GroupID) record {
	c := record{kind: recordCheckpoint, groupID: g, logPosition: s.lastCompacted, lastIndex: s.lastIndex}
	if s.hardState != (hardState{}) {
		hard := s.hardState
		c.hardState = &hard
	}
	return c
}

// withMinCommitIndex returns h with a commit index of at least compacted, the index of the last compacted
// entry. Compacted entries were committed, and Raft rejects a hard state with a lower commit index.
func (h hardState) withMinCommitIndex(compacted uint64) hardState {
	if h != (hardState{}) {
		h.commit = max(h.commit, compacted)
	}
	return h
}
