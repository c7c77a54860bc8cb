package keyindex

import (
	"bytes"
	"math/bits"
)

const (
	// fanout is the maximum number of keys in a leaf and of children in a branch. It equals the number of
	// bits in leafNode.liveKeyMask.
	fanout = 64
	// Two siblings are merged if they use at most mergeBelow slots in total.
	mergeBelow = fanout / 2
	// A full leaf spills keys into its left sibling if that has at most spillBelow keys. If keys arrive
	// nearly in order, lateKeys slots are left free there for stragglers.
	spillBelow = fanout * 3 / 4
	lateKeys   = 4
	// typicalLeafKeys is the assumed size of a leaf in estimates.
	typicalLeafKeys = fanout * 3 / 4
)

// leaf is a bottom-level node, which holds record IDs in key order.
type leaf struct {
	nodeKeys
	// Bit i of liveKeyMask is set if the key keyIDs[i] is not deleted. publishedLiveKeyMask is its value at
	// the last publish, and is valid only if lastModifiedBatch equals bPlusTree.batchNumber; otherwise
	// liveKeyMask has not changed since.
	live, publishedLive uint64
	batch               uint64
	// prefix is a shared prefix used by some of the keys, or 0. New keys use it if it matches. Invariant: it
	// agrees with the keys' common prefix up to the length of the shorter one.
	prefix ref
}

// branchNode is an interior node. For each child, it holds the smallest key and the number of live keys in
// that subtree. publishedLiveKeyCounts and lastModifiedBatch work as in leafNode.
type branch struct {
	nodeKeys
	children            [fanout]uint32
	live, publishedLive [fanout]uint32
	batch               uint64
}

// visibility selects whether a count includes staged changes.
type visibility bool

const (
	withStaged    visibility = false
	publishedOnly visibility = true
)

// tree is a B+ tree of the keys that tracks the number of live keys in each subtree. Nodes refer to each
// other by slab ID.
type tree struct {
	keys     *keyTable
	leaves   slab[leaf, [4]leaf]
	branches slab[branch, [4]branch]
	root     uint32
	// height is the number of branch levels: 0 when the root is a leaf.
	height int
	// batch numbers the current write batch. It starts at 1, and publish increments it.
	batch uint64
}

func newTree(keys *keyTable) tree {
	t := tree{keys: keys, batch: 1}
	t.root = t.leaves.add()
	return t
}

// leafSlot returns the first slot of a leaf whose key is >= key.
func (t *tree) leafSlot(l *leaf, key []byte) int {
	i, _ := t.search(&l.nodeKeys, key, l.prefix)
	return i
}

// childSlot returns the slot of the child whose subtree contains key, or would contain it.
func (t *tree) childSlot(b *branch, key []byte) int {
	i, found := t.search(&b.nodeKeys, key, 0)
	if !found && i > 0 {
		i--
	}
	return i
}

// publish marks all changes so far as published.
func (t *tree) publish() { t.batch++ }

// mutableLeaf returns a leaf for modification. On the first call in a batch, it saves the published live
// bits.
func (t *tree) mutableLeaf(node uint32) *leaf {
	l := t.leaves.at(node)
	if l.batch != t.batch {
		l.publishedLive, l.batch = l.live, t.batch
	}
	return l
}

// mutableBranch is like mutableLeaf for a branch.
func (t *tree) mutableBranch(node uint32) *branch {
	b := t.branches.at(node)
	if b.batch != t.batch {
		b.publishedLive, b.batch = b.live, t.batch
	}
	return b
}

// liveMask returns the bitmask of a leaf's live keys.
func (t *tree) liveMask(l *leaf, at visibility) uint64 {
	if at == publishedOnly && l.batch == t.batch {
		return l.publishedLive
	}
	return l.live
}

// liveCounts returns the number of live keys under each child of a branch.
func (t *tree) liveCounts(b *branch, at visibility) *[fanout]uint32 {
	if at == publishedOnly && b.batch == t.batch {
		return &b.publishedLive
	}
	return &b.live
}

