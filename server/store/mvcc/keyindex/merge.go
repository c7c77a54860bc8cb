package keyindex

import (
	"bytes"
	"errors"
)

// merger merges encoded runs: it returns their keys in order, each with its revisions
// of all runs.
type merger struct {
	// heap has the run with the smallest next key at its top, the newest run if several
	// have that key.
	heap []*mergedRun
	key  imageKey
}

// mergedRun is a run that is being merged.
type mergedRun struct {
	// number is greater for a newer run.
	number int
	// key is the next key of the run, rest what follows it.
	key  imageKey
	rest imageDecoder
}

var errRun = errors.New("mvcc: rows that were sorted do not decode")

func newMerger(runs [][]byte) (*merger, error) {
	m := &merger{}
	for i, encoded := range runs {
		r := &mergedRun{number: i, rest: imageDecoder{rest: encoded}}
		r.rest.next(&r.key, true)
		if r.rest.bad {
			return nil, errRun
		}
		m.heap = append(m.heap, r)
	}
	for i := len(m.heap)/2 - 1; i >= 0; i-- {
		m.sink(i)
	}
	return m, nil
}

// next returns the next key, nil at the end. It is valid until next is called again.
func (m *merger) next() (*imageKey, error) {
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

// advance goes on to the next key of the run at the top.
func (m *merger) advance() error {
	r := m.heap[0]
	if len(r.rest.rest) == 0 {
		n := len(m.heap) - 1
		m.heap[0], m.heap = m.heap[n], m.heap[:n]
	} else if r.rest.next(&r.key, false); r.rest.bad {
		return errRun
	}
	m.sink(0)
	return nil
}

// sink moves the i-th run of the heap below those that come before it.
func (m *merger) sink(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(m.heap); child++ {
			if m.heap[child].before(m.heap[least]) {
				least = child
			}
		}
		if least == i {
			return
		}
		m.heap[i], m.heap[least] = m.heap[least], m.heap[i]
		i = least
	}
}

// before tells whether r belongs above o in the heap.
func (r *mergedRun) before(o *mergedRun) bool {
	c := bytes.Compare(r.key.key, o.key.key)
	return c < 0 || c == 0 && r.number > o.number
}
