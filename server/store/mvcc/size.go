package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// An engine on disk keeps deleted rows until it rewrites its files, and cannot tell how
// many of its bytes are in use. So the store counts the bytes of its rows' keys and
// values. A start that reads all rows counts them again. For a start with an image, a
// note lies in Meta:
//
//	key    LocalRows 4 | "mvcc/size/" | prefix 4
//	value  version 1 | revision 8 | finished compaction 8 | bytes 8    big endian
//
// Members write it at different times, so it belongs to engine.LocalRows: it is in no hash
// and in no snapshot.
const (
	sizeVersion = 1
	// noteBytes is how much is written between two notes. A start has to read as much,
	// at most.
	noteBytes = 1 << 20
)

var sizeName = []byte("mvcc/size/")

// RowBytes is the length of the keys and values of all rows. It is not kept up to date
// where an engine in memory has only this store, since the engine knows its size.
func (s *Store) RowBytes() int64 { return s.rowBytes.Load() }

func (s *Store) countsRows() bool { return s.shared || !s.engine.InMemory() }

// rowSize is the length of the rows up to the revision rev, when finished was the last
// finished compaction.
type rowSize struct{ rev, finished, bytes int64 }

func (n rowSize) stage(b *engine.Batch, prefix engine.Prefix) {
	v := append(make([]byte, 0, 1+3*8), sizeVersion)
	for _, field := range []int64{n.rev, n.finished, n.bytes} {
		v = binary.BigEndian.AppendUint64(v, uint64(field))
	}
	b.Put(engine.Meta, engine.LocalRows.Key(sizeName, prefix.Key()), v)
}

// noteSize stages a note of the size in three cases: there is none since the start, or none since
// the last compaction, or noteBytes were written since the last note. A shared store needs none.
func (s *Store) noteSize(b *engine.Batch, n rowSize) {
	if s.shared || s.engine.InMemory() || s.noted.rev > 0 && n.finished == s.noted.finished && n.bytes-s.noted.bytes < noteBytes {
		return
	}
	s.noted = n
	n.stage(b, s.prefix)
}

// countRows sets rowBytes after a start with an image. It reads the rows since the last note. If
// that is from before the last compaction, it reads all rows: older versions write no notes.
func (s *Store) countRows() error {
	if s.engine.InMemory() {
		return nil
	}
	v, _, err := s.engine.Get(engine.Meta, engine.LocalRows.Key(sizeName, s.prefix.Key()))
	if err != nil {
		return fmt.Errorf("read the size of the rows: %w", err)
	}
	n := decodeRowSize(v)
	if n.finished != s.finished.Load() || n.rev > s.Rev() {
		n = rowSize{}
	}
	from, to := appendMain(nil, s.prefix, n.rev+1), engine.PrefixEnd(s.prefix.Key())
	err = s.engine.Scan(engine.Revisions, from, to, func(key, row []byte) (bool, error) {
		n.bytes += rowLen(key, row)
		return true, nil
	})
	s.rowBytes.Store(n.bytes)
	return err
}

// decodeRowSize decodes a note. It returns the size of no rows if there is no note, or
// one of an unknown version.
func decodeRowSize(v []byte) (n rowSize) {
	if len(v) != 1+3*8 || v[0] != sizeVersion {
		return n
	}
	for i, field := range []*int64{&n.rev, &n.finished, &n.bytes} {
		*field = int64(binary.BigEndian.Uint64(v[1+8*i:]))
	}
	return n
}

func rowLen(key, row []byte) int64 { return int64(len(key) + len(row)) }
