package mvcc

import "go.etcd.io/etcd/api/v3/mvccpb"

// slabAllocator and chunkedByteCopier serve many small objects for responses and events from one allocation.
// They never reuse memory. Retaining one object retains its whole allocation, so the allocations are kept
// small.

const (
	// copyChunkLen is the maximum size of a chunkedByteCopier's chunk. A copy of at least separateCopyLen
	// bytes gets its own allocation.
	copyChunkLen    = 16 << 10
	separateCopyLen = copyChunkLen / 4
	// maxSlabLen is the maximum number of key-value pairs or events in one allocation.
	maxSlabLen = 64
)

// allocator hands out zero values from slabs. Slabs double in size, so that a small response uses little
// memory.
type allocator[T any] struct {
	free []T
	size int
}

func (s *allocator[T]) next() *T {
	if len(s.free) == 0 {
		s.size = min(max(1, 2*s.size), maxSlabLen)
		s.free = make([]T, s.size)
	}
	v := &s.free[0]
	s.free = s.free[1:]
	return v
}

// copier copies bytes into shared chunks. Chunks double in size up to copyChunkLen, so that a store with few
// keys uses little memory.
type copier struct {
	chunk []byte
	size  int
}

// ensureCapacity allocates a new chunk if the current one has fewer than n bytes free.
func (c *copier) ensureCapacity(n int) {
	if len(c.chunk) < n {
		c.size = min(max(2*c.size, 4*n, 512), copyChunkLen)
		c.chunk = make([]byte, c.size)
	}
}

func (c *copier) copy(b []byte) []byte {
	n := len(b)
	if n >= separateCopyLen {
		return append(make([]byte, 0, n), b...)
	}
	c.ensureCapacity(n)
	to := c.chunk[:n:n]
	c.chunk = c.chunk[n:]
	copy(to, b)
	return to
}

// encodeRow returns the encoded row of kv, and makes kv's key and value alias it.
func (c *copier) encodeRow(kv *mvccpb.KeyValue) []byte {
	n := rowOverheadLen + len(kv.Key) + len(kv.Value)
	if n >= separateCopyLen {
		return appendRow(make([]byte, 0, n), kv)
	}
	c.ensureCapacity(n)
	row := appendRow(c.chunk[:0], kv)
	c.chunk = c.chunk[len(row):]
	return row[:len(row):len(row)]
}

// eventSlot lets an event and its key-value pair share one allocation.
type eventSlot struct {
	event mvccpb.Event
	kv    mvccpb.KeyValue
}
