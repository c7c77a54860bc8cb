package keyindex

import "bytes"

// insert adds a new key and stores its bytes.
func (t *tree) insert(id ID, key []byte, live bool) {
	right, split := t.insertUnder(t.root, t.height, id, key, live)
	if !split {
		return
	}
	root := t.branches.add()
	b := t.mutableBranch(root)
	t.addChild(b, 0, t.root, t.height)
	t.addChild(b, 1, right, t.height)
	t.root = root
	t.height++
}

// refresh updates a branch's smallest key and live counts for its i-th child, which has the given height.
func (t *tree) refresh(b *branch, i, height int) {
	t.set(&b.nodeKeys, i, t.firstUnder(b.children[i], height))
	t.recount(b, i, height)
}

// recount recomputes the live counts for the i-th child of a mutable branch.
func (t *tree) recount(b *branch, i, height int) {
	b.live[i] = t.liveUnder(b.children[i], height, withStaged)
	b.publishedLive[i] = t.liveUnder(b.children[i], height, publishedOnly)
}

// insertUnder inserts a key into the subtree at node. If node had to be split, it returns the new right
// sibling and true.
func (t *tree) insertUnder(node uint32, height int, id ID, key []byte, live bool) (uint32, bool) {
	if height == 0 {
		return t.insertLeaf(node, id, key, live)
	}
	b := t.mutableBranch(node)
	i := t.childSlot(b, key)
	if height == 1 && i > 0 && t.spill(b, i, key) {
		i = t.childSlot(b, key)
	}
	right, split := t.insertUnder(b.children[i], height-1, id, key, live)
	if !split {
		t.set(&b.nodeKeys, i, t.firstUnder(b.children[i], height-1))
		if live {
			b.live[i]++
		}
		return 0, false
	}
	t.refresh(b, i, height-1)
	return t.insertChild(node, i+1, right, height-1)
}

func (t *tree) insertLeaf(node uint32, id ID, key []byte, live bool) (uint32, bool) {
	l := t.mutableLeaf(node)
	i := t.leafSlot(l, key)
	if int(l.n) < fanout {
		t.addKey(l, i, id, key, live)
		return 0, false
	}
	right := t.leaves.add()
	r := t.mutableLeaf(right)
	keep := splitPoint(i)
	l.moveLive(keep, r)
	l.moveTail(keep, &r.nodeKeys)
	t.choosePrefix(r, l.prefix)
	t.choosePrefix(l, l.prefix)
	if i < keep {
		t.addKey(l, i, id, key, live)
	} else {
		t.addKey(r, i-keep, id, key, live)
	}
	return right, true
}

// spill moves keys from the i-th leaf into its left sibling if the leaf is full and the sibling has free
// slots. Splitting instead would leave both halves half empty if keys arrive nearly in order.
func (t *tree) spill(b *branch, i int, key []byte) bool {
	if t.leaves.at(b.children[i]).n < fanout || t.leaves.at(b.children[i-1]).n > spillBelow {
		return false
	}
	l, r := t.mutableLeaf(b.children[i-1]), t.mutableLeaf(b.children[i])
	n := (fanout - int(l.n)) / 2
	if t.leafSlot(r, key) >= fanout*3/4 {
		n = fanout - int(l.n) - lateKeys
	}
	var rest leaf
	r.moveLive(n, &rest)
	r.moveTail(n, &rest.nodeKeys)
	l.joinLive(r)
	t.join(&l.nodeKeys, &r.nodeKeys)
	t.setPrefix(l, t.firstPrefix(l)) // appendSiblingKeys may have changed the common prefix
	r.nodeKeys, r.live, r.publishedLive = rest.nodeKeys, rest.live, rest.publishedLive
	t.choosePrefix(r, r.prefix)
	t.refresh(b, i-1, 0)
	t.refresh(b, i, 0)
	return true
}

