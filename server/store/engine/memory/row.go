package memory

import "unsafe"

// row is a version of a key. It holds the position of its bytes and the number of the batch
// that wrote it.
type row struct {
	place
	// seqFlags is the sequence number of the batch that wrote the row, and flags.
	seqFlags uint64
}

const (
	// deletedFlag marks a row whose key was deleted. The row stays in the tree as long as
	// the key has older versions.
	deletedFlag = 1 << 63
	// olderFlag marks a row that has older versions in space.older.
	olderFlag = 1 << 62
	seqMask   = olderFlag - 1

	rowBytes = int64(unsafe.Sizeof(row{}))
)

func (r *row) seq() uint64   { return r.seqFlags & seqMask }
func (r *row) deleted() bool { return r.seqFlags&deletedFlag != 0 }
func (r *row) older() bool   { return r.seqFlags&olderFlag != 0 }

// pair is the key and value of a row, for readers.
type pair struct{ key, value []byte }
