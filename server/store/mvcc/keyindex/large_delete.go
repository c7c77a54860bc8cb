package keyindex

import (
	"math/bits"
	"slices"
)

// LargeDelete is a range delete whose keys get their tombstones later; see BeginLargeDelete.
type LargeDelete struct {
	// FromKey and ToKey bound the range. A nil ToKey is unbounded.
	FromKey, ToKey []byte
	// Lease, if nonzero, restricts the delete to the keys attached to that lease. The delete's revision then
	// has no other changes.
	Lease int64
	// FirstTombstoneRev is the tombstone revision of the first key. The other keys get the following sub revisions.
	FirstTombstoneRev Revision
	// KeyCount is the number of deleted keys.
	KeyCount int
}

// pendingDelete is a LargeDelete in progress. A deleted key whose tombstone has not been added yet is called
// pending: its record still ends with a put, but the B+ tree already marks it as deleted.
type pendingDelete struct {
	LargeDelete
	// keyIDs holds the deleted keys in key order.
	keyIDs []KeyID
	// nextKeyIndex is the position in keyIDs at which AddTombstones continues. All earlier keys have their
	// tombstones.
	nextKeyIndex int
}

// Tombstone describes the tombstone that a LargeDelete added to one key. Lease is the lease that the key was
// attached to.
type Tombstone struct {
	ID       KeyID
	Revision Revision
	Lease    int64
}

// BeginLargeDelete deletes the live keys that d covers, which ids must list in key order. It is fast because
// it only marks the keys in the B+ tree and adds no tombstones. From then on, the index behaves as if all
// these keys had tombstones. It retains both arguments.
//
// The caller must add the tombstones with AddTombstones, and must call AddTombstoneIfPending before putting a
// key. It must not remove any revision until EndLargeDelete.
func (x *Index) BeginLargeDelete(d LargeDelete, ids []KeyID) {
	if int64(len(ids))*KeyVisitsPerLookup >= x.CountLiveKeys(d.FromKey, d.ToKey) {
		x.tree.markDeletedInSubtree(x.tree.rootNodeID, x.tree.height, d.FromKey, d.ToKey, ids)
	} else {
		for _, id := range ids {
			x.tree.setKeyLive(x.keyInScratchBuffer(id), false)
		}
	}
	x.pendingDeletes = append(x.pendingDeletes, &pendingDelete{LargeDelete: d, keyIDs: ids})
}

// ResumeLargeDelete is like BeginLargeDelete for an index rebuilt from stored rows, which may already include
// some of the tombstones and later revisions. It returns the number of keys that the delete covers.
func (x *Index) ResumeLargeDelete(d LargeDelete) (keys int) {
	var ids, pending []KeyID
	x.Ascend(d.FromKey, d.ToKey, func(id KeyID, live bool) bool {
		r := x.record(id)
		switch {
		case r.newestRevision().Before(d.FirstTombstoneRev):
			if live && x.matchesDeleteLeaseFilter(&d, id) {
				ids = append(ids, id)
				pending = append(pending, id)
			}
		case x.wasDeletedBy(&d, r):
			ids = append(ids, id)
		}
		return true
	})
	for _, id := range pending {
		x.tree.setKeyLive(x.keyInScratchBuffer(id), false)
	}
	x.pendingDeletes = append(x.pendingDeletes, &pendingDelete{LargeDelete: d, keyIDs: ids})
	return len(ids)
}

// matchesDeleteLeaseFilter reports whether a key is attached to the lease whose keys d deletes. It is always true if d is
// a plain range delete.
func (x *Index) matchesDeleteLeaseFilter(d *LargeDelete, id KeyID) bool {
	return d.Lease == 0 || x.leases.get(id) == d.Lease
}

// wasDeletedBy reports whether the large delete d deleted the key r. The key must be in d's range and have a
// revision at or after d.FirstTombstoneRev.
func (x *Index) wasDeletedBy(d *LargeDelete, r *keyRecord) bool {
	if d.Lease != 0 {
		// The index does not keep past leases, so it cannot tell whether the key was attached to d.Lease. But
		// a lease revocation is the only change in its revision, so a key that changed at that revision was
		// deleted by d.
		n := x.keyTable.countRevisionsUpTo(r, d.FirstTombstoneRev.Main)
		return n > 0 && x.keyTable.nthRevision(r, n-1).Main == d.FirstTombstoneRev.Main
	}
	_, wasLive := x.keyTable.revisionBefore(r, d.FirstTombstoneRev)
	return wasLive
}

