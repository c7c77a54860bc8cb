package mvcc

import (
	"iter"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// The index does not list the keys of each lease. They can be found either by scanning the index, or by
// looking up each key of a list that the caller supplies.

// Count returns the number of live keys in from <= key < to. A nil to is unbounded.
func (w *Writer) Count(from, to []byte) int64 { return w.s.index.Count(from, to) }

// FindLeased returns a key in one of the ranges that is attached to lease. Each range is from <= key < to; a
// nil to is unbounded.
func (w *Writer) FindLeased(ranges iter.Seq2[[]byte, []byte], lease int64) (key []byte, found bool) {
	leased := w.s.index.LeaseBitmap(lease)
	for from, to := range ranges {
		leased.Each(from, to, func(id keyindex.ID) bool {
			key, found = w.s.index.AppendKey(nil, id), true
			return false
		})
		if found {
			break
		}
	}
	return key, found
}

// IsScanFaster reports whether scanning scannedKeys index entries for a lease is faster than looking up its
// leaseKeys keys individually.
func (w *Writer) IsScanFaster(scannedKeys int64, leaseKeys int) bool {
	return scannedKeys+w.s.index.LeaseBitmapCost() < int64(leaseKeys)*keyindex.VisitsPerLookup
}

// LeaseKeys lists the keys of a lease. It may include keys that are already deleted.
type LeaseKeys interface {
	Len() int
	Sorted() [][]byte
}

// DeleteLeased deletes the keys of a lease and returns their number. If allowLarge is set, this may become a
// large delete. The current command must make no other changes.
func (w *Writer) DeleteLeased(lease int64, keys LeaseKeys, allowLarge bool) (deleted int) {
	x, ids := w.s.index, w.leasedKeys(lease, keys)
	if allowLarge && w.shouldDeferDelete(len(ids)) {
		w.beginLargeDelete(LargeDelete{From: x.AppendKey(nil, ids[0]), To: append(x.AppendKey(nil, ids[len(ids)-1]), 0), Lease: lease}, ids)
	} else {
		w.deleteImmediately(ids)
	}
	return len(ids)
}

// leasedKeys returns the IDs of a lease's live keys, in key order.
func (w *Writer) leasedKeys(lease int64, keys LeaseKeys) []keyindex.ID {
	x, ids := w.s.index, make([]keyindex.ID, 0, keys.Len())
	if w.IsScanFaster(w.Count(nil, nil), keys.Len()) {
		x.LeaseBitmap(lease).Each(nil, nil, func(id keyindex.ID) bool {
			ids = append(ids, id)
			return true
		})
		return ids
	}
	for _, key := range keys.Sorted() {
		if id := x.Find(key); x.Lease(id) == lease {
			ids = append(ids, id)
		}
	}
	return ids
}
