package keyindex

import (
	"errors"
	"io"
)

// Sorter takes revisions in their order and sorts them by key, for an image or an index.
// Looking up each key in a growing index would take several times as long. The Sorter
// works in runs, which take about as much memory as the image, and WriteSorted or Index
// merges the runs. One goroutine at a time uses it.
type Sorter struct {
	open run
	// runs are sorted and encoded, the oldest first.
	runs [][]byte
	// sizeBytes is the length of all runs.
	sizeBytes int
	scratch   []byte
}

// NewSorter returns an empty Sorter.
func NewSorter() *Sorter { return &Sorter{open: run{rows: make([]runRow, 0, runRows)}} }

// Add takes the next revision, with created, version and lease as a put has them. It
// does not keep key.
func (s *Sorter) Add(key []byte, at Revision, created, version, lease int64) {
	r := &s.open
	r.keys = append(r.keys, key...)
	r.rows = append(r.rows, runRow{at, created, version, lease, len(r.keys)})
	if r.full() {
		s.endRun()
	}
}

func (s *Sorter) endRun() {
	s.scratch = s.open.encode(s.scratch[:0])
	s.runs = append(s.runs, append([]byte(nil), s.scratch...))
	s.sizeBytes += len(s.scratch)
	s.open.reset()
}

// End is called after the last revision.
func (s *Sorter) End() {
	if len(s.open.rows) > 0 {
		s.endRun()
	}
	s.open, s.scratch = run{}, nil
}

// WriteSorted writes the image of the revisions of several sorters, after their End. Each
// sorter has newer revisions than the sorters before it. The header is written last. leased is
// called for each live key that has a lease, even if the error is ErrLongKey. It must not keep
// key.
func WriteSorted(w io.WriterAt, h ImageHeader, sorters []*Sorter, leased func(lease int64, key []byte)) error {
	var runs [][]byte
	for _, s := range sorters {
		runs = append(runs, s.runs...)
	}
	m, err := newMerger(runs)
	if err != nil {
		return err
	}
	iw := newImageWriter(io.NewOffsetWriter(w, imageHeaderBytes))
	var long error
	for {
		k, err := m.next()
		if err != nil {
			return err
		}
		if k == nil {
			break
		}
		if k.lease != 0 {
			leased(k.lease, k.key)
		}
		if long != nil {
			continue
		}
		if err := iw.key(k); errors.Is(err, ErrLongKey) {
			long = err
		} else if err != nil {
			return err
		}
		h.keys++
	}
	if long != nil {
		return long
	}
	if err := iw.end(); err != nil {
		return err
	}
	_, err = w.WriteAt(h.encode(), 0)
	return err
}
