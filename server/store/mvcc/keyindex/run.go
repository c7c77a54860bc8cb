package keyindex

import "bytes"

// A sortRun is full once it reaches maxRowsPerRun rows or maxKeyBytesPerRun bytes of keys.
const (
	maxRowsPerRun     = 32 << 10
	maxKeyBytesPerRun = 4 << 20
)

// sortRun is a batch of a RevisionSorter's rows that is sorted as a unit. The rows are added in revision order,
// and sortAndEncode sorts them by key.
type sortRun struct {
	rows []sortRunRow
	// concatenatedKeys holds the concatenated keys of the rows.
	concatenatedKeys []byte
	// rowsInKeyOrder lists the rows in key order once they are sorted. radixSortScratch is scratch space for
	// the radix sort.
	rowsInKeyOrder, radixSortScratch []sortItem
}

// sortRunRow is the metadata of one row. Its key ends at offset keyEndOffset in sortRun.concatenatedKeys.
type sortRunRow struct {
	revision                  Revision
	createRev, version, lease int64
	keyEndOffset              int
}

func (r *sortRun) keyOfRow(row uint32) []byte {
	begin := 0
	if row > 0 {
		begin = r.rows[row-1].keyEndOffset
	}
	return r.concatenatedKeys[begin:r.rows[row].keyEndOffset]
}

func (r *sortRun) isFull() bool {
	return len(r.rows) >= maxRowsPerRun || len(r.concatenatedKeys) >= maxKeyBytesPerRun
}

// sortAndEncode sorts the rows by key and appends one entry per key to b, in the format of an index
// checkpoint's block.
func (r *sortRun) sortAndEncode(b []byte) []byte {
	r.rowsInKeyOrder = r.rowsInKeyOrder[:0]
	for i := range r.rows {
		r.rowsInKeyOrder = append(r.rowsInKeyOrder, sortItem{rowIndex: uint32(i)})
	}
	r.sort(r.rowsInKeyOrder, 0)
	var k checkpointEntry
	var last []byte
	for rest := r.rowsInKeyOrder; len(rest) > 0; {
		n := 1
		k.key = r.keyOfRow(rest[0].rowIndex)
		for n < len(rest) && bytes.Equal(r.keyOfRow(rest[n].rowIndex), k.key) {
			n++
		}
		r.fillCheckpointEntry(rest[:n], &k)
		b = k.appendTo(b, last)
		last = k.key
		rest = rest[n:]
	}
	return b
}

// fillCheckpointEntry fills the checkpoint entry k from items, which are all rows of one key, oldest first.
func (r *sortRun) fillCheckpointEntry(items []sortItem, k *checkpointEntry) {
	newest := &r.rows[items[len(items)-1].rowIndex]
	k.newestRev = newest.revision
	k.createRev = newest.createRev
	k.version = newest.version
	k.lease = newest.lease
	k.olderRevs = k.olderRevs[:0]
	for i := len(items) - 2; i >= 0; i-- {
		k.olderRevs = append(k.olderRevs, r.rows[items[i].rowIndex].revision)
	}
}

func (r *sortRun) reset() {
	r.rows = r.rows[:0]
	r.concatenatedKeys = r.concatenatedKeys[:0]
}
