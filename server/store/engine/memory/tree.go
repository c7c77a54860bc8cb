package memory

import (
	"bytes"
	"slices"
	"unsafe"
)

// tree is a B+ tree of rows, ordered by key. Rows are stored only in the leaves, which are linked in order.
// Keys inserted in ascending order fill each leaf completely and cost one comparison each, because the tree
// tracks its last leaf. The tree does no locking.
type tree struct {
	// arena holds the rows' keys.
	arena *arena
	root  *node
	// last is the rightmost leaf.
	last         *leaf
	rows, leaves int
}

const (
	// leafRows is how many rows fit into a leaf of 4 KiB.
	leafRows = (4096 - 32) / int(unsafe.Sizeof(row{}))
	// nodeChildren is the fan-out of an inner node.
	nodeChildren = 64

	leafBytes = int64(unsafe.Sizeof(leaf{}))
)

type leaf struct {
	next *leaf
	// Invariant: rows[:rowCount] are in strictly ascending key order, and rowCount > 0 unless the tree is
	// empty.
	n int
	// These are the searchKey.bytes4To11 values of the first and last keys, for interpolation search.
	low, high uint64
	rows      [leafRows]row
}

// node is an inner node. Its children are nodes or, at the lowest level, leaves.
type node struct {
	// Invariant: separatorKeys[i] is greater than every key under child i and not greater than any under
	// child i+1; len(separatorKeys) is the number of children - 1.
	seps       []separatorKey
	childNodes []*node
	leaves     []*leaf
}

func newTree(h *arena) tree {
	l := &leaf{}
	return tree{arena: h, root: &node{leaves: []*leaf{l}}, last: l, leaves: 1}
}

