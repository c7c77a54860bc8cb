package keyindex

import (
	"math/bits"
	"slices"
)

// LargeDelete is a range delete whose keys get their tombstones later; see BeginLargeDelete.
type LargeDelete struct {
	// FromKey and ToKey bound the range. A nil ToKey is unbounded.
	From, To []byte
	// Lease, if nonzero, restricts the delete to the keys attached to that lease. The delete's revision then
	// has no other changes.
	Lease int64
	// First is the tombstone revision of the first key. The other keys get the following sub revisions.
	First Revision
	// Keys is the number of deleted keys.
	Keys int
}

// pendingDelete is a LargeDelete in progress. A key that has no tombstone yet is called pending: its record
// is still live, but the tree already marks it as deleted.
type pendingDelete struct {
	LargeDelete
	// ids holds the deleted keys in order. No key before position nextKeyIndex is pending.
	ids  []ID
	next int
}

// Tombstone describes a tombstone added to a pending key. Lease is the lease that the key had.
type Tombstone struct {
	ID    ID
	At    Revision
	Lease int64
}

// BeginLargeDelete deletes the live keys that d covers, which ids lists in order. It is fast because it
// changes no records. From then on, the index behaves as if all these keys had tombstones. It retains both
// arguments.
//
// The caller must add the tombstones with AddTombstones, and must call AddTombstoneIfPending before putting a
// key. It must not remove any revision until EndLargeDelete.
func (x *Index) BeginLargeDelete(d LargeDelete, ids []ID) {
	if int64(len(ids))*VisitsPerLookup >= x.Count(d.From, d.To) {
		x.tree.clearUnder(x.tree.root, x.tree.height, d.From, d.To, ids)
	} else {
		for _, id := range ids {
			x.tree.setLive(x.scratchKey(id), false)
		}
	}
	x.pendingDeletes = append(x.pendingDeletes, &pendingDelete{LargeDelete: d, ids: ids})
}

// ResumeLargeDelete is like BeginLargeDelete for an index rebuilt from stored rows, which may already include
// some of the tombstones and later revisions. It returns the number of keys that the delete covers.
func (x *Index) ResumeLargeDelete(d LargeDelete) (keys int) {
	var ids, pending []ID
	x.Ascend(d.From, d.To, func(id ID, live bool) bool {
		r := x.record(id)
		switch {
		case r.newest().Before(d.First):
			if live && x.matchesLease(&d, id) {
				ids, pending = append(ids, id), append(pending, id)
			}
		case x.wasDeletedBy(&d, r):
			ids = append(ids, id)
		}
		return true
	})
	for _, id := range pending {
		x.tree.setLive(x.scratchKey(id), false)
	}
	x.pendingDeletes = append(x.pendingDeletes, &pendingDelete{LargeDelete: d, ids: ids})
	return len(ids)
}

// matchesLease reports whether a key passes the delete's lease filter, if it has one.
func (x *Index) matchesLease(d *LargeDelete, id ID) bool {
	return d.Lease == 0 || x.leases.get(id) == d.Lease
}

// wasDeletedBy reports whether d deleted a key. The key must be in d's range and have a revision at or after
// d.FirstTombstoneRev.
func (x *Index) wasDeletedBy(d *LargeDelete, r *keyRecord) bool {
	if d.Lease != 0 { // the key's old lease is unknown, but the delete is the only change in its revision
		n := x.keys.countUpTo(r, d.First.Main)
		return n > 0 && x.keys.revision(r, n-1).Main == d.First.Main
	}
	_, wasLive := x.keys.revisionBefore(r, d.First)
	return wasLive
}

// FirstPendingRev returns the first main revision at or after rev with an unfinished large delete, or 0.
func (x *Index) FirstPendingRev(rev int64) int64 {
	for _, d := range x.pendingDeletes {
		if d.First.Main >= rev {
			return d.First.Main
		}
	}
	return 0
}

// AddTombstones processes up to n more keys of the oldest large delete and appends their tombstones to dst.
// If complete is true, none of its keys is pending any more, and the caller must call EndLargeDelete.
func (x *Index) AddTombstones(dst []Tombstone, n int) (added []Tombstone, oldest LargeDelete, complete bool) {
	d := x.pendingDeletes[0]
	for end := min(d.next+n, len(d.ids)); d.next < end; d.next++ {
		if x.record(d.ids[d.next]).newest().Before(d.First) { // otherwise a put has already written the tombstone
			dst = append(dst, x.addTombstone(d, d.next))
		}
	}
	return dst, d.LargeDelete, d.next == len(d.ids)
}

// EndLargeDelete removes the oldest large delete.
func (x *Index) EndLargeDelete() { x.pendingDeletes = slices.Delete(x.pendingDeletes, 0, 1) }

// AddTombstoneIfPending adds the tombstone of a pending key, and reports whether the key was pending.
func (x *Index) AddTombstoneIfPending(key []byte) (Tombstone, bool) {
	if len(x.pendingDeletes) == 0 {
		return Tombstone{}, false
	}
	d := x.pendingIn(x.Find(key))
	if d == nil {
		return Tombstone{}, false
	}
	i, _ := slices.BinarySearchFunc(d.ids, key, x.keys.compare)
	return x.addTombstone(d, i), true
}

// addTombstone adds the tombstone of the i-th key of a large delete.
func (x *Index) addTombstone(d *pendingDelete, i int) Tombstone {
	t := Tombstone{ID: d.ids[i], At: d.First, Lease: x.leases.get(d.ids[i])}
	t.At.Sub += uint32(i)
	x.keys.push(x.record(t.ID), t.At, 0, 0)
	x.leases.set(t.ID, 0)
	return t
}

// pendingIn returns the large delete in which a key is pending, or nil.
func (x *Index) pendingIn(id ID) *pendingDelete {
	if len(x.pendingDeletes) == 0 || id == 0 || !x.record(id).live() {
		return nil
	}
	newest := x.record(id).newest()
	for _, d := range x.pendingDeletes {
		if newest.Before(d.First) && x.matchesLease(&d.LargeDelete, id) && x.keys.compare(id, d.From) >= 0 && (d.To == nil || x.keys.compare(id, d.To) < 0) {
			return d
		}
	}
	return nil
}

// clearUnder marks keys in a subtree as deleted and returns their number. ids lists the keys in order, and
// may continue with keys of later subtrees.
func (t *tree) clearUnder(node uint32, height int, from, to []byte, ids []ID) (n int) {
	if height == 0 {
		l := t.mutableLeaf(node)
		for live := l.live; live != 0 && n < len(ids); live &= live - 1 {
			if i := bits.TrailingZeros64(live); l.ids[i] == ids[n] {
				l.live &^= 1 << i
				n++
			}
		}
		return n
	}
	b := t.mutableBranch(node)
	t.eachLiveChild(b, from, to, func(i int, from, to []byte) bool {
		cleared := t.clearUnder(b.children[i], height-1, from, to, ids[n:])
		b.live[i] -= uint32(cleared)
		n += cleared
		return true
	})
	return n
}
