package mvcc

import (
	"iter"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// The index does not list the keys of each lease. They can be found either by scanning the index, or by
// looking up each key of a list that the caller supplies.

// CountLiveKeys returns the number of live keys in from <= key < to. A nil to is unbounded.
func (w *Writer) CountLiveKeys(from, to []byte) int64 { return w.store.index.CountLiveKeys(from, to) }

// FindKeyWithLease returns a key in one of the ranges that is attached to lease. Each range is from <= key < to; a
// nil to is unbounded.
func (w *Writer) FindKeyWithLease(ranges iter.Seq2[[]byte, []byte], lease int64) (key []byte, found bool) {
	leased := w.store.index.LeaseBitmap(lease)
	for from, to := range ranges {
		leased.ForEachKey(from, to, func(id keyindex.KeyID) bool {
			key, found = w.store.index.AppendKey(nil, id), true
			return false
		})
		if found {
			break
		}
	}
	return key, found
}

// IsIndexScanFasterThanLookups reports which way of finding a lease's keys is faster: true for scanning
// scannedKeys entries of the key index, false for looking up each of the lease's leaseKeys keys.
func (w *Writer) IsIndexScanFasterThanLookups(scannedKeys int64, leaseKeys int) bool {
	return scannedKeys+w.store.index.LeaseBitmapCost() < int64(leaseKeys)*keyindex.KeyVisitsPerLookup
}

// LeaseKeys lists the keys of a lease. It may include keys that are already deleted.
type LeaseKeys interface {
	Len() int
	Sorted() [][]byte
}

// DeleteLeaseKeys deletes the keys of a lease and returns their number. If allowLarge is set and there are
// many keys, their tombstones may be written in the background. The current command must make no other
// changes.
func (w *Writer) DeleteLeaseKeys(lease int64, keys LeaseKeys, allowLarge bool) (deleted int) {
	x, ids := w.store.index, w.leaseKeyIDs(lease, keys)
	if allowLarge && w.shouldDeferDelete(len(ids)) {
		w.beginLargeDelete(LargeDelete{FromKey: x.AppendKey(nil, ids[0]), ToKey: append(x.AppendKey(nil, ids[len(ids)-1]), 0), Lease: lease}, ids)
	} else {
		w.deleteImmediately(ids)
	}
	return len(ids)
}

// leaseKeyIDs returns the IDs of a lease's live keys, in key order.
func (w *Writer) leaseKeyIDs(lease int64, keys LeaseKeys) []keyindex.KeyID {
	x, ids := w.store.index, make([]keyindex.KeyID, 0, keys.Len())
	if w.IsIndexScanFasterThanLookups(w.CountLiveKeys(nil, nil), keys.Len()) {
		x.LeaseBitmap(lease).ForEachKey(nil, nil, func(id keyindex.KeyID) bool {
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
