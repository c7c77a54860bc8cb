package mvcc

import "go.etcd.io/etcd/api/v3/mvccpb"

// slabAllocator and chunkedByteCopier serve many small objects for responses and events from one allocation.
// They never reuse memory. Retaining one object retains its whole allocation, so the allocations are kept
// small.

const (
	// maxCopyChunkBytes is the maximum size of the chunks that a chunkedByteCopier copies into.
	maxCopyChunkBytes = 16 << 10
	// minSeparateCopyBytes is the size from which a copy gets its own allocation instead of a part of a
	// chunk.
	minSeparateCopyBytes = maxCopyChunkBytes / 4
	// maxObjectsPerSlab is the maximum number of key-value pairs or events in one allocation.
	maxObjectsPerSlab = 64
)

// slabAllocator hands out zero values from slabs. Slabs double in size, so that a small response uses little
// memory.
type slabAllocator[T any] struct {
	unusedObjects []T
	slabLen       int
}

func (s *slabAllocator[T]) allocate() *T {
	if len(s.unusedObjects) == 0 {
		s.slabLen = min(max(1, 2*s.slabLen), maxObjectsPerSlab)
		s.unusedObjects = make([]T, s.slabLen)
	}
	v := &s.unusedObjects[0]
	s.unusedObjects = s.unusedObjects[1:]
	return v
}

// chunkedByteCopier copies bytes into shared chunks. Chunks double in size up to maxCopyChunkBytes, so that a
// store with few keys uses little memory.
type chunkedByteCopier struct {
	currentChunk []byte
	chunkBytes   int
}

// ensureCapacity allocates a new chunk if the current one has fewer than n bytes free.
func (c *chunkedByteCopier) ensureCapacity(n int) {
	if len(c.currentChunk) < n {
		c.chunkBytes = min(max(2*c.chunkBytes, 4*n, 512), maxCopyChunkBytes)
		c.currentChunk = make([]byte, c.chunkBytes)
	}
}

func (c *chunkedByteCopier) copy(b []byte) []byte {
	n := len(b)
	if n >= minSeparateCopyBytes {
		return append(make([]byte, 0, n), b...)
	}
	c.ensureCapacity(n)
	to := c.currentChunk[:n:n]
	c.currentChunk = c.currentChunk[n:]
	copy(to, b)
	return to
}

// encodeRow returns the protobuf encoding of kv, and points kv's key and value into the returned bytes.
func (c *chunkedByteCopier) encodeRow(kv *mvccpb.KeyValue) []byte {
	n := maxRowOverheadBytes + len(kv.Key) + len(kv.Value)
	if n >= minSeparateCopyBytes {
		return appendRow(make([]byte, 0, n), kv)
	}
	c.ensureCapacity(n)
	row := appendRow(c.currentChunk[:0], kv)
	c.currentChunk = c.currentChunk[len(row):]
	return row[:len(row):len(row)]
}

// eventWithKV lets an event and its key-value pair share one allocation.
type eventWithKV struct {
	event mvccpb.Event
	kv    mvccpb.KeyValue
}
