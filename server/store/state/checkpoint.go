package state

import (
	"fmt"
	"io"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// ErrKeyHistoryTooLarge means that a key has too many revisions for an index checkpoint. A compaction
// resolves this.
var ErrKeyHistoryTooLarge = mvcc.ErrKeyHistoryTooLarge

// WriteCheckpoint writes an index checkpoint, a serialized key index that Open can load instead of scanning
// all rows. It may run concurrently with Apply. The checkpoint is usable only once all entries applied before
// WriteCheckpoint returned are durable.
func (m *Machine) WriteCheckpoint(w io.WriterAt) error {
	return m.KV().WriteCheckpoint(w, m.lastApplied)
}

func (m *Machine) lastApplied() mvcc.AppliedEntryID {
	index, term := m.AppliedIndexAndTerm()
	return mvcc.AppliedEntryID{Index: index, Term: term}
}

// BackgroundWorkDone reports whether all compactions and large deletes of the default keyspace have finished.
func (m *Machine) BackgroundWorkDone() bool { return m.KV().BackgroundWorkDone() }

// CheckpointAppliedIndex returns the applied index of the index checkpoint that Open loaded, or 0 if it loaded none.
func (m *Machine) CheckpointAppliedIndex() uint64 { return m.checkpointAppliedIndex }

// VerifyCheckpoint compares an index checkpoint with the machine's key index, which must have been built by
// scanning the stored rows. The error wraps engine.ErrCorrupt if the checkpoint is wrong in a way that Open
// would not detect.
func (m *Machine) VerifyCheckpoint(r io.Reader) error {
	kv, _, err := mvcc.OpenCheckpoint(m.engine, m.keyPrefix, r, m.lastApplied())
	if err != nil {
		return err
	}
	if err := m.KV().CompareIndex(kv); err != nil {
		return fmt.Errorf("%w: the index checkpoint differs from the stored rows: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// openDefaultKeyStore opens the MVCC store of the default keyspace. If the index checkpoint matches the
// stored state, it loads the key index from there, and checkpointIndex is the checkpoint's applied index.
func openDefaultKeyStore(o Options, s *storedState) (kv *mvcc.Store, checkpointIndex uint64, err error) {
	if s.replication.Phase == PhaseLoading {
		return mvcc.NewRetiredStore(o.Engine, o.Group.Prefix()), 0, nil
	}
	if o.IndexCheckpoint != nil {
		var checkpointAt mvcc.AppliedEntryID
		kv, checkpointAt, err = mvcc.OpenCheckpoint(o.Engine, o.Group.Prefix(), o.IndexCheckpoint,
			mvcc.AppliedEntryID{Index: s.appliedIndex, Term: s.appliedTerm})
		if err == nil && kv.Rev() != s.rev {
			err = fmt.Errorf("%w: the checkpoint ends at revision %d, but the state is at revision %d",
				mvcc.ErrCheckpointMismatch, kv.Rev(), s.rev)
		}
		if o.OnCheckpointLoad != nil {
			o.OnCheckpointLoad(err)
		}
		if err == nil {
			return kv, checkpointAt.Index, nil
		}
	}
	if kv, err = mvcc.Open(o.Engine, o.Group.Prefix()); err != nil {
		return nil, 0, fmt.Errorf("open key store: %w", err)
	}
	return kv, 0, s.checkStoreRevision(kv)
}

// checkStoreRevision verifies that the MVCC store's latest revision is the one recorded with the applied
// index.
func (s *storedState) checkStoreRevision(kv *mvcc.Store) error {
	if s.rev != 0 && kv.Rev() != s.rev && !kv.IsRetired() {
		return fmt.Errorf("applied index %d records revision %d, but the stored rows end at revision %d: %w",
			s.appliedIndex, s.rev, kv.Rev(), engine.ErrCorrupt)
	}
	return nil
}
