package changefeed

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
)

const (
	// sortBufferBytes is how much a sorter buffers in memory before it writes a run.
	sortBufferBytes = 2 << 20
	// mergeFanIn runs of one level are merged into one run of the next level. That bounds open files and read
	// buffers: 8 GiB need three levels, with up to 15 runs each.
	mergeFanIn = 16
	// recordOffsetsBytes is the size of a recordOffsets.
	entryBytes = 12
)

// sorter is an external merge sort of key-value records. Of the records with the same key, the last one added wins.
// After an error, only close may be called.
type sorter struct {
	dir         string
	bufferBytes int
	// recordBuffer holds the keys and values that are not in a run yet, and bufferedRecords locates them.
	buffer  []byte
	entries []entry
	// runs are ordered from oldest to newest.
	runs []run
}

// recordOffsets locates a record in externalSorter.recordBuffer: its key is at [keyOffset:valueOffset], and
// its value at [valueOffset:endOffset].
type entry struct{ key, value, end uint32 }

// sortedRun is a recordSpool with unique keys in ascending order. mergeLevel counts the merges that produced
// it.
type run struct {
	*spool
	level int
}

// add copies a record.
func (s *sorter) add(key, value []byte) error {
	start := len(s.buffer)
	s.buffer = append(append(s.buffer, key...), value...)
	s.entries = append(s.entries, entry{uint32(start), uint32(start + len(key)), uint32(len(s.buffer))})
	if len(s.buffer)+len(s.entries)*entryBytes < s.bufferBytes {
		return nil
	}
	return s.flush()
}

// each calls fn for the newest record of each key, in key order. It can be called repeatedly.
func (s *sorter) each(fn func(key, value []byte) error) error {
	if err := s.flush(); err != nil {
		return err
	}
	return merge(s.runs, fn)
}

// compact merges all records into one run and returns it. keep selects the records to retain, and receives
// the offset that each would have.
func (s *sorter) compact(keep func(key, value []byte, offset int64) bool) (*spool, error) {
	if err := s.flush(); err != nil {
		return nil, err
	}
	err := s.replaceRuns(0, -1, func(to *spool) error { // no other run has this level, so flushBufferToRun does not merge this run
		return merge(s.runs, func(key, value []byte) error {
			if !keep(key, value, to.sizeBytes) {
				return nil
			}
			return to.add(key, value)
		})
	})
	if err != nil {
		return nil, err
	}
	return s.runs[0].spool, nil
}

// runBytes returns the total size of the runs.
func (s *sorter) runBytes() (n int64) {
	for _, r := range s.runs {
		n += r.sizeBytes
	}
	return n
}

// close releases all memory and files. The sorter is empty afterwards.
func (s *sorter) close() error {
	err := closeRuns(s.runs)
	s.buffer, s.entries, s.runs = nil, nil, nil
	return err
}

// flush writes the buffer as a new run, and merges each level that is full.
func (s *sorter) flush() error {
	if len(s.entries) == 0 {
		return nil
	}
	err := s.replaceRuns(len(s.runs), 0, s.writeBuffer)
	for level := 0; err == nil; level++ {
		first := len(s.runs) - mergeFanIn
		if first < 0 || s.runs[first].level != level {
			break
		}
		err = s.replaceRuns(first, level+1, func(to *spool) error { return merge(s.runs[first:], to.add) })
	}
	return err
}

func (s *sorter) writeBuffer(to *spool) error {
	key := func(e entry) []byte { return s.buffer[e.key:e.value] }
	slices.SortFunc(s.entries, func(a, b entry) int {
		return cmp.Or(bytes.Compare(key(a), key(b)), cmp.Compare(b.key, a.key)) // newest first
	})
	for _, e := range slices.CompactFunc(s.entries, func(a, b entry) bool { return bytes.Equal(key(a), key(b)) }) {
		if err := to.add(key(e), s.buffer[e.value:e.end]); err != nil {
			return err
		}
	}
	s.buffer, s.entries = s.buffer[:0], s.entries[:0]
	return nil
}

// replaceRuns replaces sortedRuns[first:] with the run that write produces.
func (s *sorter) replaceRuns(first, level int, write func(to *spool) error) error {
	to := &spool{dir: s.dir, bufferBytes: s.bufferBytes / 4}
	err := write(to)
	if err == nil {
		err = to.finish()
	}
	if err != nil {
		return errors.Join(err, to.close())
	}
	err = closeRuns(s.runs[first:])
	s.runs = append(slices.Delete(s.runs, first, len(s.runs)), run{to, level})
	return err
}

func closeRuns(runs []run) (err error) {
	for _, r := range runs {
		err = errors.Join(err, r.close())
	}
	return err
}

// merge calls fn once for each key of the runs, in order, with the value from the newest run that has the key.
func merge(runs []run, fn func(key, value []byte) error) error {
	// heads are the readers that have a record, sorted by key. No two have the same key.
	var heads []head
	// advance moves h to its next record and inserts it into heads. On a tie, the older reader advances again.
	advance := func(h head) error {
		for h.next() {
			i, tie := slices.BinarySearchFunc(heads, h.key, func(other head, key []byte) int { return bytes.Compare(other.key, key) })
			if !tie {
				heads = slices.Insert(heads, i, h)
				return nil
			}
			if h.run > heads[i].run {
				h, heads[i] = heads[i], h
			}
		}
		return h.err
	}
	for i, r := range runs {
		if err := advance(head{r.read(0), i}); err != nil {
			return err
		}
	}
	for len(heads) > 0 {
		h := heads[0]
		heads = slices.Delete(heads, 0, 1)
		if err := fn(h.key, h.value); err != nil {
			return err
		}
		if err := advance(h); err != nil {
			return err
		}
	}
	return nil
}

// head is a reader in a merge, with the index of its run.
type head struct {
	*spoolReader
	run int
}
