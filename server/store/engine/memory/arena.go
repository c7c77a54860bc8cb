package memory

import (
	"encoding/binary"
	"sync/atomic"
)

const (
	// firstChunkBytes is the size of an arena's first chunk. Later chunks double in size, up to maxChunkBytes.
	firstChunkBytes, maxChunkBytes = 4 << 10, 256 << 10
	// minRowBytesForOwnChunk is the row size at or above which a row is stored in an arena chunk of its
	// own.
	minRowBytesForOwnChunk = maxChunkBytes / 8
	// maxRowHeaderBytes is the maximum size of the length fields that precede a row's key and value in an
	// arena.
	maxRowHeaderBytes = 2 * binary.MaxVarintLen64
)

// arenaLocation is the position of a row's bytes in a rowArena.
type arenaLocation struct{ chunkIndex, offsetInChunk uint32 }

// arenaAllocation is the location and encoded size of a row in a rowArena.
type arenaAllocation struct {
	arenaLocation
	sizeBytes int
}

// rowArena stores the bytes of a space's rows in large chunks, so that the garbage collector sees millions of
// rows as a few pointer-free objects. Written bytes are immutable, so readers can retain slices of them
// without a lock; such slices keep the chunk alive. When too few rows of a chunk are still live,
// versionedTable.compactFragmentedChunks moves them to another chunk, as in a log-structured file system.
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
	// chunks points to the list of the arena's chunks. The writer stores a new slice whenever it appends a
	// chunk, and readers may keep using the old slice.
	chunks atomic.Pointer[[]arenaChunk]
	// totalBytes is the total size of all chunks.
	totalBytes atomic.Int64

	// Only the goroutine that writes to the engine uses the fields below, so they need no synchronization.

	// freeChunkIndexes holds the indexes of freed chunks, for reuse.
	freeChunkIndexes []uint32
	// activeChunkIndex is the index of the chunk to which rows are appended.
	activeChunkIndex uint32
	// fragmentedChunkIndexes lists, without duplicates, the fragmented chunks whose live rows are waiting to be
	// moved elsewhere so that the chunk can be freed.
	fragmentedChunkIndexes []uint32
	// preallocatedChunkCh delivers the memory for the next chunk, which a background goroutine allocates in
	// advance. It is nil until the arena's chunks have reached their maximum size.
	preallocatedChunkCh chan []byte
}

// arenaChunk is a contiguous block of memory that holds many encoded rows.
type arenaChunk struct {
	data []byte
	// baseMainRevision and baseKeyPrefix are taken from the first MVCC revision key stored in the chunk.
	// Later revision keys are encoded relative to them, which saves space.
	baseMainRevision uint64
	baseKeyPrefix    uint32
	// hasBaseRevision is true once baseMainRevision and baseKeyPrefix have been set.
	hasBaseRevision bool
	// isQueuedForCompaction is true while the chunk is listed in rowArena.fragmentedChunkIndexes. Only the
	// goroutine that writes to the engine uses this field and the ones below.
	isQueuedForCompaction bool
	// usedBytes is the size of all rows written to the chunk, and liveBytes is the size of those that are
	// still needed. Invariant: 0 <= liveBytes <= usedBytes <= len(data).
	usedBytes, liveBytes int
}

const (
	rowEncodingFullKey = iota
	rowEncodingMainRevisionOnly
	rowEncodingMainAndSubRevision
	rowEncodingTagBits = 2
)

func newRowArena() *rowArena {
	h := &rowArena{}
	h.chunks.Store(&[]arenaChunk{})
	return h
}

func (h *rowArena) chunkAt(chunkIndex uint32) *arenaChunk { return &(*h.chunks.Load())[chunkIndex] }

