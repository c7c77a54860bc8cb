package keyindex

import (
	"errors"
	"io"
)

// RevisionSorter receives revisions in revision order and sorts them by key, to build a checkpoint or an
// index. That is several times faster than inserting each into a growing index. It produces sorted runs,
// which together take about as much memory as the checkpoint, and WriteSorted or BuildIndex merges them. A
// RevisionSorter is not safe for concurrent use.
type Sorter struct {
	current run
	// runs holds the sorted, encoded runs, oldest first.
	runs [][]byte
	// sizeBytes is the total size of encodedRuns.
	sizeBytes int
	scratch   []byte
}

// NewSorter returns an empty RevisionSorter.
func NewSorter() *Sorter { return &Sorter{current: run{rows: make([]runRow, 0, runRows)}} }

// Add adds the next revision, with the create revision, version and lease of its row. It does not retain key.
func (s *Sorter) Add(key []byte, at Revision, created, version, lease int64) {
	r := &s.current
	r.keys = append(r.keys, key...)
	r.rows = append(r.rows, runRow{at, created, version, lease, len(r.keys)})
	if r.full() {
		s.endRun()
	}
}

func (s *Sorter) endRun() {
	s.scratch = s.current.encode(s.scratch[:0])
	s.runs = append(s.runs, append([]byte(nil), s.scratch...))
	s.sizeBytes += len(s.scratch)
	s.current.reset()
}

// End must be called after the last Add.
func (s *Sorter) End() {
	if len(s.current.rows) > 0 {
		s.endRun()
	}
	s.current, s.scratch = run{}, nil
}

// WriteSorted merges ended sorters into a checkpoint, and writes the header last. Each sorter's revisions
// must be newer than those of the sorters before it. onLeasedKey is called for each live key with a lease,
// even if the error is ErrKeyHistoryTooLarge, and must not retain key.
func WriteSorted(w io.WriterAt, h CheckpointHeader, sorters []*Sorter, onLeasedKey func(lease int64, key []byte)) error {
	var runs [][]byte
	for _, s := range sorters {
		runs = append(runs, s.runs...)
	}
	m, err := newMerger(runs)
	if err != nil {
		return err
	}
	iw := newBlockWriter(io.NewOffsetWriter(w, checkpointHeaderBytes))
	var errTooLarge error
	for {
		k, err := m.next()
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
		h.keys++
	}
	if errTooLarge != nil {
		return errTooLarge
	}
	if err := iw.end(); err != nil {
		return err
	}
	_, err = w.WriteAt(h.encode(), 0)
	return err
}
