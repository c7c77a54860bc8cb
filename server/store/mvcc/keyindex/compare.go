package keyindex

import "fmt"

// Compare returns an error that describes the first difference between x and y, or nil.
func (x *Index) Compare(y *Index) error {
	if a, b := x.Len(), y.Len(); a != b {
		return fmt.Errorf("key counts differ: %d and %d", a, b)
	}
	return x.CompareAfterCompaction(y, -1)
}

// CompareAfterCompaction is like Compare, but ignores the revisions that a compaction to rev removes.
func (x *Index) CompareAfterCompaction(y *Index, rev int64) error {
	var ids []KeyID
	y.Ascend(nil, nil, func(id KeyID, _ bool) bool {
		if y.survivingRevisions(id, rev) > 0 {
			ids = append(ids, id)
		}
		return true
	})
	n := 0
	var err error
	x.Ascend(nil, nil, func(id KeyID, live bool) bool {
		if x.survivingRevisions(id, rev) == 0 {
			return true
		}
		key := x.AppendKey(nil, id)
		if n == len(ids) || y.Find(key) != ids[n] || !x.isKeyStateEqual(id, y, ids[n], rev) || live != x.IsLive(id) {
			err = fmt.Errorf("key %q differs between the two indexes", key)
		}
		n++
		return err == nil
	})
	if err == nil && n != len(ids) {
		err = fmt.Errorf("key counts in the B+ trees differ: %d and %d", n, len(ids))
	}
	if a, b := x.CountLiveKeys(nil, nil), y.CountLiveKeys(nil, nil); err == nil && a != b {
		err = fmt.Errorf("live key counts differ: %d and %d", a, b)
	}
	return err
}

// survivingRevisions returns how many revisions of a key are left after a compaction to rev.
func (x *Index) survivingRevisions(id KeyID, rev int64) int {
	return x.keyTable.revisionCount(x.record(id)) - x.CountCompactableRevisions(id, rev)
}

// isKeyStateEqual reports whether a key has the same bytes, lease and revisions in x and y after a compaction
// to rev.
func (x *Index) isKeyStateEqual(id KeyID, y *Index, other KeyID, rev int64) bool {
	a := x.record(id)
	b := y.record(other)
	n := x.survivingRevisions(id, rev)
	if !x.keyTable.keyEquals(id, y.AppendKey(nil, other)) || x.Lease(id) != y.Lease(other) || n != y.survivingRevisions(other, rev) {
		return false
	}
	created, version := x.keyTable.createRevAndVersion(a)
	c, v := y.keyTable.createRevAndVersion(b)
	sameVersion := created == c && version == v
	if a.isLive() && !sameVersion {
		return false
	}
	for ; n > 0; n-- {
		if x.keyTable.nthRevision(a, x.keyTable.revisionCount(a)-n) != y.keyTable.nthRevision(b, y.keyTable.revisionCount(b)-n) {
			return false
		}
	}
	return true
}
