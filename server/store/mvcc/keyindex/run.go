package keyindex

import "bytes"

// A run ends when it has so many rows, or so many bytes of keys.
const (
	runRows     = 32 << 10
	runKeyBytes = 4 << 20
)

// run holds some rows of a Sorter, in the order of their revisions until encode sorts
// them by key.
type run struct {
	rows []runRow
	// keys are the keys of the rows, one behind the other.
	keys []byte
	// order are the rows in the order of their keys; spare is memory for the sort.
	order, spare []sortItem
}

// runRow is the revision of a row whose key ends at keyEnd.
type runRow struct {
	at                      Revision
	created, version, lease int64
	keyEnd                  int
}

func (r *run) key(row uint32) []byte {
	begin := 0
	if row > 0 {
		begin = r.rows[row-1].keyEnd
	}
	return r.keys[begin:r.rows[row].keyEnd]
}

func (r *run) full() bool { return len(r.rows) >= runRows || len(r.keys) >= runKeyBytes }

// encode sorts the run and appends its keys with their revisions to b, as in a block
// of an image.
func (r *run) encode(b []byte) []byte {
	r.order = r.order[:0]
	for i := range r.rows {
		r.order = append(r.order, sortItem{row: uint32(i)})
	}
	r.sort(r.order, 0)
	var k imageKey
	var last []byte
	for rest := r.order; len(rest) > 0; {
		n := 1
		k.key = r.key(rest[0].row)
		for n < len(rest) && bytes.Equal(r.key(rest[n].row), k.key) {
			n++
		}
		r.describe(rest[:n], &k)
		b = k.appendTo(b, last)
		last, rest = k.key, rest[n:]
	}
	return b
}

// describe fills k with the revisions of its key.
func (r *run) describe(of []sortItem, k *imageKey) {
	newest := &r.rows[of[len(of)-1].row]
	k.newest, k.created, k.version, k.lease = newest.at, newest.created, newest.version, newest.lease
	k.older = k.older[:0]
	for i := len(of) - 2; i >= 0; i-- {
		k.older = append(k.older, r.rows[of[i].row].at)
	}
}

func (r *run) reset() { r.rows, r.keys = r.rows[:0], r.keys[:0] }
