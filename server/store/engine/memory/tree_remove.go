package memory

import "slices"

// A leaf with fewer than minLeafRows rows, or an inner node with fewer than minNodeChildren children, is
// merged with a sibling to free memory. The thresholds are well below half of the capacity, so that
// alternating deletes and inserts do not cause repeated merges and splits.
const (
	minLeafRows     = maxLeafRows / 4
	minNodeChildren = maxNodeChildren / 4
)

// remove removes the row of a key and reports whether it existed.
func (t *bPlusTree) remove(key []byte) bool {
	k := newSearchKey(key)
	if !t.removeFromSubtree(t.root, &k) {
		return false
	}
	t.rowCount--
	for len(t.root.childNodes) == 1 {
		t.root = t.root.childNodes[0]
	}
	return true
}

func (t *bPlusTree) removeFromSubtree(n *innerNode, key *searchKey) bool {
	i := n.childIndex(key)
	if n.childNodes != nil {
		if !t.removeFromSubtree(n.childNodes[i], key) {
			return false
		}
		n.mergeChildIfUnderfull(i)
		return true
	}
	l := n.childLeaves[i]
	at, found := t.searchLeaf(l, key, -1)
	if !found {
		return false
	}
	l.removeAt(at)
	t.updateLeafKeyBounds(l)
	t.mergeLeafIfUnderfull(n, i)
	return true
}

func (l *leafNode) removeAt(i int) {
	copy(l.rows[i:], l.rows[i+1:l.rowCount])
	l.rowCount--
	l.rows[l.rowCount] = rowVersion{}
}

// mergeLeafIfUnderfull merges leaf i of node n with a sibling if it has fewer than minLeafRows rows. Unless
// the leaf is empty, the merge is skipped if the result would be more than three quarters full. A sibling
// always exists, because every non-root node has several children.
func (t *bPlusTree) mergeLeafIfUnderfull(n *innerNode, i int) {
	if n.childLeaves[i].rowCount >= minLeafRows {
		return
	}
	for _, left := range [2]int{i - 1, i} {
		if left < 0 || left+1 >= len(n.childLeaves) {
			continue
		}
		l, r := n.childLeaves[left], n.childLeaves[left+1]
		if l.rowCount != 0 && r.rowCount != 0 && l.rowCount+r.rowCount > 3*maxLeafRows/4 {
			continue
		}
		t.mergeLeafPair(l, r)
		n.childLeaves = slices.Delete(n.childLeaves, left+1, left+2)
		n.separatorKeys = slices.Delete(n.separatorKeys, left, left+1)
		return
	}
}

// mergeLeafPair moves all rows of leaf r into its left neighbor l, and removes r from the linked list of
// leaves.
func (t *bPlusTree) mergeLeafPair(l, r *leafNode) {
	l.rowCount += copy(l.rows[l.rowCount:], r.rows[:r.rowCount])
	l.nextLeaf = r.nextLeaf
	t.updateLeafKeyBounds(l)
	if t.lastLeaf == r {
		t.lastLeaf = l
	}
	t.leafCount--
}

func (n *innerNode) childCount() int { return len(n.separatorKeys) + 1 }

// mergeChildIfUnderfull merges the node n.childNodes[i] with a sibling if it has fewer than minNodeChildren
// children. If the two do not fit in one node, it redistributes their children instead. Every node except the
// root therefore keeps at least minNodeChildren children.
func (n *innerNode) mergeChildIfUnderfull(i int) {
	if n.childNodes[i].childCount() >= minNodeChildren || len(n.childNodes) == 1 {
		return
	}
	left := max(i-1, 0)
	l, r := n.childNodes[left], n.childNodes[left+1]
	l.separatorKeys = append(append(l.separatorKeys, n.separatorKeys[left]), r.separatorKeys...)
	l.childNodes = append(l.childNodes, r.childNodes...)
	l.childLeaves = append(l.childLeaves, r.childLeaves...)
	if l.childCount() <= maxNodeChildren*3/4 {
		n.childNodes = slices.Delete(n.childNodes, left+1, left+2)
		n.separatorKeys = slices.Delete(n.separatorKeys, left, left+1)
		return
	}
	n.separatorKeys[left], n.childNodes[left+1] = l.split()
}
