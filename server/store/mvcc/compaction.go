package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// The names of the markers in Meta. Their value is a format version, 1 byte, and a
// revision, 8 bytes big endian.
var (
	scheduledName = []byte("mvcc/compact-scheduled")
	finishedName  = []byte("mvcc/compact-finished")
)

const markerVersion = 1

// Compaction says how far a keyspace is compacted. A revision below 0 means that it was never
// compacted.
type Compaction struct {
	// Scheduled is the revision of the last compaction; older ones cannot be read.
	// Finished is the revision of the last compaction that has removed all of its rows.
	// Invariant: Finished <= Scheduled.
	Scheduled, Finished int64
}

// newest is the newest revision of a store whose last row has the revision last. The
// rows of newer revisions may have been compacted.
func (c Compaction) newest(last int64) int64 { return max(last, c.Scheduled, firstRevision) }

// ReadCompaction reads the markers of a keyspace. It needs no open Store.
func ReadCompaction(r engine.Reader, prefix engine.Prefix) (c Compaction, err error) {
	if c.Scheduled, err = readMarker(r, prefix, scheduledName); err != nil {
		return Compaction{}, err
	}
	c.Finished, err = readMarker(r, prefix, finishedName)
	return c, err
}

// Stage stages the markers, for an engine without an open Store.
func (c Compaction) Stage(b *engine.Batch, prefix engine.Prefix) {
	for _, m := range []struct {
		name []byte
		rev  int64
	}{{scheduledName, c.Scheduled}, {finishedName, c.Finished}} {
		if m.rev >= 0 {
			putMarker(b, prefix, m.name, m.rev)
		}
	}
}

// readMarker reads the revision of a marker, notCompacted if there is none.
func readMarker(r engine.Reader, prefix engine.Prefix, name []byte) (int64, error) {
	v, ok, err := r.Get(engine.Meta, prefix.Key(name))
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", name, err)
	}
	if !ok {
		return notCompacted, nil
	}
	if len(v) != 9 || v[0] != markerVersion {
		return 0, fmt.Errorf("read %s: value %x: %w", name, v, engine.ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(v[1:])), nil
}

func putMarker(b *engine.Batch, prefix engine.Prefix, name []byte, rev int64) {
	v := binary.BigEndian.AppendUint64([]byte{markerVersion}, uint64(rev))
	b.Put(engine.Meta, prefix.Key(name), v)
}

func (s *Store) putMarker(b *engine.Batch, name []byte, rev int64) { putMarker(b, s.prefix, name, rev) }

// IsMarker tells whether a row of Meta is a compaction marker. The key is without its prefix.
func IsMarker(key []byte) bool {
	return bytes.Equal(key, scheduledName) || bytes.Equal(key, finishedName)
}
