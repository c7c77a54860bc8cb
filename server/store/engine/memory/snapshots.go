package memory

import (
	"slices"
	"sort"
	"sync"
)

// snapshotSet tracks the sequence numbers of the open snapshots.
type snapshotSet struct {
	mu sync.Mutex
	// open is in ascending order. Snapshots with the same sequence number share an element.
	open []openSeq
}

type openSeq struct {
	seq  uint64
	refs int
}

// add registers a snapshot at the latest sequence number. The caller must hold the engine's read lock, so
// that no batch is being applied.
func (s *snapshotSet) add(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.open); n > 0 && s.open[n-1].seq == seq {
		s.open[n-1].refs++
		return
	}
	s.open = append(s.open, openSeq{seq, 1})
}

func (s *snapshotSet) remove(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.lowerBound(seq)
	if s.open[i].refs--; s.open[i].refs == 0 {
		s.open = slices.Delete(s.open, i, i+1)
	}
}

// lowerBound returns the index of the first open sequence number that is at least seq.
func (s *snapshotSet) lowerBound(seq uint64) int {
	return sort.Search(len(s.open), func(i int) bool { return s.open[i].seq >= seq })
}

// list appends the open sequence numbers to dst, for use by Apply. No snapshot can be opened during an Apply.
// If one is closed meanwhile, its rows are retained slightly longer.
func (s *snapshotSet) list(dst []uint64) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.open {
		dst = append(dst, o.seq)
	}
	return dst
}
