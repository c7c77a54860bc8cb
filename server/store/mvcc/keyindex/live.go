package keyindex

import "math/bits"

// AppendLiveKeyIDs appends the live keys in from <= key < to, in order. A nil to is unbounded.
func (x *Index) AppendLiveKeyIDs(dst []KeyID, from, to []byte) []KeyID {
	x.ForEachLiveKey(from, to, func(id KeyID) bool {
		dst = append(dst, id)
		return true
	})
	return dst
}

// ForEachLiveKey calls fn, in order, for each live key in from <= key < to until fn returns false. A nil to is
// unbounded. Unlike Ascend, it skips deleted keys without visiting them.
func (x *Index) ForEachLiveKey(from, to []byte, fn func(KeyID) bool) {
	if x.CountLiveKeys(from, to) > 0 {
		x.tree.forEachLiveKeyInSubtree(x.tree.rootNodeID, x.tree.height, from, to, fn)
	}
}

func (t *bPlusTree) forEachLiveKeyInSubtree(node uint32, height int, from, to []byte, fn func(KeyID) bool) (more bool) {
	if height > 0 {
		b := t.branches.at(node)
		return t.forEachLiveChild(b, from, to, func(i int, from, to []byte) bool {
			return t.forEachLiveKeyInSubtree(b.childNodeIDs[i], height-1, from, to, fn)
		})
	}
	l := t.leaves.at(node)
	for live := l.liveKeyMask & t.slotMaskForRange(l, from, to); live != 0; live &= live - 1 {
		if !fn(l.keyIDs[bits.TrailingZeros64(live)]) {
			return false
		}
	}
	return true
}

// forEachLiveChild calls fn for each child of b that overlaps the key range and has non-deleted keys, until
// fn returns false. fn receives from only for the first child and to only for the last child; all other
// bounds are nil, meaning unbounded.
func (t *bPlusTree) forEachLiveChild(b *branchNode, from, to []byte, fn func(i int, from, to []byte) bool) (more bool) {
	i, last := 0, int(b.keyCount)-1
	if from != nil {
		i = t.findChildSlot(b, from)
	}
	if to != nil {
		last = t.findChildSlot(b, to)
	}
	for more = true; more && i <= last; i, from = i+1, nil {
		switch {
		case b.liveKeyCounts[i] == 0:
		case i < last:
			more = fn(i, from, nil)
		default:
			more = fn(i, from, to)
		}
	}
	return more
}

// slotMaskForRange returns a bitmask of the positions in a leaf whose keys are in from <= key < to.
func (t *bPlusTree) slotMaskForRange(l *leafNode, from, to []byte) uint64 {
	i, end := 0, int(l.keyCount)
	if from != nil {
		i = t.findLeafSlot(l, from)
	}
	if to != nil {
		end = t.findLeafSlot(l, to)
	}
	return (uint64(1)<<end - 1) &^ (uint64(1)<<i - 1)
}
