package keyindex

import (
	"encoding/binary"
	"math/bits"
)

const (
	// arenaAlignmentBytes is the alignment of arena blocks. The offset in an arenaRef is a multiple of this
	// unit.
	arenaAlignmentBytes = 4
	// arenaOffsetBits is the number of low bits of an arenaRef that hold the offset within a chunk, which
	// limits a chunk to 128 KiB. The next 16 bits select the chunk.
	arenaOffsetBits    = 15
	maxArenaChunkBytes = arenaAlignmentBytes << arenaOffsetBits
	maxArenaChunks     = 1 << (31 - arenaOffsetBits)
	// firstArenaChunkBytes is the size of the first chunk. Chunks double in size up to maxArenaChunkBytes, so that a
	// small index uses little memory.
	firstArenaChunkBytes = 2 << 10
	// minStandaloneBlockBytes is the size from which a block is allocated separately on the Go heap instead
	// of within an arena chunk. Once the arena has maxArenaChunks chunks (8 GiB), all new blocks are
	// allocated that way. The arenaRef of such a block is standaloneBlockFlag plus the block's ID in
	// arena.standaloneBlocks.
	minStandaloneBlockBytes = 16 << 10
	standaloneBlockFlag     = 1 << 31
)

// arenaRef addresses a block in an arena; 0 is the nil reference. For a block within a chunk, it is chunk
// number << arenaOffsetBits | byte offset / arenaAlignmentBytes. For a separately allocated block, it is
// standaloneBlockFlag | the block's ID.
type arenaRef uint32

// arena allocates byte blocks from large chunks, so that millions of keys are only a few objects for the
// garbage collector. The owner of a block must remember its length, which free needs.
type arena struct {
	chunks [][]byte
	// nextFreeOffset is the offset of the first unused byte in the last chunk.
	nextFreeOffset int
	// maxChunks is maxArenaChunks, or less in tests.
	maxChunks int
	// freeListBySizeClass holds the head of the free list for each size class. Each free block starts with
	// the arenaRef of the next one.
	freeListBySizeClass map[int]arenaRef
	standaloneBlocks    slab[[]byte, [256][]byte]
}

func newArena() arena {
	// Leave the first bytes of the first chunk unused, because an arenaRef of 0 means nil.
	return arena{
		chunks: [][]byte{make([]byte, firstArenaChunkBytes)}, nextFreeOffset: arenaAlignmentBytes,
		maxChunks: maxArenaChunks, freeListBySizeClass: map[int]arenaRef{},
	}
}

// roundUpToSizeClass rounds a block length up to its size class. There are eight classes between successive
// powers of two, at least arenaAlignmentBytes apart, so rounding wastes little memory.
func roundUpToSizeClass(n int) int {
	step := arenaAlignmentBytes
	if n > 64 {
		step = max(step, 1<<(bits.Len(uint(n-1))-4))
	}
	return (n + step - 1) &^ (step - 1)
}

// alloc returns a block of n > 0 bytes whose contents are undefined.
func (a *arena) alloc(n int) (arenaRef, []byte) {
	size := roundUpToSizeClass(n)
	if r := a.freeListBySizeClass[size]; r != 0 {
		b := a.blockBytes(r, n)
		a.freeListBySizeClass[size] = arenaRef(binary.LittleEndian.Uint32(a.bytesToChunkEnd(r)))
		return r, b
	}
	if size >= minStandaloneBlockBytes || !a.ensureCapacity(size) {
		id := a.standaloneBlocks.allocate()
		b := make([]byte, size)
		*a.standaloneBlocks.at(id) = b
		return standaloneBlockFlag | arenaRef(id), b[:n]
	}
	r := arenaRef((len(a.chunks)-1)<<arenaOffsetBits | a.nextFreeOffset/arenaAlignmentBytes)
	a.nextFreeOffset += size
	return r, a.blockBytes(r, n)
}

// ensureCapacity adds a chunk if the last one cannot hold size more bytes. It returns false if the arena
// already has the maximum number of chunks.
func (a *arena) ensureCapacity(size int) bool {
	last := len(a.chunks[len(a.chunks)-1])
	if a.nextFreeOffset+size <= last {
		return true
	}
	if len(a.chunks) == a.maxChunks {
		return false
	}
	a.chunks = append(a.chunks, make([]byte, min(max(2*last, 2*size), maxArenaChunkBytes)))
	a.nextFreeOffset = 0
	return true
}

// blockBytes returns the block of n bytes at r.
func (a *arena) blockBytes(r arenaRef, n int) []byte { return a.bytesToChunkEnd(r)[:n:n] }

// bytesToChunkEnd returns the memory from r to the end of its chunk.
func (a *arena) bytesToChunkEnd(r arenaRef) []byte {
	if r&standaloneBlockFlag != 0 {
		return *a.standaloneBlocks.at(uint32(r &^ standaloneBlockFlag))
	}
	return a.chunks[r>>arenaOffsetBits][int(r&(1<<arenaOffsetBits-1))*arenaAlignmentBytes:]
}

// free releases a block of n bytes.
func (a *arena) free(r arenaRef, n int) {
	if r&standaloneBlockFlag != 0 {
		a.standaloneBlocks.release(uint32(r &^ standaloneBlockFlag))
		return
	}
	size := roundUpToSizeClass(n)
	binary.LittleEndian.PutUint32(a.bytesToChunkEnd(r), uint32(a.freeListBySizeClass[size]))
	a.freeListBySizeClass[size] = r
}
