package engine

// maxRetainedScratchBytes limits the memory that a ScratchAllocator retains after Reset.
const maxRetainedScratchBytes = 4 << 20

// ScratchAllocator provides reusable memory for values that the caller of GetMany needs only briefly. It is
// not safe for concurrent use. The zero value is ready to use.
type ScratchAllocator struct {
	// blocks holds all allocated memory. blocks[:usedBlockCount] have been handed out since the last Reset.
	blocks         [][]byte
	usedBlockCount int
}

// Alloc returns n bytes with undefined contents. A nil ScratchAllocator allocates new memory.
func (s *ScratchAllocator) Alloc(n int) []byte {
	if s == nil {
		return make([]byte, n)
	}
	for i := s.usedBlockCount; i < len(s.blocks); i++ {
		if cap(s.blocks[i]) >= n {
			b := s.blocks[i]
			s.blocks[i], s.blocks[s.usedBlockCount] = s.blocks[s.usedBlockCount], b
			s.usedBlockCount++
			return b[:n]
		}
	}
	b := make([]byte, n)
	s.blocks = append(s.blocks, b)
	last := len(s.blocks) - 1
	s.blocks[last], s.blocks[s.usedBlockCount] = s.blocks[s.usedBlockCount], b
	s.usedBlockCount++
	return b
}

// Reset makes all memory that Alloc has returned available for reuse. The caller must no longer use that
// memory.
func (s *ScratchAllocator) Reset() {
	size := 0
	for i, b := range s.blocks {
		if size += cap(b); size > maxRetainedScratchBytes {
			clear(s.blocks[i:])
			s.blocks = s.blocks[:i]
			break
		}
	}
	s.usedBlockCount = 0
}
