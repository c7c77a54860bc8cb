package keyindex

// chunkOf is a chunk of a slab: many small values, or a few large ones, so that an index
// with few keys takes little memory.
type chunkOf[T any] interface{ ~[256]T | ~[4]T }

// slab holds values of the same size, without pointers. Their numbers start at 1. The values
// lie in chunks that never move, so a *T stays valid when others are added. The garbage
// collector has no pointers to follow.
type slab[T any, C chunkOf[T]] struct {
	chunks []*C
	// free holds the numbers that were given back, the last one first out. Only its last part has
	// fewer than freePart numbers. So a long list is never copied while readers wait.
	free [][]uint32
	// used is the number given out last. Invariant: used < len(chunks)*len(C).
	used uint32
}

// freePart is how many numbers a part of the free list has.
const freePart = 4 << 10

func (s *slab[T, C]) at(id uint32) *T {
	var c C
	n := uint32(len(c))
	return &(*s.chunks[id/n])[id%n]
}

// add returns the number of a new zero value.
func (s *slab[T, C]) add() uint32 {
	if n := len(s.free); n > 0 {
		part := s.free[n-1]
		id := part[len(part)-1]
		if s.free[n-1] = part[:len(part)-1]; len(part) == 1 {
			s.free[n-1] = nil
			s.free = s.free[:n-1]
		}
		return id
	}
	s.used++
	var c C
	if int(s.used)/len(c) >= len(s.chunks) {
		s.chunks = append(s.chunks, new(C))
	}
	return s.used
}

// drop frees a value; add may use its number again.
func (s *slab[T, C]) drop(id uint32) {
	var zero T
	*s.at(id) = zero
	n := len(s.free)
	if n == 0 || len(s.free[n-1]) == freePart {
		s.free = append(s.free, nil)
		n++
	}
	s.free[n-1] = append(s.free[n-1], id)
}

// count returns the number of values.
func (s *slab[T, C]) count() int {
	n := len(s.free)
	if n == 0 {
		return int(s.used)
	}
	return int(s.used) - (n-1)*freePart - len(s.free[n-1])
}
