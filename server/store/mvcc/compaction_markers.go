package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// These are the keys in engine.Meta that store the scheduled and the finished compact revision, like etcd's
// scheduledCompactRev and finishedCompactRev. Each value is a format version (1 byte) and a revision (8
// bytes, big endian).
var (
	scheduledName = []byte("mvcc/compact-scheduled")
	finishedName  = []byte("mvcc/compact-finished")
)

const markerVersion = 1

// Compaction is the compaction progress of a keyspace. A negative revision means that it was never compacted.
type Compaction struct {
	// ScheduledRev is the revision of the latest compaction; older revisions cannot be read. FinishedRev is
	// the revision of the latest compaction that has removed all its rows. Invariant: FinishedRev <=
	// ScheduledRev.
	Scheduled, Finished int64
}

// currentRev returns the revision of a store whose last row has revision last. The result can be higher,
// because the rows of later revisions may have been compacted away.
func (c Compaction) currentRev(last int64) int64 { return max(last, c.Scheduled, firstRevision) }

// ReadCompaction reads the scheduled and finished compact revisions of a keyspace without opening a Store.
func ReadCompaction(r engine.Reader, prefix engine.Prefix) (c Compaction, err error) {
	if c.Scheduled, err = readMarker(r, prefix, scheduledName); err != nil {
		return Compaction{}, err
	}
	c.Finished, err = readMarker(r, prefix, finishedName)
	return c, err
}

// Stage adds the scheduled and finished compact revisions to b, for an engine without an open Store.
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

// readMarker returns the revision stored under the key name, or notCompacted if the key does not exist.
func readMarker(r engine.Reader, prefix engine.Prefix, name []byte) (int64, error) {
	v, ok, err := r.Get(engine.Meta, prefix.Key(name))
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", name, err)
	}
	if !ok {
		return notCompacted, nil
	}
	if len(v) != 9 || v[0] != markerVersion {
		return 0, fmt.Errorf("read %s: invalid value %x: %w", name, v, engine.ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(v[1:])), nil
}

func putMarker(b *engine.Batch, prefix engine.Prefix, name []byte, rev int64) {
	v := binary.BigEndian.AppendUint64([]byte{markerVersion}, uint64(rev))
	b.Put(engine.Meta, prefix.Key(name), v)
}

func (s *Store) putMarker(b *engine.Batch, name []byte, rev int64) { putMarker(b, s.prefix, name, rev) }

// IsCompactionMarker reports whether an engine.Meta key, without its keyspace prefix, stores the scheduled or
// finished compact revision.
func IsCompactionMarker(key []byte) bool {
	return bytes.Equal(key, scheduledName) || bytes.Equal(key, finishedName)
}
