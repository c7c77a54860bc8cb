package changefeed

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
)

const (
	// sortBufferBytes is how much an externalSorter buffers in memory before it sorts the buffer and writes
	// it out as a run.
	sortBufferBytes = 2 << 20
	// mergeFanIn is the number of sorted runs at one merge level that are merged into a single run of the
	// next level. Merging bounds the number of open files and read buffers: 8 GiB of records need three
	// levels, with up to 15 runs each.
	mergeFanIn = 16
	// recordOffsetsStructBytes is the memory used by one recordOffsets struct.
	recordOffsetsStructBytes = 12
)

// externalSorter is an external merge sort of key-value records. Of the records with the same key, the last
// one added wins. After an error, only close may be called.
type externalSorter struct {
	tempDir        string
	maxBufferBytes int
	// recordBuffer holds the concatenated keys and values of the records that have not been written to a
	// sorted run yet.
	recordBuffer []byte
	// bufferedRecords holds the position of each record in recordBuffer.
	bufferedRecords []recordOffsets
	// sortedRuns holds the sorted runs that have been written so far, from oldest to newest.
	sortedRuns []sortedRun
}

// recordOffsets locates a record in externalSorter.recordBuffer: its key is at [keyOffset:valueOffset], and
// its value at [valueOffset:endOffset].
type recordOffsets struct{ keyOffset, valueOffset, endOffset uint32 }

// sortedRun is one run of the external merge sort: a sequence of records with unique keys in ascending order.
// mergeLevel is the number of merge passes that its records have gone through.
type sortedRun struct {
	*recordSpool
	mergeLevel int
}

// addRecord adds a record to the sorter. It copies key and value, so the caller may reuse them.
func (s *externalSorter) addRecord(key, value []byte) error {
	start := len(s.recordBuffer)
	s.recordBuffer = append(append(s.recordBuffer, key...), value...)
	s.bufferedRecords = append(s.bufferedRecords, recordOffsets{uint32(start), uint32(start + len(key)), uint32(len(s.recordBuffer))})
	if len(s.recordBuffer)+len(s.bufferedRecords)*recordOffsetsStructBytes < s.maxBufferBytes {
		return nil
	}
	return s.flushBufferToRun()
}

// forEachRecord calls fn for the newest record of each key, in key order. It can be called repeatedly.
func (s *externalSorter) forEachRecord(fn func(key, value []byte) error) error {
	if err := s.flushBufferToRun(); err != nil {
		return err
	}
	return mergeRuns(s.sortedRuns, fn)
}

// mergeIntoSingleRun merges all records into one sorted run and returns it. Only the records for which keep
// returns true are retained. keep also receives the offset that the record would have in the new run.
func (s *externalSorter) mergeIntoSingleRun(keep func(key, value []byte, offset int64) bool) (*recordSpool, error) {
	if err := s.flushBufferToRun(); err != nil {
		return nil, err
	}
	// Give the merged run the special merge level -1, which excludes it from the automatic merges in
	// flushBufferToRun.
	err := s.replaceRuns(0, -1, func(to *recordSpool) error {
		return mergeRuns(s.sortedRuns, func(key, value []byte) error {
			if !keep(key, value, to.sizeBytes) {
				return nil
			}
			return to.appendRecord(key, value)
		})
	})
	if err != nil {
		return nil, err
	}
	return s.sortedRuns[0].recordSpool, nil
}

// totalRunBytes returns the total size of the sorted runs, excluding the records that are still buffered.
func (s *externalSorter) totalRunBytes() (n int64) {
	for _, r := range s.sortedRuns {
		n += r.sizeBytes
	}
	return n
}

// close releases all memory and files. The sorter is empty afterwards.
func (s *externalSorter) close() error {
	err := closeRuns(s.sortedRuns)
	s.recordBuffer = nil
	s.bufferedRecords = nil
	s.sortedRuns = nil
	return err
}

// flushBufferToRun sorts the buffered records and writes them as a new run. Whenever a merge level then has
// mergeFanIn runs, it merges them into one run of the next level.
func (s *externalSorter) flushBufferToRun() error {
	if len(s.bufferedRecords) == 0 {
		return nil
	}
	err := s.replaceRuns(len(s.sortedRuns), 0, s.writeSortedBuffer)
	for level := 0; err == nil; level++ {
		first := len(s.sortedRuns) - mergeFanIn
		if first < 0 || s.sortedRuns[first].mergeLevel != level {
			break
		}
		err = s.replaceRuns(first, level+1, func(to *recordSpool) error { return mergeRuns(s.sortedRuns[first:], to.appendRecord) })
	}
	return err
}

func (s *externalSorter) writeSortedBuffer(to *recordSpool) error {
	key := func(e recordOffsets) []byte { return s.recordBuffer[e.keyOffset:e.valueOffset] }
	slices.SortFunc(s.bufferedRecords, func(a, b recordOffsets) int {
		// Among equal keys, the newest record sorts first, so that it survives the deduplication below.
		return cmp.Or(bytes.Compare(key(a), key(b)), cmp.Compare(b.keyOffset, a.keyOffset))
	})
	for _, e := range slices.CompactFunc(s.bufferedRecords, func(a, b recordOffsets) bool { return bytes.Equal(key(a), key(b)) }) {
		if err := to.appendRecord(key(e), s.recordBuffer[e.valueOffset:e.endOffset]); err != nil {
			return err
		}
	}
	s.recordBuffer = s.recordBuffer[:0]
	s.bufferedRecords = s.bufferedRecords[:0]
	return nil
}

// replaceRuns replaces sortedRuns[first:] with one new run at the given merge level. write must fill the new
// run.
func (s *externalSorter) replaceRuns(first, level int, write func(to *recordSpool) error) error {
	to := &recordSpool{tempDir: s.tempDir, maxBufferBytes: s.maxBufferBytes / 4}
	err := write(to)
	if err == nil {
		err = to.finishWriting()
	}
	if err != nil {
		return errors.Join(err, to.close())
	}
	err = closeRuns(s.sortedRuns[first:])
	s.sortedRuns = append(slices.Delete(s.sortedRuns, first, len(s.sortedRuns)), sortedRun{to, level})
	return err
}

func closeRuns(runs []sortedRun) (err error) {
	for _, r := range runs {
		err = errors.Join(err, r.close())
	}
	return err
}

// mergeRuns calls fn once for each key of the runs, in order, with the value from the newest run that has the key.
func mergeRuns(runs []sortedRun, fn func(key, value []byte) error) error {
	// heads holds a cursor for each run that has records left, sorted by the cursor's current key. No two
	// cursors are at the same key.
	var heads []mergeCursor
	// advance moves cursor h to its next record and inserts it into heads. If another cursor is at the same
	// key, the one from the older run skips its superseded record.
	advance := func(h mergeCursor) error {
		for h.next() {
			i, tie := slices.BinarySearchFunc(heads, h.key, func(other mergeCursor, key []byte) int {
				return bytes.Compare(other.key, key)
			})
			if !tie {
				heads = slices.Insert(heads, i, h)
				return nil
			}
			if h.runIndex > heads[i].runIndex {
				h, heads[i] = heads[i], h
			}
		}
		return h.err
	}
	for i, r := range runs {
		if err := advance(mergeCursor{r.newReader(0), i}); err != nil {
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

// mergeCursor reads one sorted run during a merge. A higher runIndex means a newer run.
type mergeCursor struct {
	*recordSpoolReader
	runIndex int
}
