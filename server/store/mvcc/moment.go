package mvcc

// Moment is a point between two changes, which may belong to the same command. It lets another goroutine
// read later what a command would have read at that point.
type Moment struct {
	s *Store
	// next is the change that follows the moment.
	next Revision
}

// Now returns the moment after all staged changes. It can be read once the batch is published.
func (w *Writer) Now() Moment { return Moment{w.s, Revision{Main: w.rev + 1, Sub: w.sub}} }

// Range returns the pairs that Writer.Range would have returned at the moment. A later compaction does not
// matter until CompactStep begins with it. From then on, the error is ErrCompacted.
func (m Moment) Range(key, end []byte, o RangeOptions) (RangeResult, error) {
	s, rev := m.s, o.Rev
	s.mu.RLock()
	v := view{store: s, current: s.published.Load()}
	if rev <= 0 {
		if rev = m.next.Main - 1; m.next.Sub > 0 {
			v.before = m.next
		}
	}
	if rev < s.SweptTo() {
		s.mu.RUnlock()
		return RangeResult{}, ErrCompacted
	}
	defer s.pin().unpin()
	return v.read(key, end, rev, o)
}
