package mvcc

import (
	"iter"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// The key index does not map leases to keys. There are two ways to find the keys of a lease: scan the index,
// or look up each key of a list that the caller supplies.

// CountLiveKeys returns the number of live keys in from <= key < to. A nil to is unbounded.
func (w *Writer) CountLiveKeys(from, to []byte) int64 { return w.store.index.CountLiveKeys(from, to) }

// FindKeyWithLease returns a key in one of the ranges that is attached to lease. Each range is from <= key < to; a
// nil to is unbounded.
func (w *Writer) FindKeyWithLease(ranges iter.Seq2[[]byte, []byte], lease int64) (key []byte, found bool) {
	leased := w.store.index.LeaseBitmap(lease)
	for from, to := range ranges {
		leased.ForEachKey(from, to, func(id keyindex.KeyID) bool {
			key = w.store.index.AppendKey(nil, id)
			found = true
			return false
		})
		if found {
			break
		}
	}
	return key, found
}

// IsIndexScanFasterThanLookups reports whether scanning the key index is the faster way to find a lease's
// keys. It compares a scan of scannedKeys index entries with leaseKeys individual lookups.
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
	x := w.store.index
	ids := w.leaseKeyIDs(lease, keys)
	if allowLarge && w.shouldDeferDelete(len(ids)) {
		w.beginLargeDelete(LargeDelete{
			FromKey: x.AppendKey(nil, ids[0]), ToKey: append(x.AppendKey(nil, ids[len(ids)-1]), 0), Lease: lease,
		}, ids)
	} else {
		w.deleteImmediately(ids)
	}
	return len(ids)
}

// leaseKeyIDs returns the IDs of a lease's live keys, in key order.
func (w *Writer) leaseKeyIDs(lease int64, keys LeaseKeys) []keyindex.KeyID {
	x := w.store.index
	ids := make([]keyindex.KeyID, 0, keys.Len())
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
