package mvcc

import "go.etcd.io/etcd/api/v3/mvccpb"

// An allocator and a copier give out memory for answers and events, with one allocation for
// many pieces. Memory that was given out is never used again. If somebody keeps a piece, all
// pieces of the same allocation stay in memory, so their number and size are limited.

const (
	// copyChunkLen is how much memory for copies is allocated at once. A copy of
	// ownCopyLen or more has an allocation of its own.
	copyChunkLen = 16 << 10
	ownCopyLen   = copyChunkLen / 4
	// maxAllocated is how many pairs or events are allocated at once, at most.
	maxAllocated = 64
)

// allocator gives out zero values from arrays. Each array is twice as long as the one
// before, so that a small answer does not take much memory.
type allocator[T any] struct {
	free []T
	size int
}

func (s *allocator[T]) next() *T {
	if len(s.free) == 0 {
		s.size = min(max(1, 2*s.size), maxAllocated)
		s.free = make([]T, s.size)
	}
	v := &s.free[0]
	s.free = s.free[1:]
	return v
}

// copier copies bytes into large chunks. Each chunk is twice as large as the one before,
// up to copyChunkLen, so that a store with few keys takes little memory.
type copier struct {
	chunk []byte
	size  int
}

// room makes a new chunk if the last one has no room for n bytes.
func (c *copier) room(n int) {
	if len(c.chunk) < n {
		c.size = min(max(2*c.size, 4*n, 512), copyChunkLen)
		c.chunk = make([]byte, c.size)
	}
}

func (c *copier) copy(b []byte) []byte {
	n := len(b)
	if n >= ownCopyLen {
		return append(make([]byte, 0, n), b...)
	}
	c.room(n)
	to := c.chunk[:n:n]
	c.chunk = c.chunk[n:]
	copy(to, b)
	return to
}

// row returns the row of a pair. From then on the pair's key and value lie in the row.
func (c *copier) row(kv *mvccpb.KeyValue) []byte {
	n := rowOverheadLen + len(kv.Key) + len(kv.Value)
	if n >= ownCopyLen {
		return appendRow(make([]byte, 0, n), kv)
	}
	c.room(n)
	row := appendRow(c.chunk[:0], kv)
	c.chunk = c.chunk[len(row):]
	return row[:len(row):len(row)]
}

// eventSlot is an event with its pair.
type eventSlot struct {
	event mvccpb.Event
	kv    mvccpb.KeyValue
}
