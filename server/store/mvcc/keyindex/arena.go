package keyindex

import (
	"encoding/binary"
	"math/bits"
)

const (
	// arenaUnit is the alignment of blocks, and the unit of the offset in a ref.
	arenaUnit = 4
	// arenaChunkBits is the width of the offset in a ref, so a chunk has 2^15 units, or 128 KiB. The next 16
	// bits select the chunk.
	arenaChunkBits = 15
	arenaChunkLen  = arenaUnit << arenaChunkBits
	arenaChunks    = 1 << (31 - arenaChunkBits)
	// arenaFirstLen is the size of the first chunk. Chunks double in size up to arenaChunkLen, so that a
	// small index uses little memory.
	arenaFirstLen = 2 << 10
	// A block of at least standaloneLen bytes is allocated outside the chunks, as is every block once there
	// are arenaChunks chunks (8 GiB). Its ref is standaloneBit plus a slab index.
	standaloneLen = 16 << 10
	standaloneBit = 1 << 31
)

// arenaRef addresses a block in an arena. It is chunk << arenaChunkBits | offset in units, or standaloneBit |
// the index of a standalone block. 0 is the nil reference.
type ref uint32

// arena allocates byte blocks from large chunks, so that millions of keys are only a few objects for the
// garbage collector. The owner of a block must remember its length, which free needs.
type arena struct {
	chunks [][]byte
	// next is the offset of the first unused byte in the last chunk.
	next int
	// maxChunks is arenaChunks, or less in tests.
	maxChunks int
	// freeLists holds the head of the free list for each size class. A free block starts with the ref of the
	// next free block.
	freeLists  map[int]ref
	standalone slab[[]byte, [256][]byte]
}

func newArena() arena {
	// The first unit stays unused, because 0 is the nil ref.
	return arena{chunks: [][]byte{make([]byte, arenaFirstLen)}, next: arenaUnit, maxChunks: arenaChunks, freeLists: map[int]ref{}}
}

// blockLen rounds a length up to its size class. Classes are an eighth of a power of two apart, and at least
// one unit, which keeps internal fragmentation low.
func blockLen(n int) int {
	step := arenaUnit
	if n > 64 {
		step = max(step, 1<<(bits.Len(uint(n-1))-4))
	}
	return (n + step - 1) &^ (step - 1)
}

// alloc returns a block of n > 0 bytes whose contents are undefined.
func (a *arena) alloc(n int) (ref, []byte) {
	size := blockLen(n)
	if r := a.freeLists[size]; r != 0 {
		b := a.bytes(r, n)
		a.freeLists[size] = ref(binary.LittleEndian.Uint32(a.from(r)))
		return r, b
	}
	if size >= standaloneLen || !a.ensureCapacity(size) {
		id := a.standalone.add()
		b := make([]byte, size)
		*a.standalone.at(id) = b
		return standaloneBit | ref(id), b[:n]
	}
	r := ref((len(a.chunks)-1)<<arenaChunkBits | a.next/arenaUnit)
	a.next += size
	return r, a.bytes(r, n)
}

// ensureCapacity adds a chunk if the last one cannot hold size more bytes. It returns false if the arena
// already has the maximum number of chunks.
func (a *arena) ensureCapacity(size int) bool {
	last := len(a.chunks[len(a.chunks)-1])
	if a.next+size <= last {
		return true
	}
	if len(a.chunks) == a.maxChunks {
		return false
	}
	a.chunks = append(a.chunks, make([]byte, min(max(2*last, 2*size), arenaChunkLen)))
	a.next = 0
	return true
}

// bytes returns the block of n bytes at r.
func (a *arena) bytes(r ref, n int) []byte { return a.from(r)[:n:n] }

// from returns the memory from r to the end of its chunk.
func (a *arena) from(r ref) []byte {
	if r&standaloneBit != 0 {
		return *a.standalone.at(uint32(r &^ standaloneBit))
	}
	return a.chunks[r>>arenaChunkBits][int(r&(1<<arenaChunkBits-1))*arenaUnit:]
}

// free releases a block of n bytes.
func (a *arena) free(r ref, n int) {
	if r&standaloneBit != 0 {
		a.standalone.drop(uint32(r &^ standaloneBit))
		return
	}
	size := blockLen(n)
	binary.LittleEndian.PutUint32(a.from(r), uint32(a.freeLists[size]))
	a.freeLists[size] = r
}
