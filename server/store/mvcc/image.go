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
	// ErrNoImage says that an image is intact but does not belong to the rows in the engine.
	ErrNoImage = keyindex.ErrNoImage
	// ErrImageDamaged says that the checksums of an image are wrong.
	ErrImageDamaged = keyindex.ErrImageDamaged
	// ErrLongKey says that there can be no image, since a key with its revisions is too long for it.
	ErrLongKey = keyindex.ErrLongKey

	errUnsettled = errors.New("mvcc: an image amid a compaction or a large delete")
	errUnapplied = errors.New("mvcc: an image of a batch that is not applied")
)

// Applied is the last entry of the log whose effects the engine holds.
type Applied struct{ Index, Term uint64 }

func imageHeader(prefix engine.Prefix, applied Applied, rev, compactRev int64) keyindex.ImageHeader {
	return keyindex.ImageHeader{
		Prefix: uint32(prefix), AppliedIndex: applied.Index, AppliedTerm: applied.Term, Revision: rev, CompactRevision: compactRev,
	}
}

// Settled tells whether all large deletes have written their rows, and all compactions have removed
// theirs.
func (s *Store) Settled() bool { return s.finished.Load() >= s.CompactRev() && !s.Deleting() }

// applyMillis is how long the batch may take that is being applied when an image is complete.
const applyMillis = 1000

// imageRevisions is how many revisions are read for an image in one go. The store's writer may
// have to wait for them.
const imageRevisions = 256

// WriteImage writes the image of the index, with which OpenImage opens the store without
// reading all rows. applied returns the last entry that was applied. Others may be applied
// meanwhile; OpenImage then also reads the rows of the latest revisions. There can be an image
// only while the store is Settled.
func (s *Store) WriteImage(w io.WriterAt, applied func() Applied) error {
	compacted := s.CompactRev()
	if !s.Settled() {
		return errUnsettled
	}
	m := keyindex.NewImager(w, keyindex.ImageHeader{Prefix: uint32(s.prefix), Revision: s.Rev(), CompactRevision: compacted})
	for more := true; more; {
		s.mu.RLock()
		// A sweep may remove the key where Read goes on.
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
	// The index has revisions before their batch is applied.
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

// An image is used only if few rows are newer: at most a maxNewerShare-th of its number of keys,
// or minNewer. With more, it is quicker to read all rows.
const (
	maxNewerShare = 3
	minNewer      = 1 << 10
)

// OpenImage is Open with the image of the index instead of all rows. applied is the last entry
// that the engine has applied. imageAt is the entry at which the image was written. If the
// error wraps ErrNoImage or ErrImageDamaged, the image is of no use, but Open may work.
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
		return nil, imageAt, fmt.Errorf("%w: it has the prefix %d, entry %d of term %d, compact revision %d", ErrNoImage, h.Prefix, imageAt.Index, imageAt.Term, h.CompactRevision)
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

// newerRows sorts the rows after rev, the revision of an image, and returns the newest revision.
// It fails if there are more than maxRows, or if the engine does not have the rows of rev itself.
func newerRows(e engine.Engine, prefix engine.Prefix, rev int64, c Compaction, maxRows int) (newer *keyindex.Sorter, newest int64, err error) {
	var kv mvccpb.KeyValue
	newer, newest = keyindex.NewSorter(), rev
	found := rev <= max(c.Scheduled, firstRevision) // the rows of rev may be compacted, or never have existed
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
			return false, fmt.Errorf("%w: it ends at revision %d, and many rows came later", ErrNoImage, rev)
		}
		newest = at.Main
		newer.Add(kv.Key, at, kv.CreateRevision, kv.Version, kv.Lease)
		return true, nil
	})
	if err == nil && !found {
		err = fmt.Errorf("%w: it has revision %d, the rows do not", ErrNoImage, rev)
	}
	newer.End()
	return newer, newest, err
}

// CompareIndex returns an error that names the first difference between the indexes of
// two stores of the same rows, nil when there is none. Nothing may be applied to either
// meanwhile.
func (s *Store) CompareIndex(o *Store) error {
	if a, b := s.Rev(), o.Rev(); a != b {
		return fmt.Errorf("revision %d and revision %d", a, b)
	}
	return s.index.Compare(o.index)
}
