package memory

import (
	"encoding/binary"
	"sync/atomic"
)

const (
	// firstChunkBytes is the size of an arena's first chunk. Later chunks double in size, up to chunkBytes.
	firstChunkBytes, chunkBytes = 4 << 10, 256 << 10
	// dedicatedChunkBytes is the row size from which a row gets its own chunk.
	dedicatedChunkBytes = chunkBytes / 8
	// maxHeaderBytes is the maximum size of a row, excluding its key and value.
	maxHeaderBytes = 2 * binary.MaxVarintLen64
)

// location is the position of a row's bytes in an arena.
type location struct{ chunk, at uint32 }

// allocation is the location and encoded size of a row in an arena.
type allocation struct {
	location
	size int
}

// rowArena stores the bytes of a space's rows in large chunks, so that the garbage collector sees millions of
// rows as a few pointer-free objects. Written bytes are immutable, so readers can retain slices of them
// without a lock; such slices keep the chunk alive. When too few rows of a chunk are still live,
// versionedTable.evacuateSparseChunks moves them to another chunk, as in a log-structured file system.
//
//	row      = full | revision
//	full     = key length<<2 uvarint | value length uvarint | key | value
//	revision = main<<2 + 1 uvarint | value length uvarint | value
//	         | main<<2 + 2 uvarint | sub uvarint | value length uvarint | value
//
// In a revision row, main is the zigzag-encoded difference between the key's main revision and the chunk's.
// All revision rows of a chunk have the same prefix. sub is revisionKey.subRevisionAndTombstone, which is 0
// in the first form.
//
// The writer appends rows concurrently with readers. Readers access only rows that they found in the tree,
// and the writer holds the engine's lock when it inserts a row there.
type arena struct {
	// chunks is replaced whenever a chunk is added. Readers may keep using the old slice.
	chunks atomic.Pointer[[]chunk]
	// bytes is the total size of all chunks.
	bytes atomic.Int64

	// Only the writer uses the fields below.

	// freeChunks holds the indexes of freed chunks, for reuse.
	freeChunks []uint32
	// active is the index of the chunk to which rows are appended.
	active uint32
	// sparse holds the indexes of the chunks to evacuate, without duplicates.
	sparse []uint32
	// nextChunk receives the memory for the next chunk from a short-lived goroutine. It is nil while the
	// arena is small.
	nextChunk chan []byte
}

// chunk is a large block of memory for rows.
type chunk struct {
	data []byte
	// baseMainRevision and baseKeyPrefix come from the chunk's first revision key. hasBaseRevision is true
	// once there is such a key.
	main    uint64
	prefix  uint32
	hasBase bool
	// Only the writer uses the fields below. isQueuedForEvacuation is true while the chunk is in
	// rowArena.sparseChunkIndexes. usedBytes is the size of all rows, and liveBytes is the size of those that
	// are not garbage. Invariant: 0 <= liveBytes <= usedBytes <= len(data).
	queued     bool
	used, live int
}

const (
	formFull = iota
	formMain
	formSub
	formBits = 2
)

func newArena() *arena {
	h := &arena{}
	h.chunks.Store(&[]chunk{})
	return h
}

func (h *arena) chunk(chunkIndex uint32) *chunk { return &(*h.chunks.Load())[chunkIndex] }

// put appends a row and returns its location.
func (h *arena) put(key, value []byte) allocation {
	size := maxHeaderBytes + len(key) + len(value)
	p := location{chunk: h.active}
	if size >= dedicatedChunkBytes {
		p.chunk = h.addChunk(size)
	} else if len(*h.chunks.Load()) == 0 || size > len(h.chunk(h.active).data)-h.chunk(h.active).used {
		previous := h.active
		h.active = h.addChunk(max(size, h.nextChunkBytes()))
		p.chunk = h.active
		h.checkOccupancy(previous) // checkOccupancy skipped this chunk while it was active
	}
	c := h.chunk(p.chunk)
	p.at = uint32(c.used)
	n := len(c.appendRow(c.data[c.used:c.used], key, value))
	c.used += n
	c.live += n
	if h.nextChunk == nil && len(c.data) == chunkBytes {
		h.preallocate()
	}
	return allocation{p, n}
}

