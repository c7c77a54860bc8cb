package keyindex

import "math/bits"

// AppendLive appends the live keys of from <= key < to in order; a nil to is unbounded.
func (x *Index) AppendLive(dst []ID, from, to []byte) []ID {
	x.EachLive(from, to, func(id ID) bool {
		dst = append(dst, id)
		return true
	})
	return dst
}

// EachLive calls fn for the live keys of from <= key < to in order, until it returns false; a nil to is
// unbounded. Unlike Ascend, it takes no time for deleted keys.
func (x *Index) EachLive(from, to []byte, fn func(ID) bool) {
	if x.Count(from, to) > 0 {
		x.tree.eachLiveUnder(x.tree.root, x.tree.height, from, to, fn)
	}
}

func (t *tree) eachLiveUnder(node uint32, height int, from, to []byte, fn func(ID) bool) (more bool) {
	if height > 0 {
		b := t.branches.at(node)
		return t.eachLiveChild(b, from, to, func(i int, from, to []byte) bool {
			return t.eachLiveUnder(b.children[i], height-1, from, to, fn)
		})
	}
	l := t.leaves.at(node)
	for live := l.live & t.slotsIn(l, from, to); live != 0; live &= live - 1 {
		if !fn(l.ids[bits.TrailingZeros64(live)]) {
			return false
		}
	}
	return true
}

// eachLiveChild calls fn for the children in a range that have live keys, until it returns false. It passes
// on a bound only to the child in which it lies.
func (t *tree) eachLiveChild(b *branch, from, to []byte, fn func(i int, from, to []byte) bool) (more bool) {
	i, last := 0, int(b.n)-1
	if from != nil {
		i = t.slot(b, from)
	}
	if to != nil {
		last = t.slot(b, to)
	}
	for more = true; more && i <= last; i, from = i+1, nil {
		switch {
		case b.live[i] == 0:
		case i < last:
			more = fn(i, from, nil)
		default:
			more = fn(i, from, to)
		}
	}
	return more
}

// slotsIn has a bit for each slot of a leaf that is in a range.
func (t *tree) slotsIn(l *leaf, from, to []byte) uint64 {
	i, end := 0, int(l.n)
	if from != nil {
		i = t.pos(l, from)
	}
	if to != nil {
		end = t.pos(l, to)
	}
	return (uint64(1)<<end - 1) &^ (uint64(1)<<i - 1)
}
