package keyindex

// slabChunk is the type of the arrays in which a slab stores its values. Large value types use the short
// array, so that an index with few keys uses little memory.
type slabChunk[T any] interface{ ~[292]T | ~[256]T | ~[4]T }

// slab stores values of one type and addresses them by ID, starting at 1, so the garbage collector has no
// pointers to follow. Chunks never move, so a *T stays valid when values are added.
type slab[T any, C slabChunk[T]] struct {
	chunks []*C
	// freeIDSegments is a stack of released IDs. It is split into segments because growing one long slice
	// would copy it while the index is locked. Only the last segment has fewer than idsPerFreeListSegment
	// IDs.
	freeIDSegments [][]uint32
	// maxAllocatedID is the highest ID allocated so far. Invariant: maxAllocatedID < len(chunks)*len(C).
	maxAllocatedID uint32
}

// idsPerFreeListSegment is the number of IDs per segment of the free list.
const idsPerFreeListSegment = 4 << 10

func (s *slab[T, C]) at(id uint32) *T {
	var c C
	n := uint32(len(c))
	return &(*s.chunks[id/n])[id%n]
}

// allocate creates a zero value and returns its ID.
func (s *slab[T, C]) allocate() uint32 {
	if n := len(s.freeIDSegments); n > 0 {
		part := s.freeIDSegments[n-1]
		id := part[len(part)-1]
		if s.freeIDSegments[n-1] = part[:len(part)-1]; len(part) == 1 {
			s.freeIDSegments[n-1] = nil
			s.freeIDSegments = s.freeIDSegments[:n-1]
		}
		return id
	}
	s.maxAllocatedID++
	var c C
	if int(s.maxAllocatedID)/len(c) >= len(s.chunks) {
		s.chunks = append(s.chunks, new(C))
	}
	return s.maxAllocatedID
}

// release frees a value, so that allocate can reuse its ID.
func (s *slab[T, C]) release(id uint32) {
	var zero T
	*s.at(id) = zero
	n := len(s.freeIDSegments)
	if n == 0 || len(s.freeIDSegments[n-1]) == idsPerFreeListSegment {
		s.freeIDSegments = append(s.freeIDSegments, nil)
		n++
	}
	s.freeIDSegments[n-1] = append(s.freeIDSegments[n-1], id)
}

// count returns the number of values.
func (s *slab[T, C]) count() int {
	n := len(s.freeIDSegments)
	if n == 0 {
		return int(s.maxAllocatedID)
	}
	return int(s.maxAllocatedID) - (n-1)*idsPerFreeListSegment - len(s.freeIDSegments[n-1])
}
