package mvcc

import (
	"metastore.io/metastore/server/store/mvcc/keyindex"
	"metastore.io/metastore/server/store/usage"
)

// revisionsPerUsageStep is the number of revisions that ScanUsage visits under the lock, in about 0.2 ms.
const revisionsPerUsageStep = 2048

// KeyUsage is the size of one key, which may be deleted. It is valid only during the callback.
type KeyUsage struct {
	Key []byte
	usage.Totals
	// History lists the rows that make up HistoryBytes, oldest first.
	History []HistoryRow
}

// HistoryRow is an overwritten value or a tombstone.
type HistoryRow struct {
	// ObsoleteAt is the revision that replaced the value, or that of the tombstone.
	ObsoleteAt int64
	Bytes      int64
}

// ScanUsage visits the keys in from <= key < to in order, with the sizes of their rows. A nil to is unbounded. It
// reads only the key index, in steps between which writes continue, so the result is not of one revision. visit runs
// under the store's lock, and must not block. pause is called between the steps, and aborts the scan with its error.
func (s *Store) ScanUsage(from, to []byte, visit func(*KeyUsage), pause func() error) error {
	var k KeyUsage
	var budget int
	// Keys are visited in batches, whose cache misses overlap.
	ids := make([]keyindex.KeyID, 0, keyindex.MaxPrefetchKeys)
	visitIDs := func() {
		s.index.PrefetchIDs(ids)
		for i := 0; i < len(ids) && budget > 0; i++ {
			budget -= s.readUsage(ids[i], &k)
			visit(&k)
		}
		ids = ids[:0]
	}
	for {
		budget = revisionsPerUsageStep
		s.mu.RLock()
		if s.IsRetired() {
			s.mu.RUnlock()
			return ErrRetired
		}
		s.index.Ascend(from, to, func(id keyindex.KeyID, _ bool) bool {
			if ids = append(ids, id); len(ids) == cap(ids) {
				visitIDs()
			}
			return budget > 0
		})
		visitIDs()
		s.mu.RUnlock()
		if budget > 0 {
			return nil
		}
		from = append(append([]byte(nil), k.Key...), 0)
		if err := pause(); err != nil {
			return err
		}
	}
}

// readUsage fills k, and returns the number of the key's revisions. The caller must hold mu.
func (s *Store) readUsage(id keyindex.KeyID, k *KeyUsage) int {
	*k = KeyUsage{Key: s.index.AppendKey(k.Key[:0], id), History: k.History[:0]}
	_, count := s.index.RevisionPositionsSince(id, 0)
	for i := range count {
		at := s.index.NthRevision(id, i)
		row := HistoryRow{ObsoleteAt: at.Main, Bytes: rowSizeBytes(at, k.Key)}
		switch {
		case at.Tombstone:
		case i+1 < count:
			row.ObsoleteAt = s.index.NthRevision(id, i+1).Main
		case s.index.IsLive(id):
			k.Keys = 1
			k.LiveBytes = row.Bytes
			continue
		default: // a large delete has yet to write the tombstone
			row.ObsoleteAt = s.Rev()
		}
		k.History = append(k.History, row)
		k.HistoryBytes += row.Bytes
	}
	return max(count, 1)
}
