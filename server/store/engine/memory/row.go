package memory

import "unsafe"

// row is one version of a key. It holds the location of its bytes and the sequence number of the batch that
// wrote it.
type row struct {
	location
	// seqFlags packs the batch's sequence number and the flags.
	seqFlags uint64
}

const (
	// deletedFlag marks a tombstone. The row stays in the tree as long as the key has older versions.
	deletedFlag = 1 << 63
	// hasOlderVersionsFlag marks a row that has older versions in versionedTable.olderVersionsByKey.
	olderFlag = 1 << 62
	seqMask   = olderFlag - 1

	rowBytes = int64(unsafe.Sizeof(row{}))
)

func (r *row) seq() uint64    { return r.seqFlags & seqMask }
func (r *row) deleted() bool  { return r.seqFlags&deletedFlag != 0 }
func (r *row) hasOlder() bool { return r.seqFlags&olderFlag != 0 }

// keyValue is a row as returned to readers.
type keyValue struct{ key, value []byte }
