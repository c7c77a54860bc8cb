package engine

// maxScratchBytes bounds the memory that a Scratch keeps after Reset.
const maxScratchBytes = 4 << 20

// Scratch is reusable memory for values that the reader does not keep. One goroutine at a
// time uses it. The zero value is empty.
type Scratch struct {
	// blocks is all of its memory. The first used blocks were taken since Reset.
	blocks [][]byte
	used   int
}

// Take returns n bytes with undefined contents. With a nil Scratch they are new memory.
func (s *Scratch) Take(n int) []byte {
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

// Reset takes back all memory that Take has returned.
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
