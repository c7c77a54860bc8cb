package keyindex

import "fmt"

// Compare returns an error that describes the first difference between x and y, or nil.
func (x *Index) Compare(y *Index) error {
	if a, b := x.Len(), y.Len(); a != b {
		return fmt.Errorf("key counts differ: %d and %d", a, b)
	}
	var ids []KeyID
	y.Ascend(nil, nil, func(id KeyID, _ bool) bool {
		ids = append(ids, id)
		return true
	})
	n, err := 0, error(nil)
	x.Ascend(nil, nil, func(id KeyID, live bool) bool {
		key := x.AppendKey(nil, id)
		if n == len(ids) || y.Find(key) != ids[n] || !x.isKeyStateEqual(id, y, ids[n]) || live != x.IsLive(id) {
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

// isKeyStateEqual reports whether a key has the same bytes, lease and revisions in x and y.
func (x *Index) isKeyStateEqual(id KeyID, y *Index, other KeyID) bool {
	a, b := x.record(id), y.record(other)
	if !x.keyTable.keyEquals(id, y.AppendKey(nil, other)) || x.Lease(id) != y.Lease(other) || x.keyTable.revisionCount(a) != y.keyTable.revisionCount(b) {
		return false
	}
	created, version := x.keyTable.createRevAndVersion(a)
	if c, v := y.keyTable.createRevAndVersion(b); a.isLive() && (created != c || version != v) {
		return false
	}
	for i := range x.keyTable.revisionCount(a) {
		if x.keyTable.nthRevision(a, i) != y.keyTable.nthRevision(b, i) {
			return false
		}
	}
	return true
}
