package mvcc

import (
	"iter"

	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// The index has no list of a lease's keys. There are two ways to find them: to search all keys of the index,
// or to look up the keys that the caller has listed.

// Count returns how many keys of from <= key < to there are; a nil to is unbounded.
func (w *Writer) Count(from, to []byte) int64 { return w.s.index.Count(from, to) }

// FindLeased searches ranges for a key with this lease. Each is from <= key < to; a nil to is unbounded.
func (w *Writer) FindLeased(ranges iter.Seq2[[]byte, []byte], lease int64) (key []byte, found bool) {
	leased := w.s.index.Leased(lease)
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

// IsSearchFaster tells whether a search for a lease among so many keys is faster than to look up its keys.
func (w *Writer) IsSearchFaster(among int64, leaseKeys int) bool {
	return among+w.s.index.LeasedVisits() < int64(leaseKeys)*keyindex.VisitsPerLookup
}

// LeaseKeys lists the keys of a lease. It may also have keys that are deleted already.
type LeaseKeys interface {
	Len() int
	Sorted() [][]byte
}

// DeleteLeased deletes the keys of a lease, and returns their number. If inSteps is set, that may become a
// large delete. The running command must change nothing else.
func (w *Writer) DeleteLeased(lease int64, keys LeaseKeys, inSteps bool) (deleted int) {
	x, ids := w.s.index, w.leased(lease, keys)
	if inSteps && w.isTooMany(len(ids)) {
		w.beginDeletion(Deletion{From: x.AppendKey(nil, ids[0]), To: append(x.AppendKey(nil, ids[len(ids)-1]), 0), Lease: lease}, ids)
	} else {
		w.deleteAtOnce(ids)
	}
	return len(ids)
}

// leased returns the keys of a lease in order.
func (w *Writer) leased(lease int64, keys LeaseKeys) []keyindex.ID {
	x, ids := w.s.index, make([]keyindex.ID, 0, keys.Len())
	if w.IsSearchFaster(w.Count(nil, nil), keys.Len()) {
		x.Leased(lease).Each(nil, nil, func(id keyindex.ID) bool {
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
