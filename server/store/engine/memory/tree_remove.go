package memory

import "slices"

// A leaf with fewer than minLeafRows rows, or a node with fewer than minNodeChildren children, is merged with
// a sibling, so that a tree that loses most of its rows also frees most of its leaves. The thresholds are
// well below half, so that alternating deletes and inserts do not cause alternating merges and splits.
const (
	minLeafRows     = leafRows / 4
	minNodeChildren = nodeChildren / 4
)

// remove removes the row of a key and reports whether it existed.
func (t *tree) remove(key []byte) bool {
	k := newSearchKey(key)
	if !t.removeUnder(t.root, &k) {
		return false
	}
	t.rows--
	for len(t.root.childNodes) == 1 {
		t.root = t.root.childNodes[0]
	}
	return true
}

func (t *tree) removeUnder(n *node, key *searchKey) bool {
	i := n.childIndex(key)
	if n.childNodes != nil {
		if !t.removeUnder(n.childNodes[i], key) {
			return false
		}
		n.mergeChildren(i)
		return true
	}
	l := n.leaves[i]
	at, found := t.search(l, key, -1)
	if !found {
		return false
	}
	l.removeAt(at)
	t.setBounds(l)
	t.mergeLeaves(n, i)
	return true
}

func (l *leaf) removeAt(i int) {
	copy(l.rows[i:], l.rows[i+1:l.n])
	l.n--
	l.rows[l.n] = row{}
}

// mergeLeaves merges leaf i with a sibling if it is underfull and the result is at most three quarters full.
// An empty leaf is always merged. It has a sibling, because every node except the root has several children
// (see mergeChildren).
func (t *tree) mergeLeaves(n *node, i int) {
	if n.leaves[i].n >= minLeafRows {
		return
	}
	for _, left := range [2]int{i - 1, i} {
		if left < 0 || left+1 >= len(n.leaves) {
			continue
		}
		l, r := n.leaves[left], n.leaves[left+1]
		if l.n != 0 && r.n != 0 && l.n+r.n > 3*leafRows/4 {
			continue
		}
		t.joinLeaves(l, r)
		n.leaves = slices.Delete(n.leaves, left+1, left+2)
		n.seps = slices.Delete(n.seps, left, left+1)
		return
	}
}

// joinLeaves moves the rows of r, which follows l, to l and unlinks r.
func (t *tree) joinLeaves(l, r *leaf) {
	l.n += copy(l.rows[l.n:], r.rows[:r.n])
	l.next = r.next
	t.setBounds(l)
	if t.last == r {
		t.last = l
	}
	t.leaves--
}

// childCount returns the number of children.
func (n *node) childCount() int { return len(n.seps) + 1 }

// mergeChildren merges child i with a sibling if it is underfull. If the two do not fit in one node, it
// rebalances them instead. So every node except the root keeps at least minNodeChildren children.
func (n *node) mergeChildren(i int) {
	if n.childNodes[i].childCount() >= minNodeChildren || len(n.childNodes) == 1 {
		return
	}
	left := max(i-1, 0)
	l, r := n.childNodes[left], n.childNodes[left+1]
	l.seps = append(append(l.seps, n.seps[left]), r.seps...)
	l.childNodes = append(l.childNodes, r.childNodes...)
	l.leaves = append(l.leaves, r.leaves...)
	if l.childCount() <= nodeChildren*3/4 {
		n.childNodes = slices.Delete(n.childNodes, left+1, left+2)
		n.seps = slices.Delete(n.seps, left, left+1)
		return
	}
	n.seps[left], n.childNodes[left+1] = l.split()
}
