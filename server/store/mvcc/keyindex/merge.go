package keyindex

import (
	"bytes"
	"errors"
)

// sortedRunMerger does a k-way merge of the sorted runs of an external sort (see RevisionSorter). It yields
// each key once, in order, with its revisions from all runs.
type sortedRunMerger struct {
	// cursorHeap is a min-heap of the sorted runs being merged, ordered by their next key. For equal keys,
	// the run with the newest revisions comes first.
	cursorHeap   []*sortedRunCursor
	currentEntry checkpointEntry
}

// sortedRunCursor is a sortedRunMerger's position in one of the sorted runs that it merges.
type sortedRunCursor struct {
	// runNumber orders the sorted runs by age: a run with later revisions has a higher number.
	runNumber int
	// nextEntry is the smallest entry of the sorted run that has not been merged yet.
	nextEntry checkpointEntry
	// decoder decodes the entries after nextEntry.
	decoder checkpointEntryDecoder
}

var errCorruptRun = errors.New("mvcc: cannot decode sorted revisions while building the key index")

func newSortedRunMerger(runs [][]byte) (*sortedRunMerger, error) {
	m := &sortedRunMerger{}
	for i, encoded := range runs {
		r := &sortedRunCursor{runNumber: i, decoder: checkpointEntryDecoder{remaining: encoded}}
		r.decoder.readEntry(&r.nextEntry, true)
		if r.decoder.failed {
			return nil, errCorruptRun
		}
		m.cursorHeap = append(m.cursorHeap, r)
	}
	for i := len(m.cursorHeap)/2 - 1; i >= 0; i-- {
		m.siftDown(i)
	}
	return m, nil
}

// nextEntry returns the next entry, valid until the next call, or nil at the end.
func (m *sortedRunMerger) nextEntry() (*checkpointEntry, error) {
	if len(m.cursorHeap) == 0 {
		return nil, nil
	}
	k := &m.currentEntry
	top := &m.cursorHeap[0].nextEntry
	key := append(k.key[:0], top.key...)
	older := append(k.olderRevs[:0], top.olderRevs...)
	*k = *top
	k.key = key
	k.olderRevs = older
	if err := m.advanceTopCursor(); err != nil {
		return nil, err
	}
	for len(m.cursorHeap) > 0 && bytes.Equal(m.cursorHeap[0].nextEntry.key, k.key) {
		top := &m.cursorHeap[0].nextEntry
		k.olderRevs = append(append(k.olderRevs, top.newestRev), top.olderRevs...)
		if err := m.advanceTopCursor(); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// advanceTopCursor advances the cursor at the top of the merge heap to its next key.
func (m *sortedRunMerger) advanceTopCursor() error {
	r := m.cursorHeap[0]
	if len(r.decoder.remaining) == 0 {
		n := len(m.cursorHeap) - 1
		m.cursorHeap[0] = m.cursorHeap[n]
		m.cursorHeap = m.cursorHeap[:n]
	} else if r.decoder.readEntry(&r.nextEntry, false); r.decoder.failed {
		return errCorruptRun
	}
	m.siftDown(0)
	return nil
}

// siftDown restores the heap order below position i.
func (m *sortedRunMerger) siftDown(i int) {
	for {
		smallest := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(m.cursorHeap); child++ {
			if m.cursorHeap[child].sortsBefore(m.cursorHeap[smallest]) {
				smallest = child
			}
		}
		if smallest == i {
			return
		}
		m.cursorHeap[i], m.cursorHeap[smallest] = m.cursorHeap[smallest], m.cursorHeap[i]
		i = smallest
	}
}

// sortsBefore reports whether r sorts before o in the heap.
func (r *sortedRunCursor) sortsBefore(o *sortedRunCursor) bool {
	c := bytes.Compare(r.nextEntry.key, o.nextEntry.key)
	if c != 0 {
		return c < 0
	}
	return r.runNumber > o.runNumber
}
