package keyindex

import "fmt"

// Compare returns an error that describes the first difference between x and y, or nil.
func (x *Index) Compare(y *Index) error {
	if a, b := x.Len(), y.Len(); a != b {
		return fmt.Errorf("key counts differ: %d and %d", a, b)
	}
	var ids []ID
	y.Ascend(nil, nil, func(id ID, _ bool) bool {
		ids = append(ids, id)
		return true
	})
	n, err := 0, error(nil)
	x.Ascend(nil, nil, func(id ID, live bool) bool {
		key := x.AppendKey(nil, id)
		if n == len(ids) || y.Find(key) != ids[n] || !x.sameKey(id, y, ids[n]) || live != x.Live(id) {
			err = fmt.Errorf("key %q differs", key)
		}
		n++
		return err == nil
	})
	if err == nil && n != len(ids) {
		err = fmt.Errorf("key counts in the B+ trees differ: %d and %d", n, len(ids))
	}
	if a, b := x.Count(nil, nil), y.Count(nil, nil); err == nil && a != b {
		err = fmt.Errorf("live key counts differ: %d and %d", a, b)
	}
	return err
}

// sameKey reports whether a key has the same bytes, lease and revisions in x and y.
func (x *Index) sameKey(id ID, y *Index, other ID) bool {
	a, b := x.record(id), y.record(other)
	if !x.keys.equal(id, y.AppendKey(nil, other)) || x.Lease(id) != y.Lease(other) || x.keys.revisions(a) != y.keys.revisions(b) {
		return false
	}
	created, version := x.keys.generation(a)
	if c, v := y.keys.generation(b); a.live() && (created != c || version != v) {
		return false
	}
	for i := range x.keys.revisions(a) {
		if x.keys.revision(a, i) != y.keys.revision(b, i) {
			return false
		}
	}
	return true
}
