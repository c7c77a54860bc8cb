package memory

import (
	"encoding/binary"
	"sync/atomic"
)

const (
	// firstChunkBytes is the size of an arena's first chunk. Later chunks double in size, up to maxChunkBytes.
	firstChunkBytes, maxChunkBytes = 4 << 10, 256 << 10
	// dedicatedChunkThresholdBytes is the row size from which a row gets its own chunk.
	dedicatedChunkThresholdBytes = maxChunkBytes / 8
	// maxRowHeaderBytes is the maximum size of a row, excluding its key and value.
	maxRowHeaderBytes = 2 * binary.MaxVarintLen64
)

// arenaLocation is the position of a row's bytes in an arena.
type arenaLocation struct{ chunkIndex, offsetInChunk uint32 }

// arenaAllocation is the location and encoded size of a row in an arena.
type arenaAllocation struct {
	arenaLocation
	sizeBytes int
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
type rowArena struct {
	// chunks is replaced whenever a chunk is added. Readers may keep using the old slice.
	chunks atomic.Pointer[[]arenaChunk]
	// totalBytes is the total size of all chunks.
	totalBytes atomic.Int64

	// Only the writer uses the fields below.

	// freeChunkIndexes holds the indexes of freed chunks, for reuse.
	freeChunkIndexes []uint32
	// activeChunkIndex is the index of the chunk to which rows are appended.
	activeChunkIndex uint32
	// sparseChunkIndexes holds the indexes of the chunks to evacuate, without duplicates.
	sparseChunkIndexes []uint32
	// preallocatedChunkCh receives the memory for the next chunk from a short-lived goroutine. It is nil while the
	// arena is small.
	preallocatedChunkCh chan []byte
}

// arenaChunk is a large block of memory for rows.
type arenaChunk struct {
	data []byte
	// baseMainRevision and baseKeyPrefix come from the chunk's first revision key. hasBaseRevision is true
	// once there is such a key.
	baseMainRevision uint64
	baseKeyPrefix    uint32
	hasBaseRevision  bool
	// Only the writer uses the fields below. isQueuedForEvacuation is true while the chunk is in
	// rowArena.sparseChunkIndexes. usedBytes is the size of all rows, and liveBytes is the size of those that
	// are not garbage. Invariant: 0 <= liveBytes <= usedBytes <= len(data).
	isQueuedForEvacuation bool
	usedBytes, liveBytes  int
}

const (
	rowEncodingFullKey = iota
	rowEncodingMainRevision
	rowEncodingSubRevision
	rowEncodingTagBits = 2
)

func newRowArena() *rowArena {
	h := &rowArena{}
	h.chunks.Store(&[]arenaChunk{})
	return h
}

func (h *rowArena) chunkAt(chunkIndex uint32) *arenaChunk { return &(*h.chunks.Load())[chunkIndex] }

// appendRow appends a row and returns its location.
func (h *rowArena) appendRow(key, value []byte) arenaAllocation {
	size := maxRowHeaderBytes + len(key) + len(value)
	p := arenaLocation{chunkIndex: h.activeChunkIndex}
	if size >= dedicatedChunkThresholdBytes {
		p.chunkIndex = h.addChunk(size)
	} else if len(*h.chunks.Load()) == 0 || size > len(h.chunkAt(h.activeChunkIndex).data)-h.chunkAt(h.activeChunkIndex).usedBytes {
		previous := h.activeChunkIndex
		h.activeChunkIndex = h.addChunk(max(size, h.nextChunkBytes()))
		p.chunkIndex = h.activeChunkIndex
		h.freeOrQueueSparseChunk(previous) // freeOrQueueSparseChunk skipped this chunk while it was active
	}
	c := h.chunkAt(p.chunkIndex)
	p.offsetInChunk = uint32(c.usedBytes)
	n := len(c.appendRow(c.data[c.usedBytes:c.usedBytes], key, value))
	c.usedBytes += n
	c.liveBytes += n
	if h.preallocatedChunkCh == nil && len(c.data) == maxChunkBytes {
		h.preallocateNextChunk()
	}
	return arenaAllocation{p, n}
}

// appendRow appends the encoded row to b.
func (c *arenaChunk) appendRow(b, key, value []byte) []byte {
	n, compact := parseRevisionKey(key)
	if compact && !c.hasBaseRevision {
		c.baseMainRevision, c.baseKeyPrefix, c.hasBaseRevision = n.mainRevision, n.prefix, true
	}
	delta := zigzagEncode(n.mainRevision - c.baseMainRevision)
	if compact = compact && n.prefix == c.baseKeyPrefix && delta < 1<<(64-rowEncodingTagBits); !compact {
		b = binary.AppendUvarint(b, uint64(len(key))<<rowEncodingTagBits)
		b = binary.AppendUvarint(b, uint64(len(value)))
		return append(append(b, key...), value...)
	}
	if n.subRevisionAndTombstone == 0 {
		b = binary.AppendUvarint(b, delta<<rowEncodingTagBits|rowEncodingMainRevision)
	} else {
		b = binary.AppendUvarint(b, delta<<rowEncodingTagBits|rowEncodingSubRevision)
		b = binary.AppendUvarint(b, n.subRevisionAndTombstone)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func zigzagEncode(d uint64) uint64 { return d<<1 ^ uint64(int64(d)>>63) }
func zigzagDecode(z uint64) uint64 { return z>>1 ^ -(z & 1) }

// decodeRowAt returns the key and value at p, and the row's encoded size. The value is never nil. The key may be
// stored in buf.
func (h *rowArena) decodeRowAt(p arenaLocation, buf *revisionKeyBuffer) (key, value []byte, size int) {
	c := h.chunkAt(p.chunkIndex)
	b := c.data[p.offsetInChunk:]
	head, n := binary.Uvarint(b)
	if head&(1<<rowEncodingTagBits-1) == rowEncodingFullKey {
		valLen, m := binary.Uvarint(b[n:])
		k := n + m
		v := k + int(head>>rowEncodingTagBits)
		size = v + int(valLen)
		return b[k:v:v], b[v:size:size], size
	}
	id := revisionKey{mainRevision: c.baseMainRevision + zigzagDecode(head>>rowEncodingTagBits), prefix: c.baseKeyPrefix}
	if head&(1<<rowEncodingTagBits-1) == rowEncodingSubRevision {
		sub, m := binary.Uvarint(b[n:])
		id.subRevisionAndTombstone = sub
		n += m
	}
	valLen, m := binary.Uvarint(b[n:])
	n += m
	size = n + int(valLen)
	return id.encode(buf), b[n:size:size], size
}

// nextChunkBytes returns the size of the next chunk.
func (h *rowArena) nextChunkBytes() int {
	return int(min(max(h.totalBytes.Load(), firstChunkBytes), maxChunkBytes))
}

// preallocateNextChunk allocates the next chunk in the background. On a virtual machine, faulting in new memory can
// take several milliseconds, which would stall all writes.
func (h *rowArena) preallocateNextChunk() {
	next := make(chan []byte, 1)
	h.preallocatedChunkCh = next
	go func() { next <- allocatePrefaulted(maxChunkBytes) }()
}

func allocatePrefaulted(size int) []byte {
	b := make([]byte, size)
	prefaultPages(b)
	return b
}

// close waits for the goroutine that preallocateNextChunk started.
func (h *rowArena) close() {
	if h.preallocatedChunkCh != nil {
		<-h.preallocatedChunkCh
		h.preallocatedChunkCh = nil
	}
}

func (h *rowArena) addChunk(size int) uint32 {
	var c arenaChunk
	switch {
	case size < maxChunkBytes:
		c.data = make([]byte, size)
	case size == maxChunkBytes && h.preallocatedChunkCh != nil:
		c.data, h.preallocatedChunkCh = <-h.preallocatedChunkCh, nil
	default:
		c.data = allocatePrefaulted(size)
	}
	h.totalBytes.Add(int64(size))
	chunks := *h.chunks.Load()
	if n := len(h.freeChunkIndexes); n > 0 {
		chunkIndex := h.freeChunkIndexes[n-1]
		h.freeChunkIndexes = h.freeChunkIndexes[:n-1]
		chunks[chunkIndex] = c // no row in the tree refers to it
		return chunkIndex
	}
	chunks = append(chunks, c)
	h.chunks.Store(&chunks)
	return uint32(len(chunks) - 1)
}

// markRowAsGarbage marks a row of size bytes as garbage.
func (h *rowArena) markRowAsGarbage(p arenaLocation, size int) {
	h.chunkAt(p.chunkIndex).liveBytes -= size
	h.freeOrQueueSparseChunk(p.chunkIndex)
}

// freeOrQueueSparseChunk frees a chunk that has no live rows, and queues a chunk that is less than half live for
// evacuation.
func (h *rowArena) freeOrQueueSparseChunk(chunkIndex uint32) {
	if int(chunkIndex) >= len(*h.chunks.Load()) {
		return
	}
	c := h.chunkAt(chunkIndex)
	switch {
	case chunkIndex == h.activeChunkIndex || c.data == nil:
	case c.liveBytes == 0 && !c.isQueuedForEvacuation:
		h.freeChunk(chunkIndex)
	case c.liveBytes < c.usedBytes/2 && !c.isQueuedForEvacuation:
		c.isQueuedForEvacuation = true
		h.sparseChunkIndexes = append(h.sparseChunkIndexes, chunkIndex)
	}
}

// queueFragmentedChunks queues every chunk that is more than one eighth garbage for evacuation.
func (h *rowArena) queueFragmentedChunks() {
	for i := range uint32(len(*h.chunks.Load())) {
		if c := h.chunkAt(i); i != h.activeChunkIndex && !c.isQueuedForEvacuation && c.liveBytes < c.usedBytes-c.usedBytes/8 {
			c.isQueuedForEvacuation = true
			h.sparseChunkIndexes = append(h.sparseChunkIndexes, i)
		}
	}
}

func (h *rowArena) freeChunk(chunkIndex uint32) {
	c := h.chunkAt(chunkIndex)
	h.totalBytes.Add(-int64(len(c.data)))
	*c = arenaChunk{}
	h.freeChunkIndexes = append(h.freeChunkIndexes, chunkIndex)
}
