package keyindex

// treeBuilder fills an empty tree with ascending keys. It needs no search: it fills
// one node after the other, level by level.
type treeBuilder struct {
	tree *tree
	// level are the nodes of the level that is being built, in order; open is its last
	// leaf.
	level []uint32
	open  *leaf
}

// add adds a key that is greater than all before.
func (b *treeBuilder) add(id ID, live bool) {
	if b.open == nil || b.open.n == fanout {
		b.close()
		node := b.tree.root // the leaf of the empty tree
		if b.open != nil {
			node = b.tree.leaves.add()
		}
		b.level, b.open = append(b.level, node), b.tree.leaves.at(node)
	}
	l := b.open
	l.ids[l.n] = id
	if live {
		l.live |= 1 << l.n
	}
	l.n++
}

func (b *treeBuilder) close() {
	if b.open != nil {
		b.tree.setSkip(&b.open.nodeKeys, b.tree.commonLen(&b.open.nodeKeys))
		b.tree.setPrefix(b.open, b.tree.firstPrefix(b.open))
	}
}

// finish builds the levels above.
func (b *treeBuilder) finish() {
	b.close()
	t := b.tree
	for len(b.level) > 1 {
		above := b.level[:0] // it can share the memory of rest, which is always ahead of it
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

// fillBranch gives an empty branch its children. Their height is the tree's so far.
func (t *tree) fillBranch(b *branch, children []uint32) {
	for i, child := range children {
		b.children[i], b.live[i], b.ids[i] = child, t.liveUnder(child, t.height, now), t.firstUnder(child, t.height)
	}
	b.n = int32(len(children))
	t.setSkip(&b.nodeKeys, t.commonLen(&b.nodeKeys))
}
