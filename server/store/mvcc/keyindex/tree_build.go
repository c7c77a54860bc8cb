package keyindex

// treeBuilder bulk-loads an empty tree from ascending keys. It fills the nodes left to right, level by level,
// without searching.
type treeBuilder struct {
	tree *bPlusTree
	// levelNodeIDs lists the nodes of the level being built, in order. currentLeaf is the leaf being filled.
	levelNodeIDs []uint32
	currentLeaf  *leafNode
}

// addKey appends a key, which must be greater than all previous keys.
func (b *treeBuilder) addKey(id KeyID, live bool) {
	if b.currentLeaf == nil || b.currentLeaf.keyCount == fanout {
		b.finishLeaf()
		node := b.tree.rootNodeID // the first leaf reuses the empty tree's root
		if b.currentLeaf != nil {
			node = b.tree.leaves.allocate()
		}
		b.levelNodeIDs = append(b.levelNodeIDs, node)
		b.currentLeaf = b.tree.leaves.at(node)
	}
	l := b.currentLeaf
	l.keyIDs[l.keyCount] = id
	if live {
		l.liveKeyMask |= 1 << l.keyCount
	}
	l.keyCount++
}

func (b *treeBuilder) finishLeaf() {
	if b.currentLeaf != nil {
		b.tree.setCommonPrefixLen(&b.currentLeaf.nodeKeys, b.tree.computeCommonPrefixLen(&b.currentLeaf.nodeKeys))
		b.tree.setLeafPrefix(b.currentLeaf, b.tree.firstKeyPrefixRef(b.currentLeaf))
	}
}

// buildBranchLevels builds the branch levels above the leaves.
func (b *treeBuilder) buildBranchLevels() {
	b.finishLeaf()
	t := b.tree
	for len(b.levelNodeIDs) > 1 {
		// Overwrite the slice in place with the IDs of the parent level. That is safe, because an element is
		// overwritten only after it has been read.
		above := b.levelNodeIDs[:0]
		for rest := b.levelNodeIDs; len(rest) > 0; {
			n := min(len(rest), fanout)
			node := t.branches.allocate()
			t.fillBranch(t.branches.at(node), rest[:n])
			rest = rest[n:]
			above = append(above, node)
		}
		b.levelNodeIDs = above
		t.height++
		t.rootNodeID = above[0]
	}
}

// fillBranch sets the children of an empty branch node. Each child must be a subtree of height t.height.
func (t *bPlusTree) fillBranch(b *branchNode, children []uint32) {
	for i, child := range children {
		b.childNodeIDs[i] = child
		b.liveKeyCounts[i] = t.countLiveKeysInSubtree(child, t.height, includeStagedChanges)
		b.keyIDs[i] = t.firstKeyInSubtree(child, t.height)
	}
	b.keyCount = int32(len(children))
	t.setCommonPrefixLen(&b.nodeKeys, t.computeCommonPrefixLen(&b.nodeKeys))
}
