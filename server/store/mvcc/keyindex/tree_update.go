package keyindex

import "bytes"

// insert adds a new key and stores its bytes.
func (t *bPlusTree) insert(id KeyID, key []byte, live bool) {
	right, split := t.insertIntoSubtree(t.rootNodeID, t.height, id, key, live)
	if !split {
		return
	}
	root := t.branches.allocate()
	b := t.mutableBranch(root)
	t.addChild(b, 0, t.rootNodeID, t.height)
	t.addChild(b, 1, right, t.height)
	t.rootNodeID = root
	t.height++
}

// refreshChildSummary updates the smallest key and the live key counts that a branch stores for its child at
// position i. height is the height of that child.
func (t *bPlusTree) refreshChildSummary(b *branchNode, i, height int) {
	t.replaceSlotKey(&b.nodeKeys, i, t.firstKeyInSubtree(b.childNodeIDs[i], height))
	t.recountChildLiveKeys(b, i, height)
}

// recountChildLiveKeys recomputes the number of non-deleted keys under the child at position i. b must have
// been obtained from mutableBranch.
func (t *bPlusTree) recountChildLiveKeys(b *branchNode, i, height int) {
	b.liveKeyCounts[i] = t.countLiveKeysInSubtree(b.childNodeIDs[i], height, includeStagedChanges)
	b.publishedLiveKeyCounts[i] = t.countLiveKeysInSubtree(b.childNodeIDs[i], height, excludeStagedChanges)
}

// insertIntoSubtree inserts a key into the subtree at node. If node had to be split, it returns the new right
// sibling and true.
func (t *bPlusTree) insertIntoSubtree(node uint32, height int, id KeyID, key []byte, live bool) (uint32, bool) {
	if height == 0 {
		return t.insertIntoLeaf(node, id, key, live)
	}
	b := t.mutableBranch(node)
	i := t.findChildSlot(b, key)
	if height == 1 && i > 0 && t.moveKeysToLeftSibling(b, i, key) {
		i = t.findChildSlot(b, key)
	}
	right, split := t.insertIntoSubtree(b.childNodeIDs[i], height-1, id, key, live)
	if !split {
		t.replaceSlotKey(&b.nodeKeys, i, t.firstKeyInSubtree(b.childNodeIDs[i], height-1))
		if live {
			b.liveKeyCounts[i]++
		}
		return 0, false
	}
	t.refreshChildSummary(b, i, height-1)
	return t.insertChild(node, i+1, right, height-1)
}

func (t *bPlusTree) insertIntoLeaf(node uint32, id KeyID, key []byte, live bool) (uint32, bool) {
	l := t.mutableLeaf(node)
	i := t.findLeafSlot(l, key)
	if int(l.keyCount) < fanout {
		t.addKeyToLeaf(l, i, id, key, live)
		return 0, false
	}
	right := t.leaves.allocate()
	r := t.mutableLeaf(right)
	keep := splitPoint(i)
	l.moveLiveKeyFlagsTo(keep, r)
	l.moveLastKeysTo(keep, &r.nodeKeys)
	t.chooseLeafPrefix(r, l.sharedPrefixRef)
	t.chooseLeafPrefix(l, l.sharedPrefixRef)
	if i < keep {
		t.addKeyToLeaf(l, i, id, key, live)
	} else {
		t.addKeyToLeaf(r, i-keep, id, key, live)
	}
	return right, true
}

// moveKeysToLeftSibling moves keys from the leaf at position i of b into its left sibling, if the leaf is full
// and the sibling has room. If keys arrive nearly in order, splitting the leaf instead would leave both
// halves permanently half empty.
func (t *bPlusTree) moveKeysToLeftSibling(b *branchNode, i int, key []byte) bool {
	if t.leaves.at(b.childNodeIDs[i]).keyCount < fanout || t.leaves.at(b.childNodeIDs[i-1]).keyCount > maxSiblingKeysForRebalance {
		return false
	}
	l, r := t.mutableLeaf(b.childNodeIDs[i-1]), t.mutableLeaf(b.childNodeIDs[i])
	n := (fanout - int(l.keyCount)) / 2
	if t.findLeafSlot(r, key) >= fanout*3/4 {
		n = fanout - int(l.keyCount) - slotsForOutOfOrderKeys
	}
	var rest leafNode
	r.moveLiveKeyFlagsTo(n, &rest)
	r.moveLastKeysTo(n, &rest.nodeKeys)
	l.appendLiveKeyFlags(r)
	t.appendSiblingKeys(&l.nodeKeys, &r.nodeKeys)
	t.setLeafPrefix(l, t.firstKeyPrefixRef(l)) // required, because appendSiblingKeys may have changed the common prefix of the leaf's keys
	r.nodeKeys = rest.nodeKeys
	r.liveKeyMask = rest.liveKeyMask
	r.publishedLiveKeyMask = rest.publishedLiveKeyMask
	t.chooseLeafPrefix(r, r.sharedPrefixRef)
	t.refreshChildSummary(b, i-1, 0)
	t.refreshChildSummary(b, i, 0)
	return true
}

