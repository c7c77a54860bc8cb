package memory

import (
	"slices"
	"sort"
	"sync"
)

// snapshotSet tracks the open snapshots by the sequence number of the last batch that each can see.
type snapshotSet struct {
	mu sync.Mutex
	// sortedRefCounts counts the open snapshots at each batch sequence number, in ascending order of
	// sequence number.
	sortedRefCounts []snapshotRefCount
}

type snapshotRefCount struct {
	batchSeq uint64
	refCount int
}

// add registers a newly opened snapshot. seq must be the sequence number of the latest batch. The caller must
// hold the engine's read lock, so that no batch is being applied.
func (s *snapshotSet) add(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.sortedRefCounts); n > 0 && s.sortedRefCounts[n-1].batchSeq == seq {
		s.sortedRefCounts[n-1].refCount++
		return
	}
	s.sortedRefCounts = append(s.sortedRefCounts, snapshotRefCount{seq, 1})
}

func (s *snapshotSet) remove(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.lowerBound(seq)
	if s.sortedRefCounts[i].refCount--; s.sortedRefCounts[i].refCount == 0 {
		s.sortedRefCounts = slices.Delete(s.sortedRefCounts, i, i+1)
	}
}

// lowerBound returns the index of the first element of sortedRefCounts whose sequence number is at least
// seq.
func (s *snapshotSet) lowerBound(seq uint64) int {
	return sort.Search(len(s.sortedRefCounts), func(i int) bool { return s.sortedRefCounts[i].batchSeq >= seq })
}

// appendOpenSeqs appends the sequence numbers of all open snapshots to dst, so that Apply can decide which
// old row versions to keep. No snapshot can be opened during Apply. One may be closed, but that only delays
// freeing its row versions.
func (s *snapshotSet) appendOpenSeqs(dst []uint64) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.sortedRefCounts {
		dst = append(dst, o.batchSeq)
	}
	return dst
}
