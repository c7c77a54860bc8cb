package keyindex

import (
	"bytes"
	"math/bits"
)

const (
	// fanout is the maximum number of keys in a leaf and of children in a branch. It equals the number of
	// bits in leafNode.liveKeyMask.
	fanout = 64
	// Two sibling nodes are merged if they have at most maxSlotsToMergeSiblings keys in total.
	maxSlotsToMergeSiblings = fanout / 2
	// A full leaf avoids a split by moving keys into its left sibling, if the sibling has at most
	// maxSiblingKeysForRebalance keys.
	maxSiblingKeysForRebalance = fanout * 3 / 4
	// slotsForOutOfOrderKeys is the number of slots left free in a leaf when it receives keys from its full
	// right sibling. They leave room for keys that are inserted slightly out of order.
	slotsForOutOfOrderKeys = 4
	// typicalLeafKeys is the number of keys that EstimateKeysInRange assumes for a leaf that it does not
	// read.
	typicalLeafKeys = fanout * 3 / 4
)

// leafNode is a bottom-level node, which holds record IDs in key order.
type leafNode struct {
	nodeKeys
	// Bit i of liveKeyMask is set if the key keyIDs[i] is not deleted. publishedLiveKeyMask is the mask
	// before the current write batch, which is what readers see. It is valid only if that batch has modified
	// the leaf; otherwise readers use liveKeyMask.
	liveKeyMask, publishedLiveKeyMask uint64
	// lastModifiedBatch is the bPlusTree.batchNumber of the last write batch that modified the leaf.
	lastModifiedBatch uint64
	// sharedPrefixRef points to a key prefix that is stored once and shared by keys of this leaf, or is 0. A
	// new key that starts with the prefix shares it too.
	//
	// Invariant: either this prefix starts with the common prefix of the leaf's keys, or vice versa.
	sharedPrefixRef arenaRef
}

// branchNode is an interior node. For each child, it holds the smallest key and the number of live keys in
// that subtree. publishedLiveKeyCounts and lastModifiedBatch work as in leafNode.
type branchNode struct {
	nodeKeys
	childNodeIDs                          [fanout]uint32
	liveKeyCounts, publishedLiveKeyCounts [fanout]uint32
	lastModifiedBatch                     uint64
}

// keyCountMode selects whether a key count includes the changes of the write batch in progress.
type keyCountMode bool

const (
	includeStagedChanges keyCountMode = false
	excludeStagedChanges keyCountMode = true
)

// bPlusTree is a B+ tree of the keys that tracks the number of live keys in each subtree. Nodes refer to each
// other by slab ID.
type bPlusTree struct {
	keyTable   *keyTable
	leaves     slab[leafNode, [4]leafNode]
	branches   slab[branchNode, [4]branchNode]
	rootNodeID uint32
	// height is the number of branch levels: 0 when the root is a leaf.
	height int
	// batchNumber numbers the current write batch. It starts at 1, and publish increments it.
	batchNumber uint64
}

func newBPlusTree(keys *keyTable) bPlusTree {
	t := bPlusTree{keyTable: keys, batchNumber: 1}
	t.rootNodeID = t.leaves.allocate()
	return t
}

// findLeafSlot returns the first slot of a leaf whose key is >= key.
func (t *bPlusTree) findLeafSlot(l *leafNode, key []byte) int {
	i, _ := t.searchNode(&l.nodeKeys, key, l.sharedPrefixRef)
	return i
}

// findChildSlot returns the slot of the child whose subtree contains key, or would contain it.
func (t *bPlusTree) findChildSlot(b *branchNode, key []byte) int {
	i, found := t.searchNode(&b.nodeKeys, key, 0)
	if !found && i > 0 {
		i--
	}
	return i
}

// publish ends the current write batch, which makes its changes visible in the key counts that readers see.
func (t *bPlusTree) publish() { t.batchNumber++ }

// mutableLeaf returns a leaf that the caller may modify. The first call in a write batch saves the leaf's
// liveKeyMask in publishedLiveKeyMask, so that readers keep seeing the state before the batch.
func (t *bPlusTree) mutableLeaf(node uint32) *leafNode {
	l := t.leaves.at(node)
	if l.lastModifiedBatch != t.batchNumber {
		l.publishedLiveKeyMask = l.liveKeyMask
		l.lastModifiedBatch = t.batchNumber
	}
	return l
}

// mutableBranch is like mutableLeaf for a branch.
func (t *bPlusTree) mutableBranch(node uint32) *branchNode {
	b := t.branches.at(node)
	if b.lastModifiedBatch != t.batchNumber {
		b.publishedLiveKeyCounts = b.liveKeyCounts
		b.lastModifiedBatch = t.batchNumber
	}
	return b
}

// liveKeyMask returns the bitmask of a leaf's live keys.
func (t *bPlusTree) liveKeyMask(l *leafNode, at keyCountMode) uint64 {
	if at == excludeStagedChanges && l.lastModifiedBatch == t.batchNumber {
		return l.publishedLiveKeyMask
	}
	return l.liveKeyMask
}

// liveKeyCounts returns the number of live keys under each child of a branch.
func (t *bPlusTree) liveKeyCounts(b *branchNode, at keyCountMode) *[fanout]uint32 {
	if at == excludeStagedChanges && b.lastModifiedBatch == t.batchNumber {
		return &b.publishedLiveKeyCounts
	}
	return &b.liveKeyCounts
}

