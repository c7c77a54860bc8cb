package mvcc

import "metastore.io/metastore/server/mvcc/keyindex"

// The index has no list of a lease's keys, but it searches all its keys quickly. It searches about
// searchedPerDelete keys in the time that the delete of one key takes, with its row.
const searchedPerDelete = 512

// Count returns how many keys of from <= key < to there are; a nil to is unbounded.
func (w *Writer) Count(from, to []byte) int64 { return w.s.index.Count(from, to) }

// FindLeased returns a key of from <= key < to that has a lease; a nil to is unbounded.
func (w *Writer) FindLeased(from, to []byte, lease int64) (key []byte, found bool) {
	x := w.s.index
	x.EachLeased(from, to, lease, func(id keyindex.ID) bool {
		key, found = x.AppendKey(nil, id), true
		return false
	})
	return key, found
}

// DeleteLeased deletes the keys of a lease as a large delete, and returns their number. keys is about how
// many there are. If they are few, it returns 0, and the caller deletes them one by one. The running command
// must change nothing else.
func (w *Writer) DeleteLeased(lease int64, keys int) (deleted int) {
	if !w.isTooMany(keys) || int64(keys)*searchedPerDelete < w.Count(nil, nil) {
		w.deleted += keys
		return 0
	}
	x := w.s.index
	ids := make([]keyindex.ID, 0, keys)
	x.EachLeased(nil, nil, lease, func(id keyindex.ID) bool {
		ids = append(ids, id)
		return true
	})
	if len(ids) > 0 {
		w.beginDeletion(Deletion{From: x.AppendKey(nil, ids[0]), To: append(x.AppendKey(nil, ids[len(ids)-1]), 0), Lease: lease}, ids)
	}
	return len(ids)
}
