package engine

// maxRetainedScratchBytes limits the memory that a ScratchAllocator retains after Reset.
const maxScratchBytes = 4 << 20

// Scratch is a reusable allocator for values that the reader does not retain. It is not safe for concurrent
// use. The zero value is ready to use.
type Scratch struct {
	// blocks holds all allocated memory. blocks[:usedBlockCount] have been handed out since the last Reset.
	blocks [][]byte
	used   int
}

// Alloc returns n bytes with undefined contents. A nil ScratchAllocator allocates new memory.
func (s *Scratch) Alloc(n int) []byte {
	if s == nil {
		return make([]byte, n)
	}
	for i := s.used; i < len(s.blocks); i++ {
		if cap(s.blocks[i]) >= n {
			b := s.blocks[i]
			s.blocks[i], s.blocks[s.used] = s.blocks[s.used], b
			s.used++
			return b[:n]
		}
	}
	b := make([]byte, n)
	s.blocks = append(s.blocks, b)
	last := len(s.blocks) - 1
	s.blocks[last], s.blocks[s.used] = s.blocks[s.used], b
	s.used++
	return b
}

// Reset reclaims all memory that Alloc has returned.
func (s *Scratch) Reset() {
	size := 0
	for i, b := range s.blocks {
		if size += cap(b); size > maxScratchBytes {
			clear(s.blocks[i:])
			s.blocks = s.blocks[:i]
			break
		}
	}
	s.used = 0
}