// countLiveKeysBefore returns the number of live keys less than key.
func (t *bPlusTree) countLiveKeysBefore(key []byte, at keyCountMode) int64 {
	var n int64
	node := t.rootNodeID
	for h := t.height; h > 0; h-- {
		b := t.branches.at(node)
		i := t.findChildSlot(b, key)
		for _, c := range t.liveKeyCounts(b, at)[:i] {
			n += int64(c)
		}
		node = b.childNodeIDs[i]
	}
	l := t.leaves.at(node)
	return n + int64(bits.OnesCount64(t.liveKeyMask(l, at)&(1<<t.findLeafSlot(l, key)-1)))
}

// countLiveKeys returns the number of live keys in from <= key < to. A nil to is unbounded.
func (t *bPlusTree) countLiveKeys(from, to []byte, at keyCountMode) int64 {
	if to == nil {
		return int64(t.countLiveKeysInSubtree(t.rootNodeID, t.height, at)) - t.countLiveKeysBefore(from, at)
	}
	if bytes.Compare(from, to) >= 0 {
		return 0
	}
	return t.countLiveKeysBefore(to, at) - t.countLiveKeysBefore(from, at)
}

func (t *bPlusTree) countLiveKeysInSubtree(node uint32, height int, at keyCountMode) uint32 {
	if height == 0 {
		return uint32(bits.OnesCount64(t.liveKeyMask(t.leaves.at(node), at)))
	}
	b := t.branches.at(node)
	var n uint32
	for _, c := range t.liveKeyCounts(b, at)[:b.keyCount] {
		n += c
	}
	return n
}

// estimateKeysInSubtree estimates the number of keys in from <= key < to in the subtree rooted at node. A nil
// bound is unbounded.
func (t *bPlusTree) estimateKeysInSubtree(node uint32, height int, from, to []byte) (n int) {
	if height == 0 {
		return bits.OnesCount64(t.slotMaskForRange(t.leaves.at(node), from, to))
	}
	b := t.branches.at(node)
	first, last := 0, int(b.keyCount)-1
	if from != nil {
		first = t.findChildSlot(b, from)
	}
	if to != nil {
		last = t.findChildSlot(b, to)
	}
	if first >= last {
		return t.estimateKeysInSubtree(b.childNodeIDs[first], height-1, from, to)
	}
	if height == 1 {
		n = (last - first - 1) * typicalLeafKeys
	} else {
		for _, child := range b.childNodeIDs[first+1 : last] {
			n += t.estimateKeysInSubtree(child, height-1, nil, nil)
		}
	}
	return n + t.estimateKeysInSubtree(b.childNodeIDs[first], height-1, from, nil) +
		t.estimateKeysInSubtree(b.childNodeIDs[last], height-1, nil, to)
}

func (t *bPlusTree) firstKeyInSubtree(node uint32, height int) KeyID {
	if height == 0 {
		return t.leaves.at(node).keyIDs[0]
	}
	return t.branches.at(node).keyIDs[0]
}

// ascend calls fn, in order, for each key in from <= key < to until fn returns false. A nil to is unbounded.
// Only the nodes at the two ends of the range need key comparisons.
func (t *bPlusTree) ascend(from, to []byte, fn func(id KeyID, live bool) bool) {
	if to == nil || bytes.Compare(from, to) < 0 {
		t.ascendSubtree(t.rootNodeID, t.height, from, to, fn)
	}
}

func (t *bPlusTree) ascendSubtree(node uint32, height int, from, to []byte, fn func(KeyID, bool) bool) bool {
	if height == 0 {
		return t.ascendLeaf(t.leaves.at(node), from, to, fn)
	}
	b := t.branches.at(node)
	i, last := 0, int(b.keyCount)-1
	if from != nil {
		i = t.findChildSlot(b, from)
	}
	if to != nil {
		last = t.findChildSlot(b, to)
	}
	for ; i <= last; i++ {
		edge := to
		if i < last {
			edge = nil
		}
		if !t.ascendSubtree(b.childNodeIDs[i], height-1, from, edge, fn) {
			return false
		}
		from = nil
	}
	return true
}

func (t *bPlusTree) ascendLeaf(l *leafNode, from, to []byte, fn func(KeyID, bool) bool) bool {
	i, end := 0, int(l.keyCount)
	if from != nil {
		i = t.findLeafSlot(l, from)
	}
	if to != nil {
		end = t.findLeafSlot(l, to)
	}
	for ; i < end; i++ {
		if !fn(l.keyIDs[i], l.liveKeyMask>>i&1 == 1) {
			return false
		}
	}
	return true
}

// setKeyLive marks a key as live or deleted, and updates the live key counts of its ancestor nodes. The key
// must be in the tree and currently in the opposite state.
func (t *bPlusTree) setKeyLive(key []byte, live bool) {
	node := t.rootNodeID
	for h := t.height; h > 0; h-- {
		b := t.mutableBranch(node)
		i := t.findChildSlot(b, key)
		if live {
			b.liveKeyCounts[i]++
		} else {
			b.liveKeyCounts[i]--
		}
		node = b.childNodeIDs[i]
	}
	l := t.mutableLeaf(node)
	l.liveKeyMask ^= 1 << t.findLeafSlot(l, key)
}
