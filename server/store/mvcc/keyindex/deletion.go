package keyindex

import (
	"math/bits"
	"slices"
)

// Deletion is a delete of a range whose keys get their tombstones later, see BeginDeletion.
type Deletion struct {
	// From and To are the range; a nil To is unbounded.
	From, To []byte
	// Lease, if it is not 0, limits the delete to the keys that have this lease. Its revision has no
	// other changes.
	Lease int64
	// First is the tombstone of the first key. The other keys get the following sub revisions.
	First Revision
	// Keys is the number of deleted keys.
	Keys int
}

// unfinished is a Deletion that has not ended. A key is pending if it has no tombstone yet. Such
// a key is live by its record, and not live by the tree.
type unfinished struct {
	Deletion
	// ids are the deleted keys in order. None before next is pending.
	ids  []ID
	next int
}

// Tombstone is a tombstone that a pending key has got. Lease is the lease that the key had.
type Tombstone struct {
	ID    ID
	At    Revision
	Lease int64
}

// BeginDeletion deletes the live keys that d names; ids has them in order. It is fast,
// since it changes no record. From now on, the index answers as if all keys had their
// tombstones. It keeps the memory of both arguments.
//
// The caller has to give these keys their tombstones, with AddTombstones, and with AddTombstoneOf before
// it puts a key. It must remove no revision until EndDeletion.
func (x *Index) BeginDeletion(d Deletion, ids []ID) {
	if int64(len(ids))*VisitsPerLookup >= x.Count(d.From, d.To) {
		x.tree.clearUnder(x.tree.root, x.tree.height, d.From, d.To, ids)
	} else {
		for _, id := range ids {
			x.tree.setLive(x.scratchKey(id), false)
		}
	}
	x.deletions = append(x.deletions, &unfinished{Deletion: d, ids: ids})
}

// ResumeDeletion is BeginDeletion for an index that was restored from rows. These may have some of
// the tombstones, and later revisions. It returns how many keys the deletion has found.
func (x *Index) ResumeDeletion(d Deletion) (keys int) {
	var ids, pending []ID
	x.Ascend(d.From, d.To, func(id ID, live bool) bool {
		r := x.record(id)
		switch {
		case r.newest().Before(d.First):
			if live && x.hasLeaseOf(&d, id) {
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
	x.deletions = append(x.deletions, &unfinished{Deletion: d, ids: ids})
	return len(ids)
}

// hasLeaseOf tells whether the lease of a key fits a deletion. All leases fit the delete of a range.
func (x *Index) hasLeaseOf(d *Deletion, id ID) bool {
	return d.Lease == 0 || x.leases.of(id) == d.Lease
}

// wasDeletedBy tells whether a deletion has deleted a key. The key is in its range, and has a revision from
// d.First on.
func (x *Index) wasDeletedBy(d *Deletion, r *keyRecord) bool {
	if d.Lease != 0 { // the old lease of the key is unknown, but the revision has no other changes
		n := x.keys.upTo(r, d.First.Main)
		return n > 0 && x.keys.revision(r, n-1).Main == d.First.Main
	}
	_, wasLive := x.keys.before(r, d.First)
	return wasLive
}

// NextDeletion returns the first main revision from rev on that has an unfinished deletion, 0 if
// there is none.
func (x *Index) NextDeletion(rev int64) int64 {
	for _, d := range x.deletions {
		if d.First.Main >= rev {
			return d.First.Main
		}
	}
	return 0
}

// AddTombstones goes on with up to n keys of the oldest deletion, and appends their tombstones to
// dst. If complete is set, no key of it is pending any more, and EndDeletion has to follow.
func (x *Index) AddTombstones(dst []Tombstone, n int) (added []Tombstone, of Deletion, complete bool) {
	d := x.deletions[0]
	for end := min(d.next+n, len(d.ids)); d.next < end; d.next++ {
		if x.record(d.ids[d.next]).newest().Before(d.First) { // otherwise a put has already written the tombstone
			dst = append(dst, x.addTombstone(d, d.next))
		}
	}
	return dst, d.Deletion, d.next == len(d.ids)
}

// EndDeletion forgets the oldest deletion.
func (x *Index) EndDeletion() { x.deletions = slices.Delete(x.deletions, 0, 1) }

// AddTombstoneOf gives a key its tombstone if it is pending, and tells whether it was.
func (x *Index) AddTombstoneOf(key []byte) (Tombstone, bool) {
	if len(x.deletions) == 0 {
		return Tombstone{}, false
	}
	d := x.pendingIn(x.Find(key))
	if d == nil {
		return Tombstone{}, false
	}
	i, _ := slices.BinarySearchFunc(d.ids, key, x.keys.compare)
	return x.addTombstone(d, i), true
}

// addTombstone gives the i-th key of a deletion its tombstone.
func (x *Index) addTombstone(d *unfinished, i int) Tombstone {
	t := Tombstone{ID: d.ids[i], At: d.First, Lease: x.leases.of(d.ids[i])}
	t.At.Sub += uint32(i)
	x.keys.push(x.record(t.ID), t.At, 0, 0)
	x.leases.set(t.ID, 0)
	return t
}

// pendingIn returns the deletion in which a key is pending, nil if there is none.
func (x *Index) pendingIn(id ID) *unfinished {
	if len(x.deletions) == 0 || id == 0 || !x.record(id).live() {
		return nil
	}
	newest := x.record(id).newest()
	for _, d := range x.deletions {
		if newest.Before(d.First) && x.hasLeaseOf(&d.Deletion, id) && x.keys.compare(id, d.From) >= 0 && (d.To == nil || x.keys.compare(id, d.To) < 0) {
			return d
		}
	}
	return nil
}

// clearUnder marks keys under a node as deleted, and returns how many. ids has the keys in order, and may go
// on with keys of later nodes.
func (t *tree) clearUnder(node uint32, height int, from, to []byte, ids []ID) (n int) {
	if height == 0 {
		l := t.changing(node)
		for live := l.live; live != 0 && n < len(ids); live &= live - 1 {
			if i := bits.TrailingZeros64(live); l.ids[i] == ids[n] {
				l.live &^= 1 << i
				n++
			}
		}
		return n
	}
	b := t.changingBranch(node)
	t.eachLiveChild(b, from, to, func(i int, from, to []byte) bool {
		cleared := t.clearUnder(b.children[i], height-1, from, to, ids[n:])
		b.live[i] -= uint32(cleared)
		n += cleared
		return true
	})
	return n
}
