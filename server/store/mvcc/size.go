package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// An on-disk engine keeps deleted rows until it rewrites its files, and cannot tell how many of its bytes are
// in use. The store therefore tracks the size of its rows' keys and values. Open recomputes it while scanning
// all rows. OpenCheckpoint starts from a size record in engine.Meta:
//
//	key    LocalRows 4 | "mvcc/size/" | prefix 4
//	value  version 1 | revision 8 | finished compaction 8 | bytes 8    big endian
//
// Members write the record at different times, so it is stored under engine.LocalRows, which hashes and
// snapshots exclude.
const (
	sizeVersion = 1
	// sizeRecordIntervalBytes is how much is written between two size records, and thus the most that has to
	// be rescanned at startup.
	sizeRecordIntervalBytes = 1 << 20
)

var sizeName = []byte("mvcc/size/")

// RowBytes returns the total size of the keys and values of all rows. It is not maintained for an unshared
// store in a memory engine, because that engine knows its own size.
func (s *Store) RowBytes() int64 { return s.rowBytes.Load() }

func (s *Store) tracksRowBytes() bool { return s.shared || !s.engine.InMemory() }

// sizeRecord is the size of the rows up to revision rev, taken when finishedCompactRev was the latest
// finished compaction.
type sizeRecord struct{ rev, finished, bytes int64 }

func (n sizeRecord) stage(b *engine.Batch, prefix engine.Prefix) {
	v := append(make([]byte, 0, 1+3*8), sizeVersion)
	for _, field := range []int64{n.rev, n.finished, n.bytes} {
		v = binary.BigEndian.AppendUint64(v, uint64(field))
	}
	b.Put(engine.Meta, engine.LocalRows.Key(sizeName, prefix.Key()), v)
}

// maybeStageSize stages a size record if there has been none since startup or since the last compaction, or
// if sizeRecordIntervalBytes were written since the last one. Shared stores and memory engines need no
// record.
func (s *Store) maybeStageSize(b *engine.Batch, n sizeRecord) {
	if s.shared || s.engine.InMemory() || s.lastSizeRecord.rev > 0 && n.finished == s.lastSizeRecord.finished && n.bytes-s.lastSizeRecord.bytes < sizeRecordIntervalBytes {
		return
	}
	s.lastSizeRecord = n
	n.stage(b, s.prefix)
}

// loadRowBytes computes rowBytes after opening from a checkpoint, by scanning the rows written since the last
// size record. It scans all rows if the record predates the last compaction, which happens because older
// versions write no records.
func (s *Store) loadRowBytes() error {
	if s.engine.InMemory() {
		return nil
	}
	v, _, err := s.engine.Get(engine.Meta, engine.LocalRows.Key(sizeName, s.prefix.Key()))
	if err != nil {
		return fmt.Errorf("read the size record: %w", err)
	}
	n := decodeSizeRecord(v)
	if n.finished != s.finished.Load() || n.rev > s.Rev() {
		n = sizeRecord{}
	}
	from, to := appendRevisionPrefix(nil, s.prefix, n.rev+1), engine.PrefixEnd(s.prefix.Key())
	err = s.engine.Scan(engine.Revisions, from, to, func(key, row []byte) (bool, error) {
		n.bytes += rowLen(key, row)
		return true, nil
	})
	s.rowBytes.Store(n.bytes)
	return err
}

// decodeSizeRecord decodes a size record. It returns the zero value if the record is missing or has an
// unknown version.
func decodeSizeRecord(v []byte) (n sizeRecord) {
	if len(v) != 1+3*8 || v[0] != sizeVersion {
		return n
	}
	for i, field := range []*int64{&n.rev, &n.finished, &n.bytes} {
		*field = int64(binary.BigEndian.Uint64(v[1+8*i:]))
	}
	return n
}

func rowLen(key, row []byte) int64 { return int64(len(key) + len(row)) }