// appendRow appends the encoded row to b.
func (c *chunk) appendRow(b, key, value []byte) []byte {
	n, compact := parseRevisionKey(key)
	if compact && !c.hasBase {
		c.main, c.prefix, c.hasBase = n.main, n.prefix, true
	}
	delta := zigzag(n.main - c.main)
	if compact = compact && n.prefix == c.prefix && delta < 1<<(64-formBits); !compact {
		b = binary.AppendUvarint(b, uint64(len(key))<<formBits)
		b = binary.AppendUvarint(b, uint64(len(value)))
		return append(append(b, key...), value...)
	}
	if n.sub == 0 {
		b = binary.AppendUvarint(b, delta<<formBits|formMain)
	} else {
		b = binary.AppendUvarint(b, delta<<formBits|formSub)
		b = binary.AppendUvarint(b, n.sub)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func zigzag(d uint64) uint64   { return d<<1 ^ uint64(int64(d)>>63) }
func unzigzag(z uint64) uint64 { return z>>1 ^ -(z & 1) }

// row returns the key and value at p, and the row's encoded size. The value is never nil. The key may be
// stored in buf.
func (h *arena) row(p location, buf *keyBuffer) (key, value []byte, size int) {
	c := h.chunk(p.chunk)
	b := c.data[p.at:]
	head, n := binary.Uvarint(b)
	if head&(1<<formBits-1) == formFull {
		valLen, m := binary.Uvarint(b[n:])
		k := n + m
		v := k + int(head>>formBits)
		size = v + int(valLen)
		return b[k:v:v], b[v:size:size], size
	}
	id := revisionKey{main: c.main + unzigzag(head>>formBits), prefix: c.prefix}
	if head&(1<<formBits-1) == formSub {
		sub, m := binary.Uvarint(b[n:])
		id.sub = sub
		n += m
	}
	valLen, m := binary.Uvarint(b[n:])
	n += m
	size = n + int(valLen)
	return id.key(buf), b[n:size:size], size
}

// nextChunkBytes returns the size of the next chunk.
func (h *arena) nextChunkBytes() int {
	return int(min(max(h.bytes.Load(), firstChunkBytes), chunkBytes))
}

// preallocate allocates the next chunk in the background. On a virtual machine, faulting in new memory can
// take several milliseconds, which would stall all writes.
func (h *arena) preallocate() {
	next := make(chan []byte, 1)
	h.nextChunk = next
	go func() { next <- newPages(chunkBytes) }()
}

func newPages(size int) []byte {
	b := make([]byte, size)
	prefault(b)
	return b
}

// close waits for the goroutine that preallocateNextChunk started.
func (h *arena) close() {
	if h.nextChunk != nil {
		<-h.nextChunk
		h.nextChunk = nil
	}
}

func (h *arena) addChunk(size int) uint32 {
	var c chunk
	switch {
	case size < chunkBytes:
		c.data = make([]byte, size)
	case size == chunkBytes && h.nextChunk != nil:
		c.data, h.nextChunk = <-h.nextChunk, nil
	default:
		c.data = newPages(size)
	}
	h.bytes.Add(int64(size))
	chunks := *h.chunks.Load()
	if n := len(h.freeChunks); n > 0 {
		chunkIndex := h.freeChunks[n-1]
		h.freeChunks = h.freeChunks[:n-1]
		chunks[chunkIndex] = c // no row in the tree refers to it
		return chunkIndex
	}
	chunks = append(chunks, c)
	h.chunks.Store(&chunks)
	return uint32(len(chunks) - 1)
}

// drop marks a row of size bytes as garbage.
func (h *arena) drop(p location, size int) {
	h.chunk(p.chunk).live -= size
	h.checkOccupancy(p.chunk)
}

// checkOccupancy frees a chunk that has no live rows, and queues a chunk that is less than half live for
// evacuation.
func (h *arena) checkOccupancy(chunkIndex uint32) {
	if int(chunkIndex) >= len(*h.chunks.Load()) {
		return
	}
	c := h.chunk(chunkIndex)
	switch {
	case chunkIndex == h.active || c.data == nil:
	case c.live == 0 && !c.queued:
		h.free(chunkIndex)
	case c.live < c.used/2 && !c.queued:
		c.queued = true
		h.sparse = append(h.sparse, chunkIndex)
	}
}

// queueFragmentedChunks queues every chunk that is more than one eighth garbage for evacuation.
func (h *arena) queueFragmentedChunks() {
	for i := range uint32(len(*h.chunks.Load())) {
		if c := h.chunk(i); i != h.active && !c.queued && c.live < c.used-c.used/8 {
			c.queued = true
			h.sparse = append(h.sparse, i)
		}
	}
}

func (h *arena) free(chunkIndex uint32) {
	c := h.chunk(chunkIndex)
	h.bytes.Add(-int64(len(c.data)))
	*c = chunk{}
	h.freeChunks = append(h.freeChunks, chunkIndex)
}
