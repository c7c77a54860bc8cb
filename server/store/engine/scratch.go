package engine

// maxRetainedScratchBytes limits the memory that a ScratchAllocator retains after Reset.
const maxRetainedScratchBytes = 4 << 20

// ScratchAllocator provides reusable memory for values that the caller of GetMany needs only briefly. It is
// not safe for concurrent use. The zero value is ready to use.
type ScratchAllocator struct {
	// block is the newest allocation, of which the first usedBytes have been handed out since the last Reset.
	// Each block is larger than the previous one, so that one block soon serves all calls between two Resets.
	block     []byte
	usedBytes int
}

// Alloc returns a non-nil slice of n bytes with undefined contents. A nil ScratchAllocator allocates new memory.
func (s *ScratchAllocator) Alloc(n int) []byte {
	if s == nil || n == 0 || n > maxRetainedScratchBytes {
		return make([]byte, n)
	}
	if n > len(s.block)-s.usedBytes {
		s.block = make([]byte, min(max(n, 2*len(s.block)), maxRetainedScratchBytes))
		s.usedBytes = 0
	}
	s.usedBytes += n
	return s.block[s.usedBytes-n : s.usedBytes : s.usedBytes]
}

// Reset makes the memory that Alloc has returned available for reuse. The caller must no longer use that
// memory.
func (s *ScratchAllocator) Reset() { s.usedBytes = 0 }
