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
	ErrNoImage = keyindex.ErrNoImage
	// ErrCheckpointCorrupt means that an index checkpoint is truncated, malformed or fails its checksums.
	ErrImageDamaged = keyindex.ErrImageDamaged
	// ErrKeyHistoryTooLarge means that a key with its revisions is too large for an index checkpoint.
	ErrLongKey = keyindex.ErrLongKey

	errUnsettled = errors.New("mvcc: cannot write an index checkpoint during a compaction or a large delete")
	errUnapplied = errors.New("mvcc: the index checkpoint includes a write batch that was not applied in time")
)

// Applied identifies the last Raft entry whose effects are in the engine.
type Applied struct{ Index, Term uint64 }

func imageHeader(prefix engine.Prefix, applied Applied, rev, compactRev int64) keyindex.ImageHeader {
	return keyindex.ImageHeader{
		Prefix: uint32(prefix), AppliedIndex: applied.Index, AppliedTerm: applied.Term, Revision: rev, CompactRevision: compactRev,
	}
}

// BackgroundWorkDone reports whether all large deletes have written their tombstones and all compactions have
// removed their rows.
func (s *Store) Settled() bool { return s.finished.Load() >= s.CompactRev() && !s.Deleting() }

// maxPublishWaitMillis is how long a completed checkpoint waits for the batch in progress to be published.
const applyMillis = 1000

// checkpointStepRevisions is how many revisions a checkpoint reads per lock acquisition. The writer may be
// blocked for that long.
const imageRevisions = 256

// WriteCheckpoint writes an index checkpoint, from which OpenCheckpoint can open the store without scanning
// all rows. applied must return the last applied entry. Entries may be applied concurrently; OpenCheckpoint
// replays the rows of those revisions. WriteCheckpoint fails unless BackgroundWorkDone holds throughout.
func (s *Store) WriteImage(w io.WriterAt, applied func() Applied) error {
	compacted := s.CompactRev()
	if !s.Settled() {
		return errUnsettled
	}
	m := keyindex.NewImager(w, keyindex.ImageHeader{Prefix: uint32(s.prefix), Revision: s.Rev(), CompactRevision: compacted})
	for more := true; more; {
		s.mu.RLock()
		// A sweep could remove the key at which Read resumes.
		unsettled := s.CompactRev() != compacted || s.Deleting()
		if !unsettled {
			more = m.Read(s.index, imageRevisions)
		}
		s.mu.RUnlock()
		if unsettled {
			return errUnsettled
		}
		if err := m.Write(); err != nil {
			return err
		}
	}
	// The checkpoint may have seen staged revisions. Wait until their batch is published.
	for tries := 0; m.Needs > s.Rev(); tries++ {
		if tries == applyMillis {
			return errUnapplied
		}
		time.Sleep(time.Millisecond)
	}
	at := applied()
	m.Header.AppliedIndex, m.Header.AppliedTerm = at.Index, at.Term
	return m.End()
}

// A checkpoint is used only if the rows written after it number at most 1/replayRowsDivisor of its keys, or
// minReplayRows. Beyond that, scanning all rows is faster.
const (
	maxNewerShare = 3
	minNewer      = 1 << 10
)

// OpenCheckpoint is like Open, but loads the index from a checkpoint instead of scanning all rows. applied is
// the engine's last applied entry, and checkpointAt the entry at which the checkpoint was written. If the
// error wraps ErrCheckpointMismatch or ErrCheckpointCorrupt, the checkpoint is unusable but Open may still
// succeed.
func OpenImage(e engine.Engine, prefix engine.Prefix, image io.Reader, applied Applied) (s *Store, imageAt Applied, err error) {
	h, err := keyindex.ReadImageHeader(image)
	if err != nil {
		return nil, imageAt, err
	}
	c, err := ReadCompaction(e, prefix)
	if err != nil {
		return nil, imageAt, err
	}
	imageAt = Applied{h.AppliedIndex, h.AppliedTerm}
	isLater := imageAt.Index > applied.Index || imageAt.Index == applied.Index && imageAt.Term != applied.Term
	if h.Prefix != uint32(prefix) || isLater || c.Scheduled != h.CompactRevision || c.Finished != h.CompactRevision {
		return nil, imageAt, fmt.Errorf("%w: it was written for prefix %d at entry %d of term %d, compact revision %d", ErrNoImage, h.Prefix, imageAt.Index, imageAt.Term, h.CompactRevision)
	}
	if err := CheckDeletesWritten(e, prefix); errors.Is(err, ErrDeleting) {
		return nil, imageAt, fmt.Errorf("%w: %w", ErrNoImage, err)
	} else if err != nil {
		return nil, imageAt, err
	}
	newer, rev, err := newerRows(e, prefix, h.Revision, c, max(h.Keys()/maxNewerShare, minNewer))
	if err != nil {
		return nil, imageAt, err
	}
	x, err := keyindex.ReadImage(image, h)
	if err == nil {
		err = newer.AddTo(x)
	}
	if err != nil {
		return nil, imageAt, err
	}
	s = newStore(e, prefix, c, x, new(Memory))
	s.begin(rev)
	return s, imageAt, s.countRows()
}

// newerRows sorts the rows after the checkpoint revision rev, and returns the latest revision. It fails if
// there are more than maxRows of them, or if the engine lacks the rows of rev itself.
func newerRows(e engine.Engine, prefix engine.Prefix, rev int64, c Compaction, maxRows int) (newer *keyindex.Sorter, newest int64, err error) {
	var kv mvccpb.KeyValue
	newer, newest = keyindex.NewSorter(), rev
	found := rev <= max(c.Scheduled, firstRevision) // rev may have been compacted away, or never have had rows
	err = e.Scan(engine.Revisions, appendMain(nil, prefix, rev), engine.PrefixEnd(prefix.Key()), func(key, row []byte) (bool, error) {
		at, err := readRow(key, row, &kv)
		if err != nil {
			return false, err
		}
		if at.Main == rev {
			found = true
			return true, nil
		}
		if maxRows--; maxRows < 0 || newer.SizeBytes() >= maxSortedBytes {
			return false, fmt.Errorf("%w: it ends at revision %d, and too many rows were written since", ErrNoImage, rev)
		}
		newest = at.Main
		newer.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
		return true, nil
	})
	if err == nil && !found {
		err = fmt.Errorf("%w: its revision %d is missing from the stored rows", ErrNoImage, rev)
	}
	newer.End()
	return newer, newest, err
}

// CompareIndex returns an error that describes the first difference between the indexes of two stores opened
// on the same rows, or nil. Neither store may be written during the call.
func (s *Store) CompareIndex(o *Store) error {
	if a, b := s.Rev(), o.Rev(); a != b {
		return fmt.Errorf("revisions differ: %d and %d", a, b)
	}
	return s.index.Compare(o.index)
}
