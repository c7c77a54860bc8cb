package memory

import (
	"bytes"
	"slices"
	"unsafe"
)

// bPlusTree is a B+ tree of rows, ordered by key. Rows are stored only in the leaves, which are linked in order.
// Keys inserted in ascending order fill each leaf completely and cost one comparison each, because the tree
// tracks its last leaf. The tree does no locking.
type bPlusTree struct {
	// arena stores the keys and values of the rows. The tree's leaves hold only their locations.
	arena *rowArena
	root  *innerNode
	// lastLeaf is the rightmost leaf.
	lastLeaf            *leafNode
	rowCount, leafCount int
}

const (
	// maxLeafRows is how many rows fit into a leaf of 4 KiB.
	maxLeafRows = (4096 - 32) / int(unsafe.Sizeof(rowVersion{}))
	// maxNodeChildren is the fan-out of an inner node.
	maxNodeChildren = 64

	leafNodeStructBytes = int64(unsafe.Sizeof(leafNode{}))
)

type leafNode struct {
	nextLeaf *leafNode
	// Invariant: rows[:rowCount] are in strictly ascending key order, and rowCount > 0 unless the tree is
	// empty.
	rowCount int
	// firstKeyBytes4To11 and lastKeyBytes4To11 cache bytes 4 to 11 of the leaf's first and last keys.
	// Interpolation search uses them to guess where a key is in the leaf.
	firstKeyBytes4To11, lastKeyBytes4To11 uint64
	rows                                  [maxLeafRows]rowVersion
}

// innerNode is a non-leaf node of the B+ tree. Its children are other inner nodes or, at the lowest level,
// leaves.
type innerNode struct {
	// Invariant: separatorKeys[i] is greater than every key under child i and not greater than any under
	// child i+1; len(separatorKeys) is the number of children - 1.
	separatorKeys []separatorKey
	childNodes    []*innerNode
	childLeaves   []*leafNode
}

func newBPlusTree(h *rowArena) bPlusTree {
	l := &leafNode{}
	return bPlusTree{arena: h, root: &innerNode{childLeaves: []*leafNode{l}}, lastLeaf: l, leafCount: 1}
}

// childIndex returns the index of the only child that can contain key, which equals the number of separators
// <= key.
func (n *innerNode) childIndex(key *searchKey) int {
	lo, hi := 0, len(n.separatorKeys)
	if hi == 0 {
		return 0
	}
	// Start the search at an interpolated position. That is usually close, because the keys in
	// engine.RevisionsSpace are increasing revision numbers with few gaps.
	at := interpolateKeyIndex(n.separatorKeys[0].bytes4To11, n.separatorKeys[hi-1].bytes4To11, hi, key.bytes4To11)
	for step := 1; lo < hi; step *= 2 {
		if n.separatorKeys[at].compare(key) <= 0 {
			lo = at + 1
			at = lo + step - 1
		} else {
			hi = at
			at = hi - step
		}
		if at < lo || at >= hi {
			at = int(uint(lo+hi) >> 1)
		}
	}
	return lo
}

func (t *bPlusTree) compareRowKey(r *rowVersion, key []byte) int {
	var buf revisionKeyBuffer
	have, _, _ := t.arena.decodeRowAt(r.arenaLocation, &buf)
	return bytes.Compare(have, key)
}

// copyRowKey returns a copy of a row's key.
func (t *bPlusTree) copyRowKey(r *rowVersion) []byte {
	var buf revisionKeyBuffer
	key, _, _ := t.arena.decodeRowAt(r.arenaLocation, &buf)
	return append(make([]byte, 0, len(key)), key...)
}

// searchLeaf returns the position of the first row in a leaf whose key is >= key. The search starts at position
// hint, if that is within the leaf.
func (t *bPlusTree) searchLeaf(l *leafNode, key *searchKey, hint int) (i int, found bool) {
	lo, hi := 0, l.rowCount
	if hi == 0 {
		return 0, false
	}
	at := hint
	if at < 0 || at >= hi {
		at = interpolateKeyIndex(l.firstKeyBytes4To11, l.lastKeyBytes4To11, hi, key.bytes4To11)
	}
	for step := 1; lo < hi; step *= 2 {
		c := t.compareRowKey(&l.rows[at], key.key)
		switch {
		case c == 0:
			return at, true
		case c < 0:
			lo = at + 1
			at = lo + step - 1
		default:
			hi = at
			at = hi - step
		}
		if at < lo || at >= hi {
			at = int(uint(lo+hi) >> 1)
		}
	}
	return lo, false
}