// childIndex returns the index of the only child that can contain key, which equals the number of separators
// <= key.
func (n *node) childIndex(key *searchKey) int {
	lo, hi := 0, len(n.seps)
	if hi == 0 {
		return 0
	}
	// The keys in RevisionsSpace are increasing numbers with few gaps, so interpolation gives a good starting
	// point.
	at := interpolate(n.seps[0].head, n.seps[hi-1].head, hi, key.head)
	for step := 1; lo < hi; step *= 2 {
		if n.seps[at].compare(key) <= 0 {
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

func (t *tree) compare(r *row, key []byte) int {
	var buf keyBuffer
	have, _, _ := t.arena.row(r.location, &buf)
	return bytes.Compare(have, key)
}

// keyOf returns a copy of a row's key.
func (t *tree) keyOf(r *row) []byte {
	var buf keyBuffer
	key, _, _ := t.arena.row(r.location, &buf)
	return append(make([]byte, 0, len(key)), key...)
}

// search returns the position of the first row in a leaf whose key is >= key. The search starts at position
// hint, if that is within the leaf.
func (t *tree) search(l *leaf, key *searchKey, hint int) (i int, found bool) {
	lo, hi := 0, l.n
	if hi == 0 {
		return 0, false
	}
	at := hint
	if at < 0 || at >= hi {
		at = interpolate(l.low, l.high, hi, key.head)
	}
	for step := 1; lo < hi; step *= 2 {
		c := t.compare(&l.rows[at], key.key)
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

// updateLeafKeyBounds refreshes the cached bytes of a leaf's first and last keys.
func (t *tree) setBounds(l *leaf) {
	if l.n > 0 {
		var buf keyBuffer
		key, _, _ := t.arena.row(l.rows[0].location, &buf)
		l.low = head(key)
		key, _, _ = t.arena.row(l.rows[l.n-1].location, &buf)
		l.high = head(key)
	}
}

// findLeaf returns the only leaf that can contain key. at is the position of key assuming that the leaf's
// keys have no gaps, or -1 if they appear to have gaps. findLeaf does not read the leaf, so the CPU can fetch
// the row at that position right away.
func (t *tree) findLeaf(key *searchKey) (l *leaf, at int) {
	n := t.root
	for n.childNodes != nil {
		n = n.childNodes[n.childIndex(key)]
	}
	i := n.childIndex(key)
	l = n.leaves[i]
	if i == 0 || i < len(n.seps) && n.seps[i].head-n.seps[i-1].head != uint64(leafRows) {
		return l, -1
	}
	return l, int(min(key.head-n.seps[i-1].head, uint64(leafRows)))
}

// get returns the row of a key, or nil. The pointer is valid until the tree changes.
func (t *tree) get(key []byte) *row {
	k := newSearchKey(key)
	l, at := t.findLeaf(&k)
	if i, ok := t.search(l, &k, at); ok {
		return &l.rows[i]
	}
	return nil
}

// cursor is the position after the last key that getNear found.
type cursor struct {
	leaf *leaf
	next int
}

// getNear is like get, but optimized for ascending keys: a key that directly follows the previous one in the
// tree costs a single comparison.
func (t *tree) getNear(f *cursor, key []byte) *row {
	if f.leaf != nil && f.next == f.leaf.n {
		f.leaf, f.next = f.leaf.next, 0
	}
	if f.leaf == nil || f.next == f.leaf.n || t.compare(&f.leaf.rows[f.next], key) != 0 {
		k := newSearchKey(key)
		l, at := t.findLeaf(&k)
		i, ok := t.search(l, &k, at)
		if f.leaf, f.next = l, i; !ok {
			return nil
		}
	}
	f.next++
	return &f.leaf.rows[f.next-1]
}

// seek returns the position of the first row whose key is >= key. The position may be past the last row of
// the leaf.
func (t *tree) seek(key []byte) (*leaf, int) {
	k := newSearchKey(key)
	l, at := t.findLeaf(&k)
	i, _ := t.search(l, &k, at)
	return l, i
}

// append adds a row if its key is greater than all others and the last leaf is not full. Otherwise it returns
// false.
func (t *tree) append(key []byte, r row) bool {
	l := t.last
	if l.n == leafRows || (l.n > 0 && t.compare(&l.rows[l.n-1], key) >= 0) {
		return false
	}
	l.rows[l.n] = r
	l.n++
	t.rows++
	l.high = head(key)
	if l.n == 1 {
		l.low = l.high
	}
	return true
}

// insert adds a row whose key is not in the tree.
func (t *tree) insert(key []byte, r row) {
	t.rows++
	k := newSearchKey(key)
	if s, right := t.insertUnder(t.root, &k, r); right != nil {
		t.root = &node{seps: []separatorKey{s}, childNodes: []*node{t.root, right}}
	}
}

// insertUnder adds a row below n. If n had to be split, it returns the new right half and
// the separator before it.
func (t *tree) insertUnder(n *node, key *searchKey, r row) (separatorKey, *node) {
	i := n.childIndex(key)
	if n.childNodes == nil {
		s, right := t.insertLeaf(n.leaves[i], key, r)
		if right != nil {
			n.seps = slices.Insert(n.seps, i, s)
			n.leaves = slices.Insert(n.leaves, i+1, right)
		}
	} else {
		s, right := t.insertUnder(n.childNodes[i], key, r)
		if right != nil {
			n.seps = slices.Insert(n.seps, i, s)
			n.childNodes = slices.Insert(n.childNodes, i+1, right)
		}
	}
	if len(n.seps) < nodeChildren {
		return separatorKey{}, nil
	}
	return n.split()
}

// insertLeaf adds a row to a leaf. A full leaf is split in half, unless the row is the largest in the tree,
// in which case it starts a new leaf.
func (t *tree) insertLeaf(l *leaf, key *searchKey, r row) (separatorKey, *leaf) {
	i, _ := t.search(l, key, -1)
	if l.n < leafRows {
		l.insertAt(i, r)
		t.setBounds(l)
		return separatorKey{}, nil
	}
	right := &leaf{next: l.next}
	l.next = right
	t.leaves++
	half := leafRows / 2
	if t.last == l {
		t.last = right
		if i == l.n {
			half = l.n
		}
	}
	right.n = copy(right.rows[:], l.rows[half:l.n])
	clear(l.rows[half:l.n])
	l.n = half
	if i < half || (i == half && right.n > 0) {
		l.insertAt(i, r)
	} else {
		right.insertAt(i-half, r)
	}
	t.setBounds(l)
	t.setBounds(right)
	return separatorKey(newSearchKey(t.keyOf(&right.rows[0]))), right
}

func (l *leaf) insertAt(i int, r row) {
	copy(l.rows[i+1:l.n+1], l.rows[i:l.n])
	l.rows[i] = r
	l.n++
}

// split moves the upper half of a node to a new node. With ascending keys, the left half stays half full,
// which matters little because there are few inner nodes.
func (n *node) split() (separatorKey, *node) {
	mid := len(n.seps) / 2
	middle := n.seps[mid]
	right := &node{seps: slices.Clone(n.seps[mid+1:])}
	if n.childNodes != nil {
		right.childNodes = slices.Clone(n.childNodes[mid+1:])
		n.childNodes = slices.Delete(n.childNodes, mid+1, len(n.childNodes))
	} else {
		right.leaves = slices.Clone(n.leaves[mid+1:])
		n.leaves = slices.Delete(n.leaves, mid+1, len(n.leaves))
	}
	n.seps = slices.Delete(n.seps, mid, len(n.seps))
	return middle, right
}
