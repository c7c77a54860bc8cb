package memory

import (
	"slices"
	"sort"
	"sync"
)

// snapshotSet tracks the sequence numbers of the open snapshots.
type snapshotSet struct {
	mu sync.Mutex
	// refCountsInSeqOrder is in ascending order. Snapshots with the same sequence number share an element.
	refCountsInSeqOrder []snapshotRefCount
}

type snapshotRefCount struct {
	batchSeq uint64
	refCount int
}

// add registers a snapshot at the latest sequence number. The caller must hold the engine's read lock, so
// that no batch is being applied.
func (s *snapshotSet) add(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.refCountsInSeqOrder); n > 0 && s.refCountsInSeqOrder[n-1].batchSeq == seq {
		s.refCountsInSeqOrder[n-1].refCount++
		return
	}
	s.refCountsInSeqOrder = append(s.refCountsInSeqOrder, snapshotRefCount{seq, 1})
}

func (s *snapshotSet) remove(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.lowerBound(seq)
	if s.refCountsInSeqOrder[i].refCount--; s.refCountsInSeqOrder[i].refCount == 0 {
		s.refCountsInSeqOrder = slices.Delete(s.refCountsInSeqOrder, i, i+1)
	}
}

// lowerBound returns the index of the first open sequence number that is at least seq.
func (s *snapshotSet) lowerBound(seq uint64) int {
	return sort.Search(len(s.refCountsInSeqOrder), func(i int) bool { return s.refCountsInSeqOrder[i].batchSeq >= seq })
}

// appendOpenSeqs appends the open sequence numbers to dst, for use by Apply. No snapshot can be opened during an Apply.
// If one is closed meanwhile, its rows are retained slightly longer.
func (s *snapshotSet) appendOpenSeqs(dst []uint64) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.refCountsInSeqOrder {
		dst = append(dst, o.batchSeq)
	}
	return dst
}