// updateLeafKeyBounds recomputes a leaf's firstKeyBytes4To11 and lastKeyBytes4To11 after its rows have
// changed.
func (t *bPlusTree) updateLeafKeyBounds(l *leafNode) {
	if l.rowCount > 0 {
		var buf revisionKeyBuffer
		key, _, _ := t.arena.decodeRowAt(l.rows[0].arenaLocation, &buf)
		l.firstKeyBytes4To11 = keyBytes4To11(key)
		key, _, _ = t.arena.decodeRowAt(l.rows[l.rowCount-1].arenaLocation, &buf)
		l.lastKeyBytes4To11 = keyBytes4To11(key)
	}
}

// findLeaf returns the leaf whose key range covers key. at is an estimate of the key's index in that leaf, or
// -1 if there is none. The estimate is computed from the parent node, so the caller can access the row
// without first taking a cache miss on the leaf's header.
func (t *bPlusTree) findLeaf(key *searchKey) (l *leafNode, at int) {
	n := t.root
	for n.childNodes != nil {
		n = n.childNodes[n.childIndex(key)]
	}
	i := n.childIndex(key)
	l = n.childLeaves[i]
	if i == 0 {
		return l, -1
	}
	if i < len(n.separatorKeys) &&
		n.separatorKeys[i].bytes4To11-n.separatorKeys[i-1].bytes4To11 != uint64(maxLeafRows) {
		return l, -1
	}
	return l, int(min(key.bytes4To11-n.separatorKeys[i-1].bytes4To11, uint64(maxLeafRows)))
}

// get returns the row of a key, or nil. The pointer is valid until the tree changes.
func (t *bPlusTree) get(key []byte) *rowVersion {
	k := newSearchKey(key)
	l, at := t.findLeaf(&k)
	if i, ok := t.searchLeaf(l, &k, at); ok {
		return &l.rows[i]
	}
	return nil
}

// treeCursor remembers the position in the B+ tree after the last key that getWithCursor found, where the
// next lookup starts.
type treeCursor struct {
	leaf         *leafNode
	nextRowIndex int
}

// getWithCursor is like get, but optimized for ascending keys: a key that directly follows the previous one in the
// tree costs a single comparison.
func (t *bPlusTree) getWithCursor(f *treeCursor, key []byte) *rowVersion {
	if f.leaf != nil && f.nextRowIndex == f.leaf.rowCount {
		f.leaf = f.leaf.nextLeaf
		f.nextRowIndex = 0
	}
	if f.leaf == nil || f.nextRowIndex == f.leaf.rowCount || t.compareRowKey(&f.leaf.rows[f.nextRowIndex], key) != 0 {
		k := newSearchKey(key)
		l, at := t.findLeaf(&k)
		i, ok := t.searchLeaf(l, &k, at)
		f.leaf = l
		f.nextRowIndex = i
		if !ok {
			return nil
		}
	}
	f.nextRowIndex++
	return &f.leaf.rows[f.nextRowIndex-1]
}

// seek returns the position of the first row whose key is >= key. The position may be past the last row of
// the leaf.
func (t *bPlusTree) seek(key []byte) (*leafNode, int) {
	k := newSearchKey(key)
	l, at := t.findLeaf(&k)
	i, _ := t.searchLeaf(l, &k, at)
	return l, i
}

// tryAppend adds a row if its key is greater than all others and the last leaf is not full. Otherwise it returns
// false.
func (t *bPlusTree) tryAppend(key []byte, r rowVersion) bool {
	l := t.lastLeaf
	if l.rowCount == maxLeafRows {
		return false
	}
	if l.rowCount > 0 && t.compareRowKey(&l.rows[l.rowCount-1], key) >= 0 {
		return false
	}
	l.rows[l.rowCount] = r
	l.rowCount++
	t.rowCount++
	l.lastKeyBytes4To11 = keyBytes4To11(key)
	if l.rowCount == 1 {
		l.firstKeyBytes4To11 = l.lastKeyBytes4To11
	}
	return true
}

