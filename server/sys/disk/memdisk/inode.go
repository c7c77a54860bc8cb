package memdisk

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
)

// inode is a file or a directory, with its current and its durable content.
type inode struct {
	// For a directory, these are the current entries, the durable entries, and the changes between the two.
	names, durableNames map[string]*inode
	pending             []dirOp

	// For a file, these are the current bytes, the durable bytes, and the sectors that the next sync writes.
	// Invariant: all other sectors are equal in both, unless a sync has failed.
	data, durable []byte
	dirty         map[int64]bool
	// rot maps byte offsets to the bits that reads return inverted.
	rot map[int64]byte
}

// dirOp is a change to a directory. It removes an entry, adds one, or does both atomically.
type dirOp struct {
	drop, add string
	node      *inode
}

func newDir() *inode {
	return &inode{names: map[string]*inode{}, durableNames: map[string]*inode{}}
}

func newFile() *inode { return &inode{dirty: map[int64]bool{}} }

func (n *inode) isDir() bool { return n.names != nil }

func (n *inode) change(op dirOp) {
	op.applyTo(n.names)
	n.pending = append(n.pending, op)
}

func (op dirOp) applyTo(names map[string]*inode) {
	if op.drop != "" {
		delete(names, op.drop)
	}
	if op.add != "" {
		names[op.add] = op.node
	}
}

// commitPending makes the first count pending changes durable.
func (n *inode) commitPending(count int) {
	for _, op := range n.pending[:count] {
		op.applyTo(n.durableNames)
	}
	n.pending = slices.Delete(n.pending, 0, count)
}

func (n *inode) write(p []byte, offset int64) {
	end := offset + int64(len(p))
	if end > int64(len(n.data)) {
		n.resize(end)
	}
	copy(n.data[offset:], p)
	n.markDirty(offset, end)
	n.clearRotRange(offset, end)
}

// clearRotRange removes the bit rot of bytes that were overwritten or truncated.
func (n *inode) clearRotRange(from, to int64) {
	maps.DeleteFunc(n.rot, func(at int64, _ byte) bool { return at >= from && at < to })
}

// clearRot removes all bit rot from n and its descendants.
func (n *inode) clearRot() {
	n.rot = nil
	for _, names := range []map[string]*inode{n.names, n.durableNames} {
		for _, child := range names {
			child.clearRot()
		}
	}
}

func (n *inode) resize(sizeBytes int64) {
	old := int64(len(n.data))
	if sizeBytes <= old {
		n.data = n.data[:sizeBytes]
		n.markDirty(sizeBytes, old)
		n.clearRotRange(sizeBytes, old)
		return
	}
	n.data = slices.Grow(n.data, int(sizeBytes-old))[:sizeBytes]
	clear(n.data[old:])
	n.markDirty(old, sizeBytes)
}

func (n *inode) markDirty(from, to int64) {
	for s := from / sectorBytes; s*sectorBytes < to; s++ {
		n.dirty[s] = true
	}
}

func (n *inode) sync() {
	if len(n.durable) != len(n.data) {
		resized := make([]byte, len(n.data))
		copy(resized, n.durable)
		n.durable = resized
	}
	for s := range n.dirty {
		copy(sector(n.durable, s), sector(n.data, s))
	}
	clear(n.dirty)
}

// crash puts n and its descendants into a state that a power failure could leave.
func (n *inode) crash(rng *rand.Rand) {
	if !n.isDir() {
		n.crashFile(rng)
		return
	}
	n.commitPending(rng.IntN(len(n.pending) + 1))
	n.pending = nil
	n.names = maps.Clone(n.durableNames)
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		n.names[name].crash(rng)
	}
}

func (n *inode) crashFile(rng *rand.Rand) {
	after := make([]byte, crashLength(rng, len(n.durable), len(n.data)))
	copy(after, n.durable)
	for _, s := range slices.Sorted(maps.Keys(n.dirty)) {
		dst := sector(after, s)
		switch src := sector(n.data, s); rng.IntN(5) {
		case 0, 1: // the old bytes stay
		case 2, 3:
			copy(dst, src)
		default:
			copy(dst, src[:rng.IntN(len(src)+1)])
		}
	}
	n.data, n.durable = after, bytes.Clone(after)
	clear(n.dirty)
}

func crashLength(rng *rand.Rand, durable, current int) int {
	lo, hi := min(durable, current), max(durable, current)
	switch rng.IntN(3) {
	case 0:
		return lo
	case 1:
		return hi
	default:
		return lo + rng.IntN(hi-lo+1)
	}
}

// sector returns the part of data in sector s, which is empty beyond the end of data.
func sector(data []byte, s int64) []byte {
	from := min(s*sectorBytes, int64(len(data)))
	return data[from:min(from+sectorBytes, int64(len(data)))]
}

func (n *inode) clone(seen map[*inode]*inode) *inode {
	if c := seen[n]; c != nil {
		return c
	}
	c := &inode{data: bytes.Clone(n.data), durable: bytes.Clone(n.durable), dirty: maps.Clone(n.dirty), rot: maps.Clone(n.rot)}
	seen[n] = c
	c.names, c.durableNames = cloneNames(n.names, seen), cloneNames(n.durableNames, seen)
	for _, op := range n.pending {
		if op.node != nil {
			op.node = op.node.clone(seen)
		}
		c.pending = append(c.pending, op)
	}
	return c
}

func cloneNames(names map[string]*inode, seen map[*inode]*inode) map[string]*inode {
	if names == nil {
		return nil
	}
	c := make(map[string]*inode, len(names))
	for name, n := range names {
		c[name] = n.clone(seen)
	}
	return c
}

func (n *inode) sizeBytes() int64 {
	total := int64(len(n.data))
	for _, child := range n.names {
		total += child.sizeBytes()
	}
	return total
}