// splitPoint returns how many entries stay in a full node that is split for an insert at position i. An
// insert at the end moves no entries to the new node, so that inserting ascending keys produces full nodes.
func splitPoint(i int) int {
	if i == fanout {
		return fanout
	}
	return fanout / 2
}

func (t *bPlusTree) addKeyToLeaf(l *leafNode, i int, id KeyID, key []byte, live bool) {
	p := l.sharedPrefixRef
	t.insertSlot(&l.nodeKeys, i, id, key, p)
	if p != 0 && !bytes.HasPrefix(key, t.keyTable.sharedPrefixBytes(p)) {
		p = 0
	}
	t.keyTable.storeKeyBytes(t.keyTable.record(id), key, p)
	below := uint64(1)<<i - 1
	l.liveKeyMask = l.liveKeyMask&below | l.liveKeyMask&^below<<1
	l.publishedLiveKeyMask = l.publishedLiveKeyMask&below | l.publishedLiveKeyMask&^below<<1
	if live {
		l.liveKeyMask |= 1 << i
	}
}

// chooseLeafPrefix picks the prefix that the keys of a leaf share after the leaf has been split. p is the
// prefix from before the split, which the keys need not start with.
//
// Changing the prefix means rewriting all keys of the leaf. The leaf therefore keeps p if its keys start with
// p and a longer prefix would save little memory.
func (t *bPlusTree) chooseLeafPrefix(l *leafNode, p arenaRef) {
	t.extendCommonPrefix(&l.nodeKeys)
	skip := int(l.commonPrefixLen)
	if p != 0 && l.keyCount > 0 {
		prefix := t.keyTable.sharedPrefixBytes(p)
		gain := skip - len(prefix)
		if gain >= 0 && gain*int(l.keyCount) < 2*(sharedPrefixHeaderBytes+skip) &&
			bytes.HasPrefix(t.keyTable.keyBytes(l.keyIDs[0]), prefix) {
			t.setLeafPrefix(l, p)
			return
		}
	}
	t.keyTable.sharePrefix(l.keyIDs[:l.keyCount], skip)
	t.setLeafPrefix(l, t.firstKeyPrefixRef(l))
}

// firstKeyPrefixRef returns the shared prefix of a leaf's first key, or 0.
func (t *bPlusTree) firstKeyPrefixRef(l *leafNode) arenaRef {
	if l.keyCount == 0 {
		return 0
	}
	return t.keyTable.sharedPrefixRef(l.keyIDs[0])
}

// setLeafPrefix replaces the shared prefix of a leaf. It must be called whenever the common prefix of the leaf's
// keys is recomputed.
func (t *bPlusTree) setLeafPrefix(l *leafNode, p arenaRef) {
	t.keyTable.retainPrefix(p)
	t.keyTable.releasePrefix(l.sharedPrefixRef)
	l.sharedPrefixRef = p
}

func (l *leafNode) removeKeyAt(i int) {
	l.removeSlot(i)
	below := uint64(1)<<i - 1
	l.liveKeyMask = l.liveKeyMask&below | l.liveKeyMask>>1&^below
	l.publishedLiveKeyMask = l.publishedLiveKeyMask&below | l.publishedLiveKeyMask>>1&^below
}

// moveLiveKeyFlagsTo moves the live/deleted flags of the keys at position i and above from leaf l to the empty
// leaf r.
func (l *leafNode) moveLiveKeyFlagsTo(i int, r *leafNode) {
	r.liveKeyMask = l.liveKeyMask >> i
	r.publishedLiveKeyMask = l.publishedLiveKeyMask >> i
	l.liveKeyMask &= 1<<i - 1
	l.publishedLiveKeyMask &= 1<<i - 1
}

// appendLiveKeyFlags appends the live/deleted flags of the right sibling r to those of leaf l.
func (l *leafNode) appendLiveKeyFlags(r *leafNode) {
	l.liveKeyMask |= r.liveKeyMask << l.keyCount
	l.publishedLiveKeyMask |= r.publishedLiveKeyMask << l.keyCount
}

// insertChild adds a child of the given height at position i of a branch node. If the node had to be split,
// it returns the new right sibling and true.
func (t *bPlusTree) insertChild(node uint32, i int, child uint32, height int) (uint32, bool) {
	b := t.mutableBranch(node)
	if int(b.keyCount) < fanout {
		t.addChild(b, i, child, height)
		return 0, false
	}
	right := t.branches.allocate()
	r := t.mutableBranch(right)
	keep := splitPoint(i)
	copy(r.childNodeIDs[:], b.childNodeIDs[keep:])
	copy(r.liveKeyCounts[:], b.liveKeyCounts[keep:])
	copy(r.publishedLiveKeyCounts[:], b.publishedLiveKeyCounts[keep:])
	b.moveLastKeysTo(keep, &r.nodeKeys)
	t.extendCommonPrefix(&b.nodeKeys)
	t.extendCommonPrefix(&r.nodeKeys)
	if i >= keep {
		b = r
		i -= keep
	}
	t.addChild(b, i, child, height)
	return right, true
}