// splitPoint returns how many slots a full node keeps when it is split to insert at slot i. An insert at the
// end starts a new node, so that ascending keys leave full nodes behind.
func splitPoint(i int) int {
	if i == fanout {
		return fanout
	}
	return fanout / 2
}

func (t *tree) addKey(l *leaf, i int, id ID, key []byte, live bool) {
	p := l.prefix
	t.insertSlot(&l.nodeKeys, i, id, key, p)
	if p != 0 && !bytes.HasPrefix(key, t.keys.prefix(p)) {
		p = 0
	}
	t.keys.store(t.keys.record(id), key, p)
	below := uint64(1)<<i - 1
	l.live = l.live&below | l.live&^below<<1
	l.publishedLive = l.publishedLive&below | l.publishedLive&^below<<1
	if live {
		l.live |= 1 << i
	}
}

// choosePrefix sets the shared prefix for one half of a split leaf. p is the prefix from before the split. It
// is kept if it still matches and a new prefix would save little, because a new prefix means storing all keys
// again. p may not match, because it can be longer than the common prefix of the old leaf's keys.
func (t *tree) choosePrefix(l *leaf, p ref) {
	t.lengthenSkip(&l.nodeKeys)
	skip := int(l.skip)
	if p != 0 && l.n > 0 {
		prefix := t.keys.prefix(p)
		gain := skip - len(prefix)
		if gain >= 0 && gain*int(l.n) < 2*(prefixHeaderLen+skip) && bytes.HasPrefix(t.keys.key(l.ids[0]), prefix) {
			t.setPrefix(l, p)
			return
		}
	}
	t.keys.sharePrefix(l.ids[:l.n], skip)
	t.setPrefix(l, t.firstPrefix(l))
}

// firstPrefix returns the shared prefix of a leaf's first key, or 0.
func (t *tree) firstPrefix(l *leaf) ref {
	if l.n == 0 {
		return 0
	}
	return t.keys.prefixOf(l.ids[0])
}

// setPrefix replaces the shared prefix of a leaf. It must be called whenever the common prefix of the leaf's
// keys is recomputed.
func (t *tree) setPrefix(l *leaf, p ref) {
	t.keys.retain(p)
	t.keys.releasePrefix(l.prefix)
	l.prefix = p
}

func (l *leaf) remove(i int) {
	l.removeSlot(i)
	below := uint64(1)<<i - 1
	l.live = l.live&below | l.live>>1&^below
	l.publishedLive = l.publishedLive&below | l.publishedLive>>1&^below
}

// moveLive moves the live bits of the slots from i on to the empty leaf r.
func (l *leaf) moveLive(i int, r *leaf) {
	r.live, r.publishedLive = l.live>>i, l.publishedLive>>i
	l.live &= 1<<i - 1
	l.publishedLive &= 1<<i - 1
}

// joinLive appends the live bits of the right sibling r.
func (l *leaf) joinLive(r *leaf) {
	l.live |= r.live << l.n
	l.publishedLive |= r.publishedLive << l.n
}

// insertChild adds a child of the given height at slot i of a branch.
func (t *tree) insertChild(node uint32, i int, child uint32, height int) (uint32, bool) {
	b := t.mutableBranch(node)
	if int(b.n) < fanout {
		t.addChild(b, i, child, height)
		return 0, false
	}
	right := t.branches.add()
	r := t.mutableBranch(right)
	keep := splitPoint(i)
	copy(r.children[:], b.children[keep:])
	copy(r.live[:], b.live[keep:])
	copy(r.publishedLive[:], b.publishedLive[keep:])
	b.moveTail(keep, &r.nodeKeys)
	t.lengthenSkip(&b.nodeKeys)
	t.lengthenSkip(&r.nodeKeys)
	if i >= keep {
		b, i = r, i-keep
	}
	t.addChild(b, i, child, height)
	return right, true
}

