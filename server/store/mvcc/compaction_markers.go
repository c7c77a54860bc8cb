package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// These are the keys in engine.MetaSpace that store the scheduled and the finished compact revision, like etcd's
// scheduledCompactRev and finishedCompactRev. Each value is a format version (1 byte) and a revision (8
// bytes, big endian).
var (
	scheduledCompactionKey = []byte("mvcc/compact-scheduled")
	finishedCompactionKey  = []byte("mvcc/compact-finished")
)

const compactionRevFormatVersion = 1

// CompactionState is the compaction progress of a keyspace. A negative revision means that it was never compacted.
type CompactionState struct {
	// ScheduledRev is the revision of the latest compaction; older revisions cannot be read. FinishedRev is
	// the revision of the latest compaction that has removed all its rows. Invariant: FinishedRev <=
	// ScheduledRev.
	ScheduledRev, FinishedRev int64
}

// currentRev returns the current revision of a store whose last stored row has the revision last. The result
// can be higher than last, because compaction may have removed the rows of later revisions.
func (c CompactionState) currentRev(last int64) int64 {
	return max(last, c.ScheduledRev, firstRevision)
}

// ReadCompactionState reads the scheduled and finished compact revisions of a keyspace without opening a Store.
func ReadCompactionState(r engine.Reader, prefix engine.KeyPrefix) (c CompactionState, err error) {
	if c.ScheduledRev, err = readCompactionRev(r, prefix, scheduledCompactionKey); err != nil {
		return CompactionState{}, err
	}
	c.FinishedRev, err = readCompactionRev(r, prefix, finishedCompactionKey)
	return c, err
}

// WriteToBatch adds the scheduled and finished compact revisions to b, for an engine without an open Store.
func (c CompactionState) WriteToBatch(b *engine.Batch, prefix engine.KeyPrefix) {
	for _, m := range []struct {
		name []byte
		rev  int64
	}{{scheduledCompactionKey, c.ScheduledRev}, {finishedCompactionKey, c.FinishedRev}} {
		if m.rev >= 0 {
			putCompactionRev(b, prefix, m.name, m.rev)
		}
	}
}

// readCompactionRev returns the revision stored under the key name, or neverCompactedRev if the key does not exist.
func readCompactionRev(r engine.Reader, prefix engine.KeyPrefix, name []byte) (int64, error) {
	v, ok, err := r.Get(engine.MetaSpace, prefix.NewKey(name))
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", name, err)
	}
	if !ok {
		return neverCompactedRev, nil
	}
	if len(v) != 9 || v[0] != compactionRevFormatVersion {
		return 0, fmt.Errorf("read %s: invalid value %x: %w", name, v, engine.ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(v[1:])), nil
}

func putCompactionRev(b *engine.Batch, prefix engine.KeyPrefix, name []byte, rev int64) {
	v := binary.BigEndian.AppendUint64([]byte{compactionRevFormatVersion}, uint64(rev))
	b.Put(engine.MetaSpace, prefix.NewKey(name), v)
}

func (s *Store) putCompactionRev(b *engine.Batch, name []byte, rev int64) {
	putCompactionRev(b, s.prefix, name, rev)
}

// IsCompactionStateKey reports whether an engine.MetaSpace key, without its keyspace prefix, stores the scheduled or
// finished compact revision.
func IsCompactionStateKey(key []byte) bool {
	return bytes.Equal(key, scheduledCompactionKey) || bytes.Equal(key, finishedCompactionKey)
}
