package keyindex

// treeBuilder bulk-loads an empty tree from ascending keys. It fills the nodes left to right, level by level,
// without searching.
type treeBuilder struct {
	tree *tree
	// level lists the nodes of the level being built, in order. currentLeaf is the leaf being filled.
	level   []uint32
	current *leaf
}

// add appends a key, which must be greater than all previous keys.
func (b *treeBuilder) add(id ID, live bool) {
	if b.current == nil || b.current.n == fanout {
		b.finishLeaf()
		node := b.tree.root // the leaf of the empty tree
		if b.current != nil {
			node = b.tree.leaves.add()
		}
		b.level, b.current = append(b.level, node), b.tree.leaves.at(node)
	}
	l := b.current
	l.ids[l.n] = id
	if live {
		l.live |= 1 << l.n
	}
	l.n++
}

func (b *treeBuilder) finishLeaf() {
	if b.current != nil {
		b.tree.setSkip(&b.current.nodeKeys, b.tree.commonLen(&b.current.nodeKeys))
		b.tree.setPrefix(b.current, b.tree.firstPrefix(b.current))
	}
}

// finish builds the branch levels above the leaves.
func (b *treeBuilder) finish() {
	b.finishLeaf()
	t := b.tree
	for len(b.level) > 1 {
		above := b.level[:0] // may overwrite b.levelNodeIDs in place, because rest always stays ahead
		for rest := b.level; len(rest) > 0; {
			n := min(len(rest), fanout)
			node := t.branches.add()
			t.fillBranch(t.branches.at(node), rest[:n])
			rest = rest[n:]
			above = append(above, node)
		}
		b.level = above
		t.height++
		t.root = above[0]
	}
}

// fillBranch sets the children of an empty branch. They must have the tree's current height.
func (t *tree) fillBranch(b *branch, children []uint32) {
	for i, child := range children {
		b.children[i], b.live[i], b.ids[i] = child, t.liveUnder(child, t.height, withStaged), t.firstUnder(child, t.height)
	}
	b.n = int32(len(children))
	t.setSkip(&b.nodeKeys, t.commonLen(&b.nodeKeys))
}
