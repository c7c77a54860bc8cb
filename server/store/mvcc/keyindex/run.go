package keyindex

import "bytes"

// A sortRun is full once it reaches runRows rows or runKeyBytes bytes of keys.
const (
	runRows     = 32 << 10
	runKeyBytes = 4 << 20
)

// run is a batch of a RevisionSorter's rows that is sorted as a unit. The rows are added in revision order,
// and sortAndEncode sorts them by key.
type run struct {
	rows []runRow
	// keys holds the concatenated keys of the rows.
	keys []byte
	// order lists the rows in key order. radixSortScratch is scratch space for the radix sort.
	order, spare []sortItem
}

// runRow is the metadata of one row. Its key ends at offset keyEnd in sortRun.concatenatedKeys.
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

// encode sorts the run and appends its entries to b, in the format of a checkpoint block.
func (r *run) encode(b []byte) []byte {
	r.order = r.order[:0]
	for i := range r.rows {
		r.order = append(r.order, sortItem{row: uint32(i)})
	}
	r.sort(r.order, 0)
	var k keyEntry
	var last []byte
	for rest := r.order; len(rest) > 0; {
		n := 1
		k.key = r.key(rest[0].row)
		for n < len(rest) && bytes.Equal(r.key(rest[n].row), k.key) {
			n++
		}
		r.fillEntry(rest[:n], &k)
		b = k.appendTo(b, last)
		last, rest = k.key, rest[n:]
	}
	return b
}

// fillEntry sets the revisions of k from the rows of its key.
func (r *run) fillEntry(items []sortItem, k *keyEntry) {
	newest := &r.rows[items[len(items)-1].row]
	k.newest, k.created, k.version, k.lease = newest.at, newest.created, newest.version, newest.lease
	k.older = k.older[:0]
	for i := len(items) - 2; i >= 0; i-- {
		k.older = append(k.older, r.rows[items[i].row].at)
	}
}

func (r *run) reset() { r.rows, r.keys = r.rows[:0], r.keys[:0] }
