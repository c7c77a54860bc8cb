package keyindex

import (
	"bytes"
	"errors"
)

// merger does a k-way merge of encoded runs. It yields each key once, in order, with its revisions from all
// runs.
type merger struct {
	// heap is a min-heap of the runs by their next key. Among equal keys, the newest run comes first.
	heap []*runCursor
	key  keyEntry
}

// runCursor is the merger's position in one run.
type runCursor struct {
	// number is higher for newer runs.
	number int
	// key is the run's next entry, and decoder decodes those after it.
	key  keyEntry
	rest entryDecoder
}

var errCorruptRun = errors.New("mvcc: cannot decode a sorted run of rows")

func newMerger(runs [][]byte) (*merger, error) {
	m := &merger{}
	for i, encoded := range runs {
		r := &runCursor{number: i, rest: entryDecoder{rest: encoded}}
		r.rest.next(&r.key, true)
		if r.rest.failed {
			return nil, errCorruptRun
		}
		m.heap = append(m.heap, r)
	}
	for i := len(m.heap)/2 - 1; i >= 0; i-- {
		m.siftDown(i)
	}
	return m, nil
}

// next returns the next entry, valid until the next call, or nil at the end.
func (m *merger) next() (*keyEntry, error) {
	if len(m.heap) == 0 {
		return nil, nil
	}
	k, top := &m.key, &m.heap[0].key
	key, older := append(k.key[:0], top.key...), append(k.older[:0], top.older...)
	*k = *top
	k.key, k.older = key, older
	if err := m.advance(); err != nil {
		return nil, err
	}
	for len(m.heap) > 0 && bytes.Equal(m.heap[0].key.key, k.key) {
		top := &m.heap[0].key
		k.older = append(append(k.older, top.newest), top.older...)
		if err := m.advance(); err != nil {
			return nil, err
		}
	}
	return k, nil
}

// advance moves the run at the top of the heap to its next key.
func (m *merger) advance() error {
	r := m.heap[0]
	if len(r.rest.rest) == 0 {
		n := len(m.heap) - 1
		m.heap[0], m.heap = m.heap[n], m.heap[:n]
	} else if r.rest.next(&r.key, false); r.rest.failed {
		return errCorruptRun
	}
	m.siftDown(0)
	return nil
}

// siftDown restores the heap order below position i.
func (m *merger) siftDown(i int) {
	for {
		smallest := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(m.heap); child++ {
			if m.heap[child].before(m.heap[smallest]) {
				smallest = child
			}
		}
		if smallest == i {
			return
		}
		m.heap[i], m.heap[smallest] = m.heap[smallest], m.heap[i]
		i = smallest
	}
}

// before reports whether r sorts before o in the heap.
func (r *runCursor) before(o *runCursor) bool {
	c := bytes.Compare(r.key.key, o.key.key)
	return c < 0 || c == 0 && r.number > o.number
}
