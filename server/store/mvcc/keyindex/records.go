package keyindex

import (
	"encoding/binary"
	"math/bits"
)

// Most keys are put only once, and need only their record. Any other key also has a history block in the
// arena (keyRecord.historyRef), little endian:
//
//	created 8 | version 8 | number of older revisions 4 | older revisions
//	older revision = main 8 | sub and tombstoneBit 4 | row bytes 4
//
// Older revisions are in ascending order. The block has capacity for olderRevisionCapacity of them.
const (
	historyHeaderBytes   = 20
	olderRevCountOffset  = 16
	encodedRevisionBytes = 16

	// tombstoneBit is set in a stored sub revision if the revision is a tombstone.
	tombstoneBit = 1 << 31
)

// keyRecord is the fixed-size, pointer-free index entry of a key.
type keyRecord struct {
	// newestMainLow and newestMainHigh are the main part of the key's latest revision, which may belong to
	// the write batch in progress. The alignment of an int64 would pad the record by four bytes.
	newestMainLow, newestMainHigh uint32
	// newestSubRev is the sub revision of the key's latest revision, with tombstoneBit set if the key is
	// deleted.
	newestSubRev   uint32
	newestRowBytes uint32
	// keyRef is the arena block with the key's bytes.
	keyRef arenaRef
	// nextInBucket is the link to the next key in the same bucket of the hash table.
	nextInBucket uint32
	// historyRef points to the arena block with the key's older revisions, create revision and version. It is
	// 0 for a key that has been put only once.
	historyRef arenaRef
}

func (r *keyRecord) newestMainRev() int64 {
	return int64(r.newestMainHigh)<<32 | int64(r.newestMainLow)
}

func (r *keyRecord) newestRevision() Revision {
	return Revision{Main: r.newestMainRev(), Sub: r.newestSubRev &^ tombstoneBit, Tombstone: !r.isLive(), RowBytes: r.newestRowBytes}
}

func (r *keyRecord) isLive() bool { return r.newestSubRev&tombstoneBit == 0 }

func (r *keyRecord) setNewestRevision(at Revision) {
	r.newestMainLow = uint32(at.Main)
	r.newestMainHigh = uint32(at.Main >> 32)
	r.newestSubRev = at.subWithTombstoneBit()
	r.newestRowBytes = at.RowBytes
}

// subWithTombstoneBit returns the sub revision combined with tombstoneBit.
func (a Revision) subWithTombstoneBit() uint32 {
	if a.Tombstone {
		return a.Sub | tombstoneBit
	}
	return a.Sub
}

// keyTable stores the records, their keys and their older revisions.
type keyTable struct {
	// A chunk of 292 records fills the 8 KiB size class of Go's allocator.
	records slab[keyRecord, [292]keyRecord]
	arena   arena
	// size accounts for all keys and history blocks, and prefixBytes for the shared prefixes.
	size        Size
	prefixBytes int64
	// scratchKeyBuffer holds the result of the last keyBytes call.
	scratchKeyBuffer []byte
}

func (t *keyTable) record(id KeyID) *keyRecord { return t.records.at(uint32(id)) }

// newRecord creates a record with one revision. The caller must store its key bytes.
func (t *keyTable) newRecord(first Revision) KeyID {
	id := KeyID(t.records.allocate())
	t.record(id).setNewestRevision(first)
	return id
}

// removeRecord frees a record with its key and its history.
func (t *keyTable) removeRecord(id KeyID) {
	r := t.record(id)
	t.freeKeyBytes(r)
	t.freeHistory(r)
	t.records.release(uint32(id))
}

// createRevAndVersion returns the create revision and the version of a key. They are meaningless for a deleted key.
func (t *keyTable) createRevAndVersion(r *keyRecord) (created, version int64) {
	if r.historyRef == 0 {
		return r.newestMainRev(), 1
	}
	b := t.arena.blockBytes(r.historyRef, historyHeaderBytes)
	return int64(binary.LittleEndian.Uint64(b)), int64(binary.LittleEndian.Uint64(b[8:]))
}

