package mvcc

// ReadPoint is a position in the store's history, possibly between two operations of one transaction. It lets
// another goroutine read later what the transaction would have read at that position.
type ReadPoint struct {
	store *Store
	// nextChangeRev is the first change after the read point.
	nextChangeRev Revision
}

// ReadPoint returns the position in the history after all changes that the writer has made so far. Reading at
// that position is possible only after Publish.
func (w *Writer) ReadPoint() ReadPoint {
	return ReadPoint{w.store, Revision{Main: w.rev + 1, Sub: w.nextSubRev}}
}

// Range returns what Writer.Range would have returned when the ReadPoint was created. That works even if the
// revision has since been compacted, until CompactStep starts on that compaction; from then on, Range returns
// ErrCompacted.
func (m ReadPoint) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s := m.store
	rev := o.Rev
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
	return s.failIfRetired(v.read(key, end, rev, o))
}