// addChild inserts a child of the given height at slot i of a branch that is not full.
func (t *bPlusTree) addChild(b *branchNode, i int, child uint32, height int) {
	copy(b.childNodeIDs[i+1:b.keyCount+1], b.childNodeIDs[i:b.keyCount])
	copy(b.liveKeyCounts[i+1:b.keyCount+1], b.liveKeyCounts[i:b.keyCount])
	copy(b.publishedLiveKeyCounts[i+1:b.keyCount+1], b.publishedLiveKeyCounts[i:b.keyCount])
	b.childNodeIDs[i] = child
	t.recountChildLiveKeys(b, i, height)
	first := t.firstKeyInSubtree(child, height)
	t.insertSlot(&b.nodeKeys, i, first, t.keyTable.keyBytes(first), 0)
}

// dropChild removes the child at position i from the branch.
func (b *branchNode) dropChild(i int) {
	copy(b.childNodeIDs[i:b.keyCount-1], b.childNodeIDs[i+1:b.keyCount])
	copy(b.liveKeyCounts[i:b.keyCount-1], b.liveKeyCounts[i+1:b.keyCount])
	copy(b.publishedLiveKeyCounts[i:b.keyCount-1], b.publishedLiveKeyCounts[i+1:b.keyCount])
	b.removeSlot(i)
}

// remove removes a key, which must be in the tree.
func (t *bPlusTree) remove(key []byte) {
	left := t.removeFromSubtree(t.rootNodeID, t.height, key)
	if left == 0 && t.height > 0 {
		t.branches.release(t.rootNodeID)
		t.rootNodeID = t.leaves.allocate()
		t.height = 0
	}
	for t.height > 0 && t.branches.at(t.rootNodeID).keyCount == 1 {
		only := t.branches.at(t.rootNodeID).childNodeIDs[0]
		t.branches.release(t.rootNodeID)
		t.rootNodeID = only
		t.height--
	}
}

// removeFromSubtree removes a key from the subtree rooted at node, and returns how many keys or children that
// root has left.
func (t *bPlusTree) removeFromSubtree(node uint32, height int, key []byte) int {
	if height == 0 {
		l := t.mutableLeaf(node)
		l.removeKeyAt(t.findLeafSlot(l, key))
		if l.keyCount == 0 {
			t.setLeafPrefix(l, 0)
		}
		return int(l.keyCount)
	}
	b := t.mutableBranch(node)
	i := t.findChildSlot(b, key)
	left := t.removeFromSubtree(b.childNodeIDs[i], height-1, key)
	if left == 0 {
		t.freeNode(b.childNodeIDs[i], height-1)
		b.dropChild(i)
		return int(b.keyCount)
	}
	t.refreshChildSummary(b, i, height-1)
	if left <= maxSlotsToMergeSiblings {
		t.mergeChildWithSibling(b, i, height-1)
	}
	return int(b.keyCount)
}

func (t *bPlusTree) freeNode(node uint32, height int) {
	if height == 0 {
		t.leaves.release(node)
		return
	}
	t.branches.release(node)
}

// mergeChildWithSibling merges the i-th child with a sibling if both are small enough.
func (t *bPlusTree) mergeChildWithSibling(b *branchNode, i, height int) {
	if i+1 < int(b.keyCount) && t.mergeAdjacentChildren(b, i, height) {
		return
	}
	if i > 0 {
		t.mergeAdjacentChildren(b, i-1, height)
	}
}

// mergeAdjacentChildren merges child i+1 into child i if both are small enough, and reports whether it did.
func (t *bPlusTree) mergeAdjacentChildren(b *branchNode, i, height int) bool {
	l, r := b.childNodeIDs[i], b.childNodeIDs[i+1]
	var merged bool
	if height == 0 {
		merged = t.mergeLeaves(t.mutableLeaf(l), t.mutableLeaf(r))
	} else {
		merged = t.mergeBranches(t.mutableBranch(l), t.mutableBranch(r))
	}
	if !merged {
		return false
	}
	t.freeNode(r, height)
	b.dropChild(i + 1)
	t.refreshChildSummary(b, i, height)
	return true
}

func (t *bPlusTree) mergeLeaves(l, r *leafNode) bool {
	if l.keyCount+r.keyCount > maxSlotsToMergeSiblings {
		return false
	}
	l.appendLiveKeyFlags(r)
	t.appendSiblingKeys(&l.nodeKeys, &r.nodeKeys)
	t.setLeafPrefix(l, t.firstKeyPrefixRef(l))
	t.setLeafPrefix(r, 0)
	return true
}

func (t *bPlusTree) mergeBranches(b, r *branchNode) bool {
	if b.keyCount+r.keyCount > maxSlotsToMergeSiblings {
		return false
	}
	copy(b.childNodeIDs[b.keyCount:], r.childNodeIDs[:r.keyCount])
	copy(b.liveKeyCounts[b.keyCount:], r.liveKeyCounts[:r.keyCount])
	copy(b.publishedLiveKeyCounts[b.keyCount:], r.publishedLiveKeyCounts[:r.keyCount])
	t.appendSiblingKeys(&b.nodeKeys, &r.nodeKeys)
	return true
}