// FirstPendingDeleteRev returns the first main revision at or after rev with an unfinished large delete, or 0.
func (x *Index) FirstPendingDeleteRev(rev int64) int64 {
	for _, d := range x.pendingDeletes {
		if d.FirstTombstoneRev.Main >= rev {
			return d.FirstTombstoneRev.Main
		}
	}
	return 0
}

// AddTombstones adds the tombstones for up to n more keys of the oldest large delete, and appends them to
// dst. If complete is true, all keys of that delete have their tombstones, and the caller must call
// EndLargeDelete.
func (x *Index) AddTombstones(dst []Tombstone, n int) (added []Tombstone, oldest LargeDelete, complete bool) {
	d := x.pendingDeletes[0]
	for end := min(d.nextKeyIndex+n, len(d.keyIDs)); d.nextKeyIndex < end; d.nextKeyIndex++ {
		if x.record(d.keyIDs[d.nextKeyIndex]).newestRevision().Before(d.FirstTombstoneRev) {
			// Add a tombstone only if the key has not changed since the delete. If the key was put again,
			// that put has already added the tombstone.
			dst = append(dst, x.addTombstone(d, d.nextKeyIndex))
		}
	}
	return dst, d.LargeDelete, d.nextKeyIndex == len(d.keyIDs)
}

// EndLargeDelete forgets the oldest large delete, all of whose tombstones must have been added.
func (x *Index) EndLargeDelete() { x.pendingDeletes = slices.Delete(x.pendingDeletes, 0, 1) }

// AddTombstoneIfPending adds a key's tombstone if an unfinished large delete has deleted the key but not
// added the tombstone yet. It reports whether it added one.
func (x *Index) AddTombstoneIfPending(key []byte) (Tombstone, bool) {
	if len(x.pendingDeletes) == 0 {
		return Tombstone{}, false
	}
	d := x.pendingDeleteForKey(x.Find(key))
	if d == nil {
		return Tombstone{}, false
	}
	i, _ := slices.BinarySearchFunc(d.keyIDs, key, x.keyTable.compareKey)
	return x.addTombstone(d, i), true
}

// addTombstone adds the tombstone for d.keyIDs[i], one of the keys of a large delete.
func (x *Index) addTombstone(d *pendingDelete, i int) Tombstone {
	t := Tombstone{ID: d.keyIDs[i], Revision: d.FirstTombstoneRev, Lease: x.leases.get(d.keyIDs[i])}
	t.Revision.Sub += uint32(i)
	x.keyTable.appendRevision(x.record(t.ID), t.Revision, 0, 0)
	x.leases.set(t.ID, 0)
	return t
}

// pendingDeleteForKey returns the unfinished large delete that has deleted a key but not added its tombstone
// yet, or nil.
func (x *Index) pendingDeleteForKey(id KeyID) *pendingDelete {
	if len(x.pendingDeletes) == 0 || id == 0 || !x.record(id).isLive() {
		return nil
	}
	newest := x.record(id).newestRevision()
	for _, d := range x.pendingDeletes {
		if !newest.Before(d.FirstTombstoneRev) || !x.matchesDeleteLeaseFilter(&d.LargeDelete, id) {
			continue
		}
		if x.keyTable.compareKey(id, d.FromKey) < 0 {
			continue
		}
		if d.ToKey == nil || x.keyTable.compareKey(id, d.ToKey) < 0 {
			return d
		}
	}
	return nil
}

// markDeletedInSubtree marks keys in a subtree as deleted and returns how many it marked. ids lists the keys
// to mark, in key order, and may end with keys that belong to later subtrees.
func (t *bPlusTree) markDeletedInSubtree(node uint32, height int, from, to []byte, ids []KeyID) (n int) {
	if height == 0 {
		l := t.mutableLeaf(node)
		for live := l.liveKeyMask; live != 0 && n < len(ids); live &= live - 1 {
			if i := bits.TrailingZeros64(live); l.keyIDs[i] == ids[n] {
				l.liveKeyMask &^= 1 << i
				n++
			}
		}
		return n
	}
	b := t.mutableBranch(node)
	t.forEachLiveChild(b, from, to, func(i int, from, to []byte) bool {
		cleared := t.markDeletedInSubtree(b.childNodeIDs[i], height-1, from, to, ids[n:])
		b.liveKeyCounts[i] -= uint32(cleared)
		n += cleared
		return true
	})
	return n
}