// rank returns the number of live keys less than key.
func (t *tree) rank(key []byte, at visibility) int64 {
	var n int64
	node := t.root
	for h := t.height; h > 0; h-- {
		b := t.branches.at(node)
		i := t.childSlot(b, key)
		for _, c := range t.liveCounts(b, at)[:i] {
			n += int64(c)
		}
		node = b.children[i]
	}
	l := t.leaves.at(node)
	return n + int64(bits.OnesCount64(t.liveMask(l, at)&(1<<t.leafSlot(l, key)-1)))
}

// count returns the number of live keys in from <= key < to. A nil to is unbounded.
func (t *tree) count(from, to []byte, at visibility) int64 {
	if to == nil {
		return int64(t.liveUnder(t.root, t.height, at)) - t.rank(from, at)
	}
	if bytes.Compare(from, to) >= 0 {
		return 0
	}
	return t.rank(to, at) - t.rank(from, at)
}

func (t *tree) liveUnder(node uint32, height int, at visibility) uint32 {
	if height == 0 {
		return uint32(bits.OnesCount64(t.liveMask(t.leaves.at(node), at)))
	}
	b := t.branches.at(node)
	var n uint32
	for _, c := range t.liveCounts(b, at)[:b.n] {
		n += c
	}
	return n
}

// estimateUnder estimates the number of keys in from <= key < to under a node; nil is unbounded.
func (t *tree) estimateUnder(node uint32, height int, from, to []byte) (n int) {
	if height == 0 {
		return bits.OnesCount64(t.slotMask(t.leaves.at(node), from, to))
	}
	b := t.branches.at(node)
	first, last := 0, int(b.n)-1
	if from != nil {
		first = t.childSlot(b, from)
	}
	if to != nil {
		last = t.childSlot(b, to)
	}
	if first >= last {
		return t.estimateUnder(b.children[first], height-1, from, to)
	}
	if height == 1 {
		n = (last - first - 1) * typicalLeafKeys
	} else {
		for _, child := range b.children[first+1 : last] {
			n += t.estimateUnder(child, height-1, nil, nil)
		}
	}
	return n + t.estimateUnder(b.children[first], height-1, from, nil) + t.estimateUnder(b.children[last], height-1, nil, to)
}

func (t *tree) firstUnder(node uint32, height int) ID {
	if height == 0 {
		return t.leaves.at(node).ids[0]
	}
	return t.branches.at(node).ids[0]
}

// ascend calls fn, in order, for each key in from <= key < to until fn returns false. A nil to is unbounded.
// Keys are compared with the bounds only in the outermost nodes.
func (t *tree) ascend(from, to []byte, fn func(id ID, live bool) bool) {
	if to == nil || bytes.Compare(from, to) < 0 {
		t.ascendUnder(t.root, t.height, from, to, fn)
	}
}

func (t *tree) ascendUnder(node uint32, height int, from, to []byte, fn func(ID, bool) bool) bool {
	if height == 0 {
		return t.ascendLeaf(t.leaves.at(node), from, to, fn)
	}
	b := t.branches.at(node)
	i, last := 0, int(b.n)-1
	if from != nil {
		i = t.childSlot(b, from)
	}
	if to != nil {
		last = t.childSlot(b, to)
	}
	for ; i <= last; i++ {
		edge := to
		if i < last {
			edge = nil
		}
		if !t.ascendUnder(b.children[i], height-1, from, edge, fn) {
			return false
		}
		from = nil
	}
	return true
}

func (t *tree) ascendLeaf(l *leaf, from, to []byte, fn func(ID, bool) bool) bool {
	i, end := 0, int(l.n)
	if from != nil {
		i = t.leafSlot(l, from)
	}
	if to != nil {
		end = t.leafSlot(l, to)
	}
	for ; i < end; i++ {
		if !fn(l.ids[i], l.live>>i&1 == 1) {
			return false
		}
	}
	return true
}

// setLive flips the live bit of a key, which must be in the tree and in the opposite state.
func (t *tree) setLive(key []byte, live bool) {
	node := t.root
	for h := t.height; h > 0; h-- {
		b := t.mutableBranch(node)
		i := t.childSlot(b, key)
		if live {
			b.live[i]++
		} else {
			b.live[i]--
		}
		node = b.children[i]
	}
	l := t.mutableLeaf(node)
	l.live ^= 1 << t.leafSlot(l, key)
}
