package keyindex

import (
	"bytes"
	"math/bits"
)

const (
	// fanout is how many keys a leaf and how many children a branch holds at
	// most: the bits of a leaf's word.
	fanout = 64
	// Two neighbours are merged if they have at most mergeBelow slots together.
	mergeBelow = fanout / 2
	// A full leaf moves keys to its left neighbour if that has at most spillBelow. If
	// keys come nearly in order, room for lateKeys is left there, for keys that come out
	// of order.
	spillBelow = fanout * 3 / 4
	lateKeys   = 4
	// typicalLeafKeys is the assumed size of a leaf in estimates.
	typicalLeafKeys = fanout * 3 / 4
)

// leaf is the lowest level: records in the order of their keys.
type leaf struct {
	nodeKeys
	// Bit i of live is set if the key ids[i] is not deleted. publishedLive is
	// the value of live when the tree was last published. It is valid only if batch equals
	// tree.batch; otherwise live has not changed since.
	live, publishedLive uint64
	batch               uint64
	// prefix is a stored prefix that some of the keys have, or 0. New keys get it where it
	// fits. Invariant: it and the common prefix of the keys are equal up to the end of the
	// shorter one.
	prefix ref
}

// branch is a node above the leaves. It has the smallest key under each child. live is the
// number of live keys under each child. publishedLive and batch work as in a leaf.
type branch struct {
	nodeKeys
	children            [fanout]uint32
	live, publishedLive [fanout]uint32
	batch               uint64
}

// moment selects the changes that count: all of them, or only the published ones.
type moment bool

const (
	now       moment = false
	published moment = true
)

// tree is a B+ tree of the keys that counts the live ones under each node. Nodes
// refer to each other by number.
type tree struct {
	keys     *keyTable
	leaves   slab[leaf, [4]leaf]
	branches slab[branch, [4]branch]
	root     uint32
	// height is the number of branch levels: 0 when the root is a leaf.
	height int
	// batch counts the publications, from 1 on.
	batch uint64
}

func newTree(keys *keyTable) tree {
	t := tree{keys: keys, batch: 1}
	t.root = t.leaves.add()
	return t
}

// pos is the first slot of a leaf with a key >= key.
func (t *tree) pos(l *leaf, key []byte) int {
	i, _ := t.search(&l.nodeKeys, key, l.prefix)
	return i
}

// slot is the child of a branch under which key is or belongs.
func (t *tree) slot(b *branch, key []byte) int {
	i, found := t.search(&b.nodeKeys, key, 0)
	if !found && i > 0 {
		i--
	}
	return i
}

// publish makes all changes so far count as published.
func (t *tree) publish() { t.batch++ }

// changing returns a leaf, and marks that its live keys may change now.
func (t *tree) changing(node uint32) *leaf {
	l := t.leaves.at(node)
	if l.batch != t.batch {
		l.publishedLive, l.batch = l.live, t.batch
	}
	return l
}

// changingBranch is the same for a branch.
func (t *tree) changingBranch(node uint32) *branch {
	b := t.branches.at(node)
	if b.batch != t.batch {
		b.publishedLive, b.batch = b.live, t.batch
	}
	return b
}

// liveIn are the live keys of a leaf.
func (t *tree) liveIn(l *leaf, at moment) uint64 {
	if at == published && l.batch == t.batch {
		return l.publishedLive
	}
	return l.live
}

// counts are the numbers of live keys under each child of a branch.
func (t *tree) counts(b *branch, at moment) *[fanout]uint32 {
	if at == published && b.batch == t.batch {
		return &b.publishedLive
	}
	return &b.live
}

// rank is how many live keys are < key.
func (t *tree) rank(key []byte, at moment) int64 {
	var n int64
	node := t.root
	for h := t.height; h > 0; h-- {
		b := t.branches.at(node)
		i := t.slot(b, key)
		for _, c := range t.counts(b, at)[:i] {
			n += int64(c)
		}
		node = b.children[i]
	}
	l := t.leaves.at(node)
	return n + int64(bits.OnesCount64(t.liveIn(l, at)&(1<<t.pos(l, key)-1)))
}

// count is how many live keys are in from <= key < to; a nil to is unbounded.
func (t *tree) count(from, to []byte, at moment) int64 {
	if to == nil {
		return int64(t.liveUnder(t.root, t.height, at)) - t.rank(from, at)
	}
	if bytes.Compare(from, to) >= 0 {
		return 0
	}
	return t.rank(to, at) - t.rank(from, at)
}

func (t *tree) liveUnder(node uint32, height int, at moment) uint32 {
	if height == 0 {
		return uint32(bits.OnesCount64(t.liveIn(t.leaves.at(node), at)))
	}
	b := t.branches.at(node)
	var n uint32
	for _, c := range t.counts(b, at)[:b.n] {
		n += c
	}
	return n
}

// estimateUnder estimates the number of keys in from <= key < to under a node; nil is unbounded.
func (t *tree) estimateUnder(node uint32, height int, from, to []byte) (n int) {
	if height == 0 {
		return bits.OnesCount64(t.slotsIn(t.leaves.at(node), from, to))
	}
	b := t.branches.at(node)
	first, last := 0, int(b.n)-1
	if from != nil {
		first = t.slot(b, from)
	}
	if to != nil {
		last = t.slot(b, to)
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

// ascend calls fn for the keys from <= key < to in order until fn returns false; a
// nil to is unbounded. It compares keys with the bounds only in the outermost nodes.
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
		i = t.slot(b, from)
	}
	if to != nil {
		last = t.slot(b, to)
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
		i = t.pos(l, from)
	}
	if to != nil {
		end = t.pos(l, to)
	}
	for ; i < end; i++ {
		if !fn(l.ids[i], l.live>>i&1 == 1) {
			return false
		}
	}
	return true
}

// setLive changes whether a key of the tree is live.
func (t *tree) setLive(key []byte, live bool) {
	node := t.root
	for h := t.height; h > 0; h-- {
		b := t.changingBranch(node)
		i := t.slot(b, key)
		if live {
			b.live[i]++
		} else {
			b.live[i]--
		}
		node = b.children[i]
	}
	l := t.changing(node)
	l.live ^= 1 << t.pos(l, key)
}