// setCreateRevAndVersion sets the create revision and the version of a live key.
func (t *keyTable) setCreateRevAndVersion(r *keyRecord, created, version int64) {
	if r.historyRef == 0 {
		if created == r.newestMainRev() && version == 1 {
			return
		}
		t.resizeOlderRevisions(r, 0, 0)
	}
	putCreateRevAndVersion(t.arena.blockBytes(r.historyRef, historyHeaderBytes), created, version)
}

func putCreateRevAndVersion(b []byte, created, version int64) {
	binary.LittleEndian.PutUint64(b, uint64(created))
	binary.LittleEndian.PutUint64(b[8:], uint64(version))
}

// appendRevision appends a new latest revision to a key, and sets its create revision and version.
func (t *keyTable) appendRevision(r *keyRecord, at Revision, created, version int64) {
	n := t.olderRevisionCount(r)
	b := t.resizeOlderRevisions(r, n+1, 0)
	putOlderRevision(b[historyHeaderBytes+n*encodedRevisionBytes:], r.newestRevision())
	putCreateRevAndVersion(b, created, version)
	if r.isLive() != at.Tombstone {
		r.setNewestRevision(at)
		return
	}
	t.accountKey(r, -1) // the key is deleted or recreated
	r.setNewestRevision(at)
	t.accountKey(r, 1)
}

func putOlderRevision(b []byte, at Revision) {
	binary.LittleEndian.PutUint64(b, uint64(at.Main))
	binary.LittleEndian.PutUint32(b[8:], at.subWithTombstoneBit())
	binary.LittleEndian.PutUint32(b[12:], at.RowBytes)
}

// removeOldestRevisions removes the n oldest revisions. It requires n <= olderRevisionCount(r), so the latest
// revision stays.
func (t *keyTable) removeOldestRevisions(r *keyRecord, n int) {
	if n == 0 {
		return
	}
	left := t.olderRevisionCount(r) - n
	created, version := t.createRevAndVersion(r)
	isFirstVersion := created == r.newestMainRev() && version == 1
	needsVersion := r.isLive() && !isFirstVersion
	if left == 0 && !needsVersion {
		t.freeHistory(r)
		return
	}
	t.resizeOlderRevisions(r, left, n)
}

// resizeOlderRevisions drops the first skip elements from a key's list of older revisions, and resizes the
// list to n elements. It returns the list's arena block, which may have been reallocated.
func (t *keyTable) resizeOlderRevisions(r *keyRecord, n, skip int) []byte {
	oldBlock := t.historyBlock(r)
	if oldBlock != nil {
		t.accountHistory(t.olderRevisionCount(r), -1)
	}
	t.accountHistory(n, 1)
	if oldBlock != nil && len(oldBlock) == historyBlockBytes(n) {
		if skip > 0 {
			copy(oldBlock[historyHeaderBytes:], oldBlock[historyHeaderBytes+skip*encodedRevisionBytes:])
		}
		binary.LittleEndian.PutUint32(oldBlock[olderRevCountOffset:], uint32(n))
		return oldBlock
	}
	created, version := t.createRevAndVersion(r)
	oldRef := r.historyRef
	newRef, b := t.arena.alloc(historyBlockBytes(n))
	putCreateRevAndVersion(b, created, version)
	binary.LittleEndian.PutUint32(b[olderRevCountOffset:], uint32(n))
	if oldBlock != nil {
		copy(b[historyHeaderBytes:], oldBlock[historyHeaderBytes+skip*encodedRevisionBytes:])
		t.arena.free(oldRef, len(oldBlock))
	}
	r.historyRef = newRef
	return b
}

