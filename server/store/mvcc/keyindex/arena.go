package keyindex

import (
	"encoding/binary"
	"math/bits"
)

const (
	// arenaUnit is the unit of references. The length of every block is a multiple of
	// it.
	arenaUnit = 4
	// arenaChunkBits: a chunk is 2^15 units, 128 KiB. 16 more bits of a reference number
	// the chunks.
	arenaChunkBits = 15
	arenaChunkLen  = arenaUnit << arenaChunkBits
	arenaChunks    = 1 << (31 - arenaChunkBits)
	// arenaFirstLen is the length of the first chunk. Each further chunk is twice as long as
	// the one before, up to arenaChunkLen. So a small index takes little memory.
	arenaFirstLen = 2 << 10
	// A block of ownLen or more has memory of its own. So has any block once there are
	// arenaChunks chunks, 8 GiB. The reference is then ownBit and a number.
	ownLen = 16 << 10
	ownBit = 1 << 31
)

// ref names a block of an arena: chunk << arenaChunkBits | offset in units, or with ownBit
// the number of a block with memory of its own. 0 names none.
type ref uint32

// arena hands out blocks of bytes from large chunks, so that millions of keys are few objects
// to the garbage collector. The owner of a block has to know its length, because free needs
// it.
type arena struct {
	chunks [][]byte
	// Blocks are taken from the last chunk. next is its first unused byte.
	next int
	// maxChunks is arenaChunks, or less in tests.
	maxChunks int
	// holes has the block of each size class that was freed last. A freed block begins with
	// the reference of the one that was freed before it.
	holes map[int]ref
	own   slab[[]byte, [256][]byte]
}

func newArena() arena {
	// The first unit stays unused, since reference 0 names nothing.
	return arena{chunks: [][]byte{make([]byte, arenaFirstLen)}, next: arenaUnit, maxChunks: arenaChunks, holes: map[int]ref{}}
}

// blockLen rounds a length up to its size class. Classes are an eighth of a power of
// two apart, and at least a unit, so that little is lost.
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
	if r := a.holes[size]; r != 0 {
		b := a.bytes(r, n)
		a.holes[size] = ref(binary.LittleEndian.Uint32(a.from(r)))
		return r, b
	}
	if size >= ownLen || !a.makeRoom(size) {
		id := a.own.add()
		b := make([]byte, size)
		*a.own.at(id) = b
		return ownBit | ref(id), b[:n]
	}
	r := ref((len(a.chunks)-1)<<arenaChunkBits | a.next/arenaUnit)
	a.next += size
	return r, a.bytes(r, n)
}

// makeRoom makes a new chunk if the last one has no room for a block, and tells whether there
// is room now.
func (a *arena) makeRoom(size int) bool {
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

// bytes is the block of n bytes at r.
func (a *arena) bytes(r ref, n int) []byte { return a.from(r)[:n:n] }

// from is the memory from r to the end of its chunk.
func (a *arena) from(r ref) []byte {
	if r&ownBit != 0 {
		return *a.own.at(uint32(r &^ ownBit))
	}
	return a.chunks[r>>arenaChunkBits][int(r&(1<<arenaChunkBits-1))*arenaUnit:]
}

// free gives back a block of n bytes.
func (a *arena) free(r ref, n int) {
	if r&ownBit != 0 {
		a.own.drop(uint32(r &^ ownBit))
		return
	}
	size := blockLen(n)
	binary.LittleEndian.PutUint32(a.from(r), uint32(a.holes[size]))
	a.holes[size] = r
}
