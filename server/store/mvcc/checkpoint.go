package mvcc

import (
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

var (
	// ErrCheckpointMismatch means that an index checkpoint is intact but does not match the rows in the
	// engine.
	ErrCheckpointMismatch = keyindex.ErrCheckpointMismatch
	// ErrCheckpointCorrupt means that an index checkpoint is truncated, malformed or fails its checksums.
	ErrCheckpointCorrupt = keyindex.ErrCheckpointCorrupt
	// ErrKeyHistoryTooLarge means that a key with its revisions is too large for an index checkpoint.
	ErrKeyHistoryTooLarge = keyindex.ErrKeyHistoryTooLarge

	errBackgroundWorkPending = errors.New("mvcc: cannot write an index checkpoint during a compaction or a large delete")
	errBatchNotPublished     = errors.New("mvcc: timed out waiting for the writes included in the index checkpoint to be applied")
)

// AppliedEntryID identifies the last Raft entry whose effects are in the engine.
type AppliedEntryID struct{ Index, Term uint64 }

func newCheckpointHeader(prefix engine.KeyPrefix, applied AppliedEntryID, rev, compactRev int64) keyindex.CheckpointHeader {
	return keyindex.CheckpointHeader{
		KeyspacePrefix: uint32(prefix), AppliedIndex: applied.Index, AppliedTerm: applied.Term, Revision: rev, CompactRevision: compactRev,
	}
}

// BackgroundWorkDone reports whether all large deletes have written their tombstones and all compactions have
// removed their rows.
func (s *Store) BackgroundWorkDone() bool {
	return s.finishedCompactRev.Load() >= s.CompactRev() && !s.HasPendingDeletes()
}

// maxPublishWaitMillis is how long WriteCheckpoint waits for a write batch that the checkpoint depends on to
// be applied to the engine and become visible.
const maxPublishWaitMillis = 1000

// revisionsPerCheckpointStep is how many revisions WriteCheckpoint reads from the key index per lock
// acquisition. Writes are blocked while it holds the lock.
const revisionsPerCheckpointStep = 256

// WriteCheckpoint writes an index checkpoint, from which OpenCheckpoint can open the store without scanning
// all rows. The function applied must return the last applied Raft entry. Entries may be applied
// concurrently; OpenCheckpoint replays the rows of those revisions. WriteCheckpoint fails if a compaction or
// a large delete is in progress at any time during the call.
func (s *Store) WriteCheckpoint(w io.WriterAt, applied func() AppliedEntryID) error {
	compacted := s.CompactRev()
	if !s.BackgroundWorkDone() {
		return errBackgroundWorkPending
	}
	m := keyindex.NewCheckpointWriter(w,
		keyindex.CheckpointHeader{KeyspacePrefix: uint32(s.prefix), Revision: s.Rev(), CompactRevision: compacted})
	for more := true; more; {
		s.mu.RLock()
		// Give up if a compaction has started, because it could remove the key at which EncodeNextKeys
		// resumes. An unfinished large delete cannot be represented in a checkpoint either.
		interrupted := s.CompactRev() != compacted || s.HasPendingDeletes()
		if !interrupted {
			more = m.EncodeNextKeys(s.index, revisionsPerCheckpointStep)
		}
		s.mu.RUnlock()
		if interrupted {
			return errBackgroundWorkPending
		}
		if err := m.WriteEncodedKeys(); err != nil {
			return err
		}
	}
	// The checkpoint may depend on revisions of a write batch that is not in the engine yet. Wait until that
	// batch has been applied.
	for tries := 0; m.LastRequiredRev > s.Rev(); tries++ {
		if tries == maxPublishWaitMillis {
			return errBatchNotPublished
		}
		time.Sleep(time.Millisecond)
	}
	at := applied()
	if s.IsRetired() {
		return ErrRetired
	}
	m.Header.AppliedIndex = at.Index
	m.Header.AppliedTerm = at.Term
	return m.Finish()
}

// An index checkpoint is used only if few rows were written after it, because otherwise scanning all rows is
// faster. The limit is one row per checkpointKeysPerReplayedRow keys in the checkpoint, but at least
// minReplayRowLimit rows.
const (
	checkpointKeysPerReplayedRow = 3
	minReplayRowLimit            = 1 << 10
)

// OpenCheckpoint is like Open, but loads the index from a checkpoint instead of scanning all rows. applied is
// the engine's last applied entry, and checkpointAt the entry at which the checkpoint was written. If the
// error wraps ErrCheckpointMismatch or ErrCheckpointCorrupt, the checkpoint is unusable but Open may still
// succeed.
func OpenCheckpoint(
	e engine.Engine, prefix engine.KeyPrefix, checkpoint io.Reader, applied AppliedEntryID,
) (s *Store, checkpointAt AppliedEntryID, err error) {
	h, err := keyindex.ReadCheckpointHeader(checkpoint)
	if err != nil {
		return nil, checkpointAt, err
	}
	c, err := ReadCompactionState(e, prefix)
	if err != nil {
		return nil, checkpointAt, err
	}
	loadedAt, err := readCompactionRev(e, prefix, loadedAtIndexKey)
	if err != nil {
		return nil, checkpointAt, err
	}
	checkpointAt = AppliedEntryID{h.AppliedIndex, h.AppliedTerm}
	termConflicts := checkpointAt.Index == applied.Index && checkpointAt.Term != applied.Term
	isLater := checkpointAt.Index > applied.Index || termConflicts
	// A compaction beyond the checkpoint may have removed the tombstone of a key that is live in it.
	if h.KeyspacePrefix != uint32(prefix) || isLater || int64(h.AppliedIndex) < loadedAt ||
		c.FinishedRev < h.CompactRevision || c.ScheduledRev > h.Revision {
		return nil, checkpointAt,
			fmt.Errorf("%w: the checkpoint was written for key prefix %d at Raft index %d, term %d, revision %d, compact revision %d",
				ErrCheckpointMismatch, h.KeyspacePrefix, checkpointAt.Index, checkpointAt.Term, h.Revision, h.CompactRevision)
	}
	if err := CheckNoPendingLargeDeletes(e, prefix); errors.Is(err, ErrDeletePending) {
		return nil, checkpointAt, fmt.Errorf("%w: %w", ErrCheckpointMismatch, err)
	} else if err != nil {
		return nil, checkpointAt, err
	}
	newer, rev, err := sortRowsAfterCheckpoint(e, prefix, h.Revision, c, max(h.KeyCount()/checkpointKeysPerReplayedRow, minReplayRowLimit))
	if err != nil {
		return nil, checkpointAt, err
	}
	x, err := keyindex.ReadCheckpoint(checkpoint, h)
	if err == nil {
		err = newer.AddToIndex(x)
	}
	if err != nil {
		return nil, checkpointAt, err
	}
	s = newStore(e, prefix, c, x, new(WriterMemory))
	if c.FinishedRev > h.CompactRevision {
		s.forgetCompactedRevisions(c.FinishedRev)
	}
	s.countRowBytes()
	s.publishLoadedIndex(rev)
	return s, checkpointAt, nil
}

// forgetCompactedRevisions removes the revisions from the index whose rows a finished compaction to rev has
// removed. Those of an unfinished compaction stay until CompactStep reaches them, whether or not their rows
// still exist; no read can request them.
func (s *Store) forgetCompactedRevisions(rev int64) {
	var removals []revisionRemoval
	s.index.Ascend(nil, nil, func(id keyindex.KeyID, _ bool) bool {
		if n := s.index.CountCompactableRevisions(id, rev); n > 0 {
			removals = append(removals, revisionRemoval{id, n})
		}
		return true
	})
	s.removeFromIndex(removals)
}

// countRowBytes computes RowBytes from the index.
func (s *Store) countRowBytes() {
	var n int64
	s.index.Ascend(nil, nil, func(id keyindex.KeyID, _ bool) bool {
		_, end := s.index.RevisionPositionsSince(id, 0)
		n += s.indexedRowBytes(id, 0, end)
		return true
	})
	s.rowBytes.Store(n)
}

// sortRowsAfterCheckpoint sorts the rows after the checkpoint revision rev, and returns the latest revision.
// It fails if there are more than maxRows of them, or if the engine lacks the rows of rev itself.
func sortRowsAfterCheckpoint(
	e engine.Engine, prefix engine.KeyPrefix, rev int64, c CompactionState, maxRows int,
) (newer *keyindex.RevisionSorter, newest int64, err error) {
	var kv mvccpb.KeyValue
	newer = keyindex.NewRevisionSorter()
	newest = rev
	// The checkpoint's revision may have no rows if it was compacted or is the initial revision of an empty
	// store.
	found := rev <= max(c.ScheduledRev, firstRevision)
	err = e.Scan(engine.RevisionsSpace, appendRevisionPrefix(nil, prefix, rev), engine.PrefixEnd(prefix.NewKey()),
		func(key, row []byte) (bool, error) {
			at, err := decodeKeyAndRow(key, row, &kv)
			if err != nil {
				return false, err
			}
			if at.Main == rev {
				found = true
				return true, nil
			}
			if maxRows--; maxRows < 0 || newer.SizeBytes() >= maxStartupSortBytes {
				return false, fmt.Errorf("%w: the checkpoint is too old: it ends at revision %d, and too many rows were written since",
					ErrCheckpointMismatch, rev)
			}
			newest = at.Main
			newer.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
			return true, nil
		})
	if err == nil && !found {
		err = fmt.Errorf("%w: the checkpoint is unusable because its revision %d is missing from the stored rows",
			ErrCheckpointMismatch, rev)
	}
	newer.Finish()
	return newer, newest, err
}

// CompareIndex returns an error that describes the first difference between the indexes of two stores opened
// on the same rows, or nil. Neither store may be written during the call. During a compaction, the
// indexes may differ in the revisions that it removes.
func (s *Store) CompareIndex(o *Store) error {
	if a, b := s.Rev(), o.Rev(); a != b {
		return fmt.Errorf("revisions differ: %d and %d", a, b)
	}
	if s.BackgroundWorkDone() && o.BackgroundWorkDone() {
		return s.index.Compare(o.index)
	}
	return s.index.CompareAfterCompaction(o.index, s.CompactRev())
}
