package mvcc

// ReadPoint is a position between two changes, possibly within one command. It lets another goroutine read
// later what the command would have read at that position.
type ReadPoint struct {
	store *Store
	// nextChangeRev is the first change after the read point.
	nextChangeRev Revision
}

// ReadPoint returns the position after all staged changes. It can be read once the batch is published.
func (w *Writer) ReadPoint() ReadPoint {
	return ReadPoint{w.store, Revision{Main: w.rev + 1, Sub: w.nextSubRev}}
}

// Range returns what Writer.Range would have returned at the read point. A later compaction has no effect
// until CompactStep starts on it; from then on, Range returns ErrCompacted.
func (m ReadPoint) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s, rev := m.store, o.Rev
	s.mu.RLock()
	v := readView{store: s, currentRev: s.publishedRev.Load()}
	if rev <= 0 {
		if rev = m.nextChangeRev.Main - 1; m.nextChangeRev.Sub > 0 {
			v.readBeforeRev = m.nextChangeRev
		}
	}
	if rev < s.OldestRetainedRev() {
		s.mu.RUnlock()
		return RangeResult{}, ErrCompacted
	}
	defer s.pinReader().unpin()
	return v.read(key, end, rev, o)
}