func (t *keyTable) freeHistory(r *keyRecord) {
	if r.historyRef != 0 {
		t.accountHistory(t.olderRevisionCount(r), -1)
		t.arena.free(r.historyRef, len(t.historyBlock(r)))
		r.historyRef = 0
	}
}

// setOlderRevisions sets the older revisions, given newest first, of a record that has none.
func (t *keyTable) setOlderRevisions(r *keyRecord, older []Revision) {
	if len(older) == 0 {
		return
	}
	b := t.resizeOlderRevisions(r, len(older), 0)[historyHeaderBytes:]
	for i, at := range older {
		putOlderRevision(b[(len(older)-1-i)*encodedRevisionBytes:], at)
	}
}

// olderRevisionCapacity returns the capacity for n older revisions: n rounded up to a power of two.
func olderRevisionCapacity(n int) int {
	if n == 0 {
		return 0
	}
	return 1 << bits.Len(uint(n-1))
}

func historyBlockBytes(n int) int {
	return historyHeaderBytes + olderRevisionCapacity(n)*encodedRevisionBytes
}

// historyBlock returns the arena block with a key's create revision, version and older revisions, or nil if
// the key has none.
func (t *keyTable) historyBlock(r *keyRecord) []byte {
	if r.historyRef == 0 {
		return nil
	}
	return t.arena.blockBytes(r.historyRef, historyBlockBytes(t.olderRevisionCount(r)))
}

// encodedOlderRevisions returns the encoded older revisions, including spare capacity.
func (t *keyTable) encodedOlderRevisions(r *keyRecord) []byte {
	if r.historyRef == 0 {
		return nil
	}
	return t.historyBlock(r)[historyHeaderBytes:]
}

// olderRevisionCount returns the number of revisions before the latest.
func (t *keyTable) olderRevisionCount(r *keyRecord) int {
	if r.historyRef == 0 {
		return 0
	}
	return int(binary.LittleEndian.Uint32(t.arena.blockBytes(r.historyRef, historyHeaderBytes)[olderRevCountOffset:]))
}

// revisionCount returns the number of revisions of a key.
func (t *keyTable) revisionCount(r *keyRecord) int { return t.olderRevisionCount(r) + 1 }

// nthRevision returns a key's revision at index i, where 0 is the oldest.
func (t *keyTable) nthRevision(r *keyRecord, i int) Revision {
	if i == t.olderRevisionCount(r) {
		return r.newestRevision()
	}
	return decodeNthOlderRevision(t.encodedOlderRevisions(r), i)
}

// decodeNthOlderRevision decodes the element at index i of a key's encoded list of older revisions.
func decodeNthOlderRevision(older []byte, i int) Revision {
	b := older[i*encodedRevisionBytes:]
	sub := binary.LittleEndian.Uint32(b[8:])
	return Revision{
		Main:      int64(binary.LittleEndian.Uint64(b)),
		Sub:       sub &^ tombstoneBit,
		Tombstone: sub&tombstoneBit != 0,
		RowBytes:  binary.LittleEndian.Uint32(b[12:]),
	}
}

// countRevisionsUpTo returns the number of revisions whose main revision is at most rev.
func (t *keyTable) countRevisionsUpTo(r *keyRecord, rev int64) int {
	n := t.olderRevisionCount(r)
	if r.newestMainRev() <= rev {
		return n + 1
	}
	b := t.encodedOlderRevisions(r)
	lo, hi := 0, n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if int64(binary.LittleEndian.Uint64(b[mid*encodedRevisionBytes:])) <= rev {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// revisionBefore returns the latest revision of a key that is older than next, and whether the key existed at
// that revision.
func (t *keyTable) revisionBefore(r *keyRecord, next Revision) (Revision, bool) {
	for i := t.countRevisionsUpTo(r, next.Main) - 1; i >= 0; i-- {
		if at := t.nthRevision(r, i); at.Before(next) {
			return at, !at.Tombstone
		}
	}
	return Revision{}, false
}
