package mvcc

// ReadPoint is a position between two changes, possibly within one command. It lets another goroutine read
// later what the command would have read at that position.
type ReadPoint struct {
	s *Store
	// next is the first change after the read point.
	next Revision
}

// ReadPoint returns the position after all staged changes. It can be read once the batch is published.
func (w *Writer) ReadPoint() ReadPoint { return ReadPoint{w.s, Revision{Main: w.rev + 1, Sub: w.sub}} }

// Range returns what Writer.Range would have returned at the read point. A later compaction has no effect
// until CompactStep starts on it; from then on, Range returns ErrCompacted.
func (m ReadPoint) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s, rev := m.s, o.Rev
	s.mu.RLock()
	v := view{store: s, current: s.published.Load()}
	if rev <= 0 {
		if rev = m.next.Main - 1; m.next.Sub > 0 {
			v.before = m.next
		}
	}
	if rev < s.OldestRetainedRev() {
		s.mu.RUnlock()
		return RangeResult{}, ErrCompacted
	}
	defer s.pin().unpin()
	return v.read(key, end, rev, o)
}
