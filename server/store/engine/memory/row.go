package memory

import "unsafe"

// rowVersion is one version of a row. It holds the arena location of the key and value, and the sequence
// number of the batch that wrote them.
type rowVersion struct {
	arenaLocation
	// batchSeqAndFlags holds the batch's sequence number in the low 62 bits, and tombstoneFlag and
	// hasOlderVersionsFlag in the top two.
	batchSeqAndFlags uint64
}

const (
	// tombstoneFlag marks a row version that records a deletion. The tombstone stays in the B+ tree as long
	// as older versions of the key are retained for snapshots.
	tombstoneFlag = 1 << 63
	// hasOlderVersionsFlag marks a row that has older versions in versionedTable.olderVersionsByKey.
	hasOlderVersionsFlag = 1 << 62
	batchSeqMask         = hasOlderVersionsFlag - 1

	rowVersionStructBytes = int64(unsafe.Sizeof(rowVersion{}))
)

func (r *rowVersion) batchSeq() uint64       { return r.batchSeqAndFlags & batchSeqMask }
func (r *rowVersion) isTombstone() bool      { return r.batchSeqAndFlags&tombstoneFlag != 0 }
func (r *rowVersion) hasOlderVersions() bool { return r.batchSeqAndFlags&hasOlderVersionsFlag != 0 }

// keyValue is a row as returned to readers.
type keyValue struct{ key, value []byte }
