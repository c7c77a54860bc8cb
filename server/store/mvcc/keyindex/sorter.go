package keyindex

import (
	"errors"
	"io"
)

// RevisionSorter receives revisions in revision order and sorts them by key, to build a checkpoint or an
// index. That is several times faster than inserting each into a growing index. It works like an in-memory
// external sort: it sorts and encodes batches of revisions, called runs, which WriteCheckpointFromSorters or
// BuildIndex then merges. The runs take about as much memory as the checkpoint. A RevisionSorter is not safe
// for concurrent use.
type RevisionSorter struct {
	currentRun sortRun
	// encodedRuns holds the sorted, encoded runs, oldest first.
	encodedRuns [][]byte
	// sizeBytes is the total size of encodedRuns.
	sizeBytes int
	scratch   []byte
}

// NewRevisionSorter returns an empty RevisionSorter.
func NewRevisionSorter() *RevisionSorter {
	return &RevisionSorter{currentRun: sortRun{rows: make([]sortRunRow, 0, maxRowsPerRun)}}
}

// Add adds the next revision, with the create revision, version and lease of its row. It does not retain key.
func (s *RevisionSorter) Add(key []byte, at Revision, created, version, lease int64) {
	r := &s.currentRun
	r.concatenatedKeys = append(r.concatenatedKeys, key...)
	r.rows = append(r.rows, sortRunRow{at, created, version, lease, len(r.concatenatedKeys)})
	if r.isFull() {
		s.finishCurrentRun()
	}
}

func (s *RevisionSorter) finishCurrentRun() {
	s.scratch = s.currentRun.sortAndEncode(s.scratch[:0])
	s.encodedRuns = append(s.encodedRuns, append([]byte(nil), s.scratch...))
	s.sizeBytes += len(s.scratch)
	s.currentRun.reset()
}

// Finish must be called after the last Add.
func (s *RevisionSorter) Finish() {
	if len(s.currentRun.rows) > 0 {
		s.finishCurrentRun()
	}
	s.currentRun = sortRun{}
	s.scratch = nil
}

// WriteCheckpointFromSorters merges the revisions of several sorters into an index checkpoint, and writes the
// header last. Finish must have been called on each sorter, and each sorter's revisions must be newer than
// those of the sorters before it. onLeasedKey is called for each live key with a lease, even if the error is
// ErrKeyHistoryTooLarge, and must not retain key.
func WriteCheckpointFromSorters(
	w io.WriterAt, h CheckpointHeader, sorters []*RevisionSorter, onLeasedKey func(lease int64, key []byte),
) error {
	var runs [][]byte
	for _, s := range sorters {
		runs = append(runs, s.encodedRuns...)
	}
	m, err := newSortedRunMerger(runs)
	if err != nil {
		return err
	}
	iw := newCheckpointBlockWriter(io.NewOffsetWriter(w, checkpointHeaderBytes))
	var errTooLarge error
	for {
		k, err := m.nextEntry()
		if err != nil {
			return err
		}
		if k == nil {
			break
		}
		if k.lease != 0 {
			onLeasedKey(k.lease, k.key)
		}
		if errTooLarge != nil {
			continue
		}
		if err := iw.writeKey(k); errors.Is(err, ErrKeyHistoryTooLarge) {
			errTooLarge = err
		} else if err != nil {
			return err
		}
		h.keyCount++
	}
	if errTooLarge != nil {
		return errTooLarge
	}
	if err := iw.writeTrailer(); err != nil {
		return err
	}
	_, err = w.WriteAt(h.encode(), 0)
	return err
}
