package memdisk

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
)

// inode is a file or a directory, with its current and its durable content.
type inode struct {
	// childByName and durableChildByName hold a directory's current entries and its entries as of the last
	// sync.
	childByName, durableChildByName map[string]*inode
	// unsyncedDirChanges holds the changes to a directory since its last sync, in order.
	unsyncedDirChanges []dirEntryChange

	// data and durableData hold a file's current content and its content as of the last sync.
	data, durableData []byte
	// dirtySectors holds the sectors that were modified since the last sync, and that the next sync copies
	// from data to durableData.
	dirtySectors map[int64]bool
	// bitRotMaskByOffset maps byte offsets to the bits that reads return inverted.
	bitRotMaskByOffset map[int64]byte
}

// dirEntryChange is a change to a directory. It removes an entry, adds one, or does both atomically.
type dirEntryChange struct {
	removedName, addedName string
	addedInode             *inode
}

func newDirInode() *inode {
	return &inode{childByName: map[string]*inode{}, durableChildByName: map[string]*inode{}}
}

func newFileInode() *inode { return &inode{dirtySectors: map[int64]bool{}} }

func (n *inode) isDir() bool { return n.childByName != nil }

func (n *inode) applyDirChange(op dirEntryChange) {
	op.applyTo(n.childByName)
	n.unsyncedDirChanges = append(n.unsyncedDirChanges, op)
}

func (op dirEntryChange) applyTo(names map[string]*inode) {
	if op.removedName != "" {
		delete(names, op.removedName)
	}
	if op.addedName != "" {
		names[op.addedName] = op.addedInode
	}
}

// persistDirChanges makes the oldest count changes in unsyncedDirChanges durable.
func (n *inode) persistDirChanges(count int) {
	for _, op := range n.unsyncedDirChanges[:count] {
		op.applyTo(n.durableChildByName)
	}
	n.unsyncedDirChanges = slices.Delete(n.unsyncedDirChanges, 0, count)
}

func (n *inode) write(p []byte, offset int64) {
	end := offset + int64(len(p))
	if end > int64(len(n.data)) {
		n.resize(end)
	}
	copy(n.data[offset:], p)
	n.markSectorsDirty(offset, end)
	n.clearBitRotRange(offset, end)
}

// clearBitRotRange removes the bit rot of bytes that were overwritten or truncated.
func (n *inode) clearBitRotRange(from, to int64) {
	maps.DeleteFunc(n.bitRotMaskByOffset, func(at int64, _ byte) bool { return at >= from && at < to })
}

// clearBitRot removes all bit rot from n and its descendants.
func (n *inode) clearBitRot() {
	n.bitRotMaskByOffset = nil
	for _, names := range []map[string]*inode{n.childByName, n.durableChildByName} {
		for _, child := range names {
			child.clearBitRot()
		}
	}
}

func (n *inode) resize(sizeBytes int64) {
	old := int64(len(n.data))
	if sizeBytes <= old {
		n.data = n.data[:sizeBytes]
		n.markSectorsDirty(sizeBytes, old)
		n.clearBitRotRange(sizeBytes, old)
		return
	}
	n.data = slices.Grow(n.data, int(sizeBytes-old))[:sizeBytes]
	clear(n.data[old:])
	n.markSectorsDirty(old, sizeBytes)
}

func (n *inode) markSectorsDirty(from, to int64) {
	for s := from / sectorBytes; s*sectorBytes < to; s++ {
		n.dirtySectors[s] = true
	}
}

func (n *inode) sync() {
	if len(n.durableData) != len(n.data) {
		resized := make([]byte, len(n.data))
		copy(resized, n.durableData)
		n.durableData = resized
	}
	for s := range n.dirtySectors {
		copy(sectorData(n.durableData, s), sectorData(n.data, s))
	}
	clear(n.dirtySectors)
}

// simulateCrash puts n and its descendants into a state that a power failure could leave.
func (n *inode) simulateCrash(rng *rand.Rand) {
	if !n.isDir() {
		n.simulateFileCrash(rng)
		return
	}
	n.persistDirChanges(rng.IntN(len(n.unsyncedDirChanges) + 1))
	n.unsyncedDirChanges = nil
	n.childByName = maps.Clone(n.durableChildByName)
	for _, name := range slices.Sorted(maps.Keys(n.childByName)) {
		n.childByName[name].simulateCrash(rng)
	}
}

func (n *inode) simulateFileCrash(rng *rand.Rand) {
	after := make([]byte, randomLengthAfterCrash(rng, len(n.durableData), len(n.data)))
	copy(after, n.durableData)
	for _, s := range slices.Sorted(maps.Keys(n.dirtySectors)) {
		dst := sectorData(after, s)
		switch src := sectorData(n.data, s); rng.IntN(5) {
		case 0, 1: // the write to this sector is lost, so the old bytes stay
		case 2, 3:
			copy(dst, src)
		default:
			copy(dst, src[:rng.IntN(len(src)+1)])
		}
	}
	n.data = after
	n.durableData = bytes.Clone(after)
	clear(n.dirtySectors)
}

func randomLengthAfterCrash(rng *rand.Rand, durable, current int) int {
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

// sectorData returns the part of data in sector s, which is empty beyond the end of data.
func sectorData(data []byte, s int64) []byte {
	from := min(s*sectorBytes, int64(len(data)))
	return data[from:min(from+sectorBytes, int64(len(data)))]
}

func (n *inode) clone(seen map[*inode]*inode) *inode {
	if c := seen[n]; c != nil {
		return c
	}
	c := &inode{
		data: bytes.Clone(n.data), durableData: bytes.Clone(n.durableData), dirtySectors: maps.Clone(n.dirtySectors),
		bitRotMaskByOffset: maps.Clone(n.bitRotMaskByOffset),
	}
	seen[n] = c
	c.childByName = cloneDirEntries(n.childByName, seen)
	c.durableChildByName = cloneDirEntries(n.durableChildByName, seen)
	for _, op := range n.unsyncedDirChanges {
		if op.addedInode != nil {
			op.addedInode = op.addedInode.clone(seen)
		}
		c.unsyncedDirChanges = append(c.unsyncedDirChanges, op)
	}
	return c
}

func cloneDirEntries(names map[string]*inode, seen map[*inode]*inode) map[string]*inode {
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
	for _, child := range n.childByName {
		total += child.sizeBytes()
	}
	return total
}