// appendRow copies a row into the arena and returns its location and encoded size.
func (h *rowArena) appendRow(key, value []byte) arenaAllocation {
	size := maxRowHeaderBytes + len(key) + len(value)
	p := arenaLocation{chunkIndex: h.activeChunkIndex}
	if size >= minRowBytesForOwnChunk {
		p.chunkIndex = h.addChunk(size)
	} else if len(*h.chunks.Load()) == 0 || size > len(h.chunkAt(h.activeChunkIndex).data)-h.chunkAt(h.activeChunkIndex).usedBytes {
		previous := h.activeChunkIndex
		h.activeChunkIndex = h.addChunk(max(size, h.nextChunkBytes()))
		p.chunkIndex = h.activeChunkIndex
		// The active chunk is never reclaimed. Now that the previous chunk is no longer active, reclaim it if
		// it is mostly garbage.
		h.reclaimChunkIfMostlyGarbage(previous)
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

// appendRow appends the encoded row to b. If possible, it encodes an MVCC revision key compactly, relative to
// the chunk's base revision.
func (c *arenaChunk) appendRow(b, key, value []byte) []byte {
	n, compact := parseRevisionKey(key)
	if compact && !c.hasBaseRevision {
		c.baseMainRevision = n.mainRevision
		c.baseKeyPrefix = n.prefix
		c.hasBaseRevision = true
	}
	delta := zigzagEncode(n.mainRevision - c.baseMainRevision)
	if compact = compact && n.prefix == c.baseKeyPrefix && delta < 1<<(64-rowEncodingTagBits); !compact {
		b = binary.AppendUvarint(b, uint64(len(key))<<rowEncodingTagBits)
		b = binary.AppendUvarint(b, uint64(len(value)))
		return append(append(b, key...), value...)
	}
	if n.subRevisionAndTombstone == 0 {
		b = binary.AppendUvarint(b, delta<<rowEncodingTagBits|rowEncodingMainRevisionOnly)
	} else {
		b = binary.AppendUvarint(b, delta<<rowEncodingTagBits|rowEncodingMainAndSubRevision)
		b = binary.AppendUvarint(b, n.subRevisionAndTombstone)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func zigzagEncode(d uint64) uint64 { return d<<1 ^ uint64(int64(d)>>63) }
func zigzagDecode(z uint64) uint64 { return z>>1 ^ -(z & 1) }

// decodeRowAt returns the key, the value and the encoded size of the row at location p. The value is never
// nil. A compactly encoded key is expanded into buf, so the returned key may point into buf.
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
	if head&(1<<rowEncodingTagBits-1) == rowEncodingMainAndSubRevision {
		sub, m := binary.Uvarint(b[n:])
		id.subRevisionAndTombstone = sub
		n += m
	}
	valLen, m := binary.Uvarint(b[n:])
	n += m
	size = n + int(valLen)
	return id.encode(buf), b[n:size:size], size
}

// nextChunkBytes returns the size of the next chunk to allocate: the arena's current size, clamped to the
// minimum and maximum chunk size.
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
		c.data = <-h.preallocatedChunkCh
		h.preallocatedChunkCh = nil
	default:
		c.data = allocatePrefaulted(size)
	}
	h.totalBytes.Add(int64(size))
	chunks := *h.chunks.Load()
	if n := len(h.freeChunkIndexes); n > 0 {
		chunkIndex := h.freeChunkIndexes[n-1]
		h.freeChunkIndexes = h.freeChunkIndexes[:n-1]
		chunks[chunkIndex] = c // safe without a lock: no reader can reach a freed chunk
		return chunkIndex
	}
	chunks = append(chunks, c)
	h.chunks.Store(&chunks)
	return uint32(len(chunks) - 1)
}

// markRowAsGarbage records that the row at p, which occupies size bytes, is no longer needed. This may free
// the row's chunk.
func (h *rowArena) markRowAsGarbage(p arenaLocation, size int) {
	h.chunkAt(p.chunkIndex).liveBytes -= size
	h.reclaimChunkIfMostlyGarbage(p.chunkIndex)
}

// reclaimChunkIfMostlyGarbage frees a chunk that has no live rows. If less than half of the chunk is live, it
// queues the chunk for compaction instead.
func (h *rowArena) reclaimChunkIfMostlyGarbage(chunkIndex uint32) {
	if int(chunkIndex) >= len(*h.chunks.Load()) {
		return
	}
	c := h.chunkAt(chunkIndex)
	switch {
	case chunkIndex == h.activeChunkIndex || c.data == nil:
	case c.liveBytes == 0 && !c.isQueuedForCompaction:
		h.freeChunk(chunkIndex)
	case c.liveBytes < c.usedBytes/2 && !c.isQueuedForCompaction:
		c.isQueuedForCompaction = true
		h.fragmentedChunkIndexes = append(h.fragmentedChunkIndexes, chunkIndex)
	}
}

// queueFragmentedChunks queues every chunk that is more than one eighth garbage to have its live rows moved
// out, so that the chunk can be freed.
func (h *rowArena) queueFragmentedChunks() {
	for i := range uint32(len(*h.chunks.Load())) {
		if c := h.chunkAt(i); i != h.activeChunkIndex && !c.isQueuedForCompaction && c.liveBytes < c.usedBytes-c.usedBytes/8 {
			c.isQueuedForCompaction = true
			h.fragmentedChunkIndexes = append(h.fragmentedChunkIndexes, i)
		}
	}
}

func (h *rowArena) freeChunk(chunkIndex uint32) {
	c := h.chunkAt(chunkIndex)
	h.totalBytes.Add(-int64(len(c.data)))
	*c = arenaChunk{}
	h.freeChunkIndexes = append(h.freeChunkIndexes, chunkIndex)
}
