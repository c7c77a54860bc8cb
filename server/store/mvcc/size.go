package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// An on-disk engine keeps deleted rows until it rewrites its files, and cannot tell how many of its bytes are
// in use. The store therefore tracks the size of its rows' keys and values. Open recomputes it while scanning
// all rows. OpenCheckpoint starts from a size record in engine.MetaSpace:
//
//	key    engine.UnreplicatedRowsPrefix 4 | "mvcc/size/" | prefix 4
//	value  version 1 | revision 8 | finished compaction 8 | bytes 8    big endian
//
// Members write the record at different times, so it is stored under engine.UnreplicatedRowsPrefix, which hashes and
// snapshots exclude.
const (
	sizeRecordFormatVersion = 1
	// sizeRecordIntervalBytes is how many bytes of rows are written before the store's size is recorded in
	// the engine again. It bounds how much startup must scan to recompute the size.
	sizeRecordIntervalBytes = 1 << 20
)

var sizeRecordKeyPrefix = []byte("mvcc/size/")

// RowBytes returns the total size of the keys and values of all rows. An in-memory engine tracks its own
// size, so with such an engine the result is valid only for stores opened with OpenShared.
func (s *Store) RowBytes() int64 { return s.rowBytes.Load() }

func (s *Store) tracksRowBytes() bool { return s.sharesEngine || !s.engine.InMemory() }

// sizeRecord is a stored record of the total size of the rows up to revision rev. finishedCompactRev is the
// latest compaction that had finished when the size was measured.
type sizeRecord struct{ rev, finishedCompactRev, totalRowBytes int64 }

func (n sizeRecord) writeToBatch(b *engine.Batch, prefix engine.KeyPrefix) {
	v := append(make([]byte, 0, 1+3*8), sizeRecordFormatVersion)
	for _, field := range []int64{n.rev, n.finishedCompactRev, n.totalRowBytes} {
		v = binary.BigEndian.AppendUint64(v, uint64(field))
	}
	b.Put(engine.MetaSpace, engine.UnreplicatedRowsPrefix.NewKey(sizeRecordKeyPrefix, prefix.NewKey()), v)
}

// maybeStageSizeRecord adds a record of the store's size to b if none has been written since startup or since
// the last compaction, or if the store has grown by sizeRecordIntervalBytes since the last record. Memory
// engines and stores opened with OpenShared need no record.
func (s *Store) maybeStageSizeRecord(b *engine.Batch, n sizeRecord) {
	if s.sharesEngine || s.engine.InMemory() || s.lastSizeRecord.rev > 0 && n.finishedCompactRev == s.lastSizeRecord.finishedCompactRev && n.totalRowBytes-s.lastSizeRecord.totalRowBytes < sizeRecordIntervalBytes {
		return
	}
	s.lastSizeRecord = n
	n.writeToBatch(b, s.prefix)
}

// loadRowBytes computes rowBytes for a store that was opened from an index checkpoint. It starts from the
// size recorded in the engine and scans only the rows written since. It scans all rows if the record predates
// the last compaction, which can happen because older versions do not update the record.
func (s *Store) loadRowBytes() error {
	if s.engine.InMemory() {
		return nil
	}
	v, _, err := s.engine.Get(engine.MetaSpace, engine.UnreplicatedRowsPrefix.NewKey(sizeRecordKeyPrefix, s.prefix.NewKey()))
	if err != nil {
		return fmt.Errorf("read the stored size of the keyspace: %w", err)
	}
	n := decodeSizeRecord(v)
	if n.finishedCompactRev != s.finishedCompactRev.Load() || n.rev > s.Rev() {
		n = sizeRecord{}
	}
	from, to := appendRevisionPrefix(nil, s.prefix, n.rev+1), engine.PrefixEnd(s.prefix.NewKey())
	err = s.engine.Scan(engine.RevisionsSpace, from, to, func(key, row []byte) (bool, error) {
		n.totalRowBytes += rowSizeBytes(key, row)
		return true, nil
	})
	s.rowBytes.Store(n.totalRowBytes)
	return err
}

// decodeSizeRecord decodes a size record. It returns the zero value if the record is missing or has an
// unknown version.
func decodeSizeRecord(v []byte) (n sizeRecord) {
	if len(v) != 1+3*8 || v[0] != sizeRecordFormatVersion {
		return n
	}
	for i, field := range []*int64{&n.rev, &n.finishedCompactRev, &n.totalRowBytes} {
		*field = int64(binary.BigEndian.Uint64(v[1+8*i:]))
	}
	return n
}

func rowSizeBytes(key, row []byte) int64 { return int64(len(key) + len(row)) }
