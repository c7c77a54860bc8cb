package memory

import "unsafe"

// rowVersion is one version of a key. It holds the location of its bytes and the sequence number of the batch that
// wrote it.
type rowVersion struct {
	arenaLocation
	// batchSeqAndFlags packs the batch's sequence number and the flags.
	batchSeqAndFlags uint64
}

const (
	// tombstoneFlag marks a tombstone. The row stays in the tree as long as the key has older versions.
	tombstoneFlag = 1 << 63
	// hasOlderVersionsFlag marks a row that has older versions in versionedTable.olderVersionsByKey.
	hasOlderVersionsFlag = 1 << 62
	seqMask              = hasOlderVersionsFlag - 1

	rowBytes = int64(unsafe.Sizeof(rowVersion{}))
)

func (r *rowVersion) batchSeq() uint64       { return r.batchSeqAndFlags & seqMask }
func (r *rowVersion) isTombstone() bool      { return r.batchSeqAndFlags&tombstoneFlag != 0 }
func (r *rowVersion) hasOlderVersions() bool { return r.batchSeqAndFlags&hasOlderVersionsFlag != 0 }

// keyValue is a row as returned to readers.
type keyValue struct{ key, value []byte }