// addChild inserts a child of the given height at slot i of a branch that is not full.
func (t *tree) addChild(b *branch, i int, child uint32, height int) {
	copy(b.children[i+1:b.n+1], b.children[i:b.n])
	copy(b.live[i+1:b.n+1], b.live[i:b.n])
	copy(b.publishedLive[i+1:b.n+1], b.publishedLive[i:b.n])
	b.children[i] = child
	t.recount(b, i, height)
	first := t.firstUnder(child, height)
	t.insertSlot(&b.nodeKeys, i, first, t.keys.key(first), 0)
}

// dropChild removes slot i.
func (b *branch) dropChild(i int) {
	copy(b.children[i:b.n-1], b.children[i+1:b.n])
	copy(b.live[i:b.n-1], b.live[i+1:b.n])
	copy(b.publishedLive[i:b.n-1], b.publishedLive[i+1:b.n])
	b.removeSlot(i)
}

// remove removes a key, which must be in the tree.
func (t *tree) remove(key []byte) {
	left := t.removeUnder(t.root, t.height, key)
	if left == 0 && t.height > 0 {
		t.branches.drop(t.root)
		t.root, t.height = t.leaves.add(), 0
	}
	for t.height > 0 && t.branches.at(t.root).n == 1 {
		only := t.branches.at(t.root).children[0]
		t.branches.drop(t.root)
		t.root = only
		t.height--
	}
}

// removeUnder removes a key from the subtree at node, and returns the number of slots that node still uses.
func (t *tree) removeUnder(node uint32, height int, key []byte) int {
	if height == 0 {
		l := t.mutableLeaf(node)
		l.remove(t.leafSlot(l, key))
		if l.n == 0 {
			t.setPrefix(l, 0)
		}
		return int(l.n)
	}
	b := t.mutableBranch(node)
	i := t.childSlot(b, key)
	left := t.removeUnder(b.children[i], height-1, key)
	if left == 0 {
		t.dropNode(b.children[i], height-1)
		b.dropChild(i)
		return int(b.n)
	}
	t.refresh(b, i, height-1)
	if left <= mergeBelow {
		t.mergeAround(b, i, height-1)
	}
	return int(b.n)
}

func (t *tree) dropNode(node uint32, height int) {
	if height == 0 {
		t.leaves.drop(node)
		return
	}
	t.branches.drop(node)
}

// mergeAround merges the i-th child with a sibling if both are small enough.
func (t *tree) mergeAround(b *branch, i, height int) {
	if i+1 < int(b.n) && t.merge(b, i, height) {
		return
	}
	if i > 0 {
		t.merge(b, i-1, height)
	}
}

// merge merges child i+1 into child i if both are small enough, and reports whether it did.
func (t *tree) merge(b *branch, i, height int) bool {
	l, r := b.children[i], b.children[i+1]
	var merged bool
	if height == 0 {
		merged = t.mergeLeaves(t.mutableLeaf(l), t.mutableLeaf(r))
	} else {
		merged = t.mergeBranches(t.mutableBranch(l), t.mutableBranch(r))
	}
	if !merged {
		return false
	}
	t.dropNode(r, height)
	b.dropChild(i + 1)
	t.refresh(b, i, height)
	return true
}

func (t *tree) mergeLeaves(l, r *leaf) bool {
	if l.n+r.n > mergeBelow {
		return false
	}
	l.joinLive(r)
	t.join(&l.nodeKeys, &r.nodeKeys)
	t.setPrefix(l, t.firstPrefix(l))
	t.setPrefix(r, 0)
	return true
}

func (t *tree) mergeBranches(b, r *branch) bool {
	if b.n+r.n > mergeBelow {
		return false
	}
	copy(b.children[b.n:], r.children[:r.n])
	copy(b.live[b.n:], r.live[:r.n])
	copy(b.publishedLive[b.n:], r.publishedLive[:r.n])
	t.join(&b.nodeKeys, &r.nodeKeys)
	return true
}
