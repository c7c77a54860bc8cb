package keyindex

import "math/bits"

// AppendLive appends the live keys in from <= key < to, in order. A nil to is unbounded.
func (x *Index) AppendLive(dst []ID, from, to []byte) []ID {
	x.EachLive(from, to, func(id ID) bool {
		dst = append(dst, id)
		return true
	})
	return dst
}

// EachLive calls fn, in order, for each live key in from <= key < to until fn returns false. A nil to is
// unbounded. Unlike Ascend, it skips deleted keys without visiting them.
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
	for live := l.live & t.slotMask(l, from, to); live != 0; live &= live - 1 {
		if !fn(l.ids[bits.TrailingZeros64(live)]) {
			return false
		}
	}
	return true
}

// eachLiveChild calls fn for each child in the range that has live keys, until fn returns false. Each bound
// is passed only to the child that contains it.
func (t *tree) eachLiveChild(b *branch, from, to []byte, fn func(i int, from, to []byte) bool) (more bool) {
	i, last := 0, int(b.n)-1
	if from != nil {
		i = t.childSlot(b, from)
	}
	if to != nil {
		last = t.childSlot(b, to)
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

// slotMask returns a bitmask of the leaf's slots that are in the range.
func (t *tree) slotMask(l *leaf, from, to []byte) uint64 {
	i, end := 0, int(l.n)
	if from != nil {
		i = t.leafSlot(l, from)
	}
	if to != nil {
		end = t.leafSlot(l, to)
	}
	return (uint64(1)<<end - 1) &^ (uint64(1)<<i - 1)
}