// insert adds a row whose key is not in the tree.
func (t *bPlusTree) insert(key []byte, r rowVersion) {
	t.rowCount++
	k := newSearchKey(key)
	if s, right := t.insertIntoSubtree(t.root, &k, r); right != nil {
		t.root = &innerNode{separatorKeys: []separatorKey{s}, childNodes: []*innerNode{t.root, right}}
	}
}

// insertIntoSubtree adds a row to the subtree rooted at n. If n had to be split, it returns the separator key
// and the new right node, which the caller must add to n's parent.
func (t *bPlusTree) insertIntoSubtree(n *innerNode, key *searchKey, r rowVersion) (separatorKey, *innerNode) {
	i := n.childIndex(key)
	if n.childNodes == nil {
		s, right := t.insertIntoLeaf(n.childLeaves[i], key, r)
		if right != nil {
			n.separatorKeys = slices.Insert(n.separatorKeys, i, s)
			n.childLeaves = slices.Insert(n.childLeaves, i+1, right)
		}
	} else {
		s, right := t.insertIntoSubtree(n.childNodes[i], key, r)
		if right != nil {
			n.separatorKeys = slices.Insert(n.separatorKeys, i, s)
			n.childNodes = slices.Insert(n.childNodes, i+1, right)
		}
	}
	if len(n.separatorKeys) < maxNodeChildren {
		return separatorKey{}, nil
	}
	return n.split()
}

// insertIntoLeaf adds a row to a leaf. A full leaf is split in half, unless the row is the largest in the tree,
// in which case it starts a new leaf.
func (t *bPlusTree) insertIntoLeaf(l *leafNode, key *searchKey, r rowVersion) (separatorKey, *leafNode) {
	i, _ := t.searchLeaf(l, key, -1)
	if l.rowCount < maxLeafRows {
		l.insertAt(i, r)
		t.updateLeafKeyBounds(l)
		return separatorKey{}, nil
	}
	right := &leafNode{nextLeaf: l.nextLeaf}
	l.nextLeaf = right
	t.leafCount++
	half := maxLeafRows / 2
	if t.lastLeaf == l {
		t.lastLeaf = right
		if i == l.rowCount {
			half = l.rowCount
		}
	}
	right.rowCount = copy(right.rows[:], l.rows[half:l.rowCount])
	clear(l.rows[half:l.rowCount])
	l.rowCount = half
	appendsToLeft := i == half && right.rowCount > 0
	if i < half || appendsToLeft {
		l.insertAt(i, r)
	} else {
		right.insertAt(i-half, r)
	}
	t.updateLeafKeyBounds(l)
	t.updateLeafKeyBounds(right)
	return separatorKey(newSearchKey(t.copyRowKey(&right.rows[0]))), right
}

func (l *leafNode) insertAt(i int, r rowVersion) {
	copy(l.rows[i+1:l.rowCount+1], l.rows[i:l.rowCount])
	l.rows[i] = r
	l.rowCount++
}

// split moves the upper half of a node's children to a new node, and returns the separator key and that node.
// When keys are inserted in ascending order, the left node stays half empty, but that wastes little memory
// because there are few inner nodes.
func (n *innerNode) split() (separatorKey, *innerNode) {
	mid := len(n.separatorKeys) / 2
	middle := n.separatorKeys[mid]
	right := &innerNode{separatorKeys: slices.Clone(n.separatorKeys[mid+1:])}
	if n.childNodes != nil {
		right.childNodes = slices.Clone(n.childNodes[mid+1:])
		n.childNodes = slices.Delete(n.childNodes, mid+1, len(n.childNodes))
	} else {
		right.childLeaves = slices.Clone(n.childLeaves[mid+1:])
		n.childLeaves = slices.Delete(n.childLeaves, mid+1, len(n.childLeaves))
	}
	n.separatorKeys = slices.Delete(n.separatorKeys, mid, len(n.separatorKeys))
	return middle, right
}
