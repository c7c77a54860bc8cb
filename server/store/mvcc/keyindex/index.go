package keyindex

import (
	"cmp"
	"hash/maphash"
)

// MaxSubRevision is the highest sub revision.
const MaxSubRevision = tombstoneBit - 1

// Revision identifies one change of a key.
type Revision struct {
	// Main is the store revision, which each modifying command increments. Sub numbers the changes within one
	// command.
	Main int64
	Sub  uint32
	// Tombstone is set when the revision deleted the key.
	Tombstone bool
	// RowBytes is the length of the stored row, so that a compaction need not read a row to know how much
	// space it frees. It is 0 for a tombstone, and is not part of the revision's identity.
	RowBytes uint32
}

// Before reports whether a is older than b.
func (a Revision) Before(b Revision) bool {
	if a.Main != b.Main {
		return a.Main < b.Main
	}
	return a.Sub < b.Sub
}

// Compare orders revisions from the oldest to the newest.
func (a Revision) Compare(b Revision) int {
	return cmp.Or(cmp.Compare(a.Main, b.Main), cmp.Compare(a.Sub, b.Sub))
}

// EqualIgnoringTombstone reports whether a and b have the same main and sub revision, ignoring Tombstone.
func (a Revision) EqualIgnoringTombstone(b Revision) bool { return a.Main == b.Main && a.Sub == b.Sub }

// KeyID identifies a key in an Index until the key is removed. 0 means no key.
type KeyID uint32

// Index maps keys to their revisions. It also holds the revisions of the write batch in progress, called
// staged revisions, which readers exclude by their revision number.
type Index struct {
	keyTable keyTable
	tree     bPlusTree
	// hashTable finds a key's record by the hash of the key.
	hashTable hashTable
	// hashSeed differs between processes. That does not affect determinism, because the hash table is never
	// iterated.
	hashSeed maphash.Seed
	// leases holds the lease of each live key that has one.
	leases leaseTable
	// pendingDeletes holds the unfinished large deletes, oldest first.
	pendingDeletes []*pendingDelete
	// scratchKeyBuffer holds the result of the last keyInScratchBuffer call.
	scratchKeyBuffer []byte
}

// New returns an empty index.
func New() *Index {
	x := &Index{
		keyTable:  keyTable{arena: newArena()},
		hashTable: newHashTable(),
		hashSeed:  maphash.MakeSeed(),
	}
	x.tree = newBPlusTree(&x.keyTable)
	return x
}

// Len returns the number of keys, including deleted keys that still have revisions.
func (x *Index) Len() int { return x.keyTable.records.count() }

// Find returns the ID of a key, or 0 if it is not in the index.
func (x *Index) Find(key []byte) KeyID { return x.findWithHash(key, x.hashKey(key)) }

func (x *Index) hashKey(key []byte) uint64 { return maphash.Bytes(x.hashSeed, key) }

func (x *Index) findWithHash(key []byte, h uint64) KeyID {
	tag := hashTagBits(h)
	for link := *x.hashTable.chainHeadForHash(h); link != 0; {
		id := KeyID(link & bucketEntryKeyIDMask)
		if link&^bucketEntryKeyIDMask == tag && x.keyTable.keyEquals(id, key) {
			return id
		}
		link = x.record(id).nextInBucket
	}
	return 0
}

func (x *Index) record(id KeyID) *keyRecord { return x.keyTable.record(id) }

// AppendKey appends the bytes of a key to dst.
func (x *Index) AppendKey(dst []byte, id KeyID) []byte { return x.keyTable.appendKey(dst, id) }

// IsLive reports whether a key currently exists, that is, is not deleted.
func (x *Index) IsLive(id KeyID) bool {
	return x.record(id).isLive() && x.pendingDeleteForKey(id) == nil
}

// NewestRevision returns the latest revision of a key, which may belong to the write batch in progress.
func (x *Index) NewestRevision(id KeyID) Revision { return x.record(id).newestRevision() }

// CreateRevAndVersion returns the create revision and the version of a live key.
func (x *Index) CreateRevAndVersion(id KeyID) (created, version int64) {
	return x.keyTable.createRevAndVersion(x.record(id))
}

// NthRevision returns the i-th revision of a key, counted from the oldest.
func (x *Index) NthRevision(id KeyID, i int) Revision { return x.keyTable.nthRevision(x.record(id), i) }

// RevisionPositionsSince returns the positions [first, end) of a key's revisions that are at or after rev.
// Pass the positions to NthRevision to get the revisions.
func (x *Index) RevisionPositionsSince(id KeyID, rev int64) (first, end int) {
	r := x.record(id)
	if r.newestMainRev() < rev {
		return 0, 0
	}
	return x.keyTable.countRevisionsUpTo(r, rev-1), x.keyTable.revisionCount(r)
}

// VisibleRevision returns the revision of a key that a read at rev sees, and whether the key exists at rev.
func (x *Index) VisibleRevision(id KeyID, rev int64) (Revision, bool) {
	r := x.record(id)
	if r.newestMainRev() <= rev {
		if len(x.pendingDeletes) > 0 {
			if d := x.pendingDeleteForKey(id); d != nil && d.FirstTombstoneRev.Main <= rev {
				return Revision{}, false
			}
		}
		return r.newestRevision(), r.isLive()
	}
	n := x.keyTable.countRevisionsUpTo(r, rev)
	if n == 0 {
		return Revision{}, false
	}
	at := x.keyTable.nthRevision(r, n-1)
	return at, !at.Tombstone
}

// VisibleRevisionBefore is like VisibleRevision for a read in the middle of a transaction. Such a read sees
// only the changes before next, comparing both the main and the sub revision.
func (x *Index) VisibleRevisionBefore(id KeyID, next Revision) (Revision, bool) {
	if d := x.pendingDeleteForKey(id); d != nil && d.FirstTombstoneRev.Before(next) {
		return Revision{}, false
	}
	return x.keyTable.revisionBefore(x.record(id), next)
}

// CountCompactableRevisions returns how many of a key's oldest revisions a compaction to rev removes. The
// compaction keeps only the latest revision at or below rev, and removes that one too if it is a tombstone
// below rev. As in etcd, a tombstone at exactly rev is kept, so that a watch starting at rev still sees the
// deletion.
func (x *Index) CountCompactableRevisions(id KeyID, rev int64) int {
	r := x.record(id)
	n := x.keyTable.countRevisionsUpTo(r, rev)
	if n == 0 {
		return 0
	}
	if last := x.keyTable.nthRevision(r, n-1); last.Tombstone && last.Main < rev {
		return n
	}
	return n - 1
}

// IsRevisionCompactable reports whether a compaction to rev removes the given revision of a key. It requires
// at.Main <= rev.
func (x *Index) IsRevisionCompactable(id KeyID, at Revision, rev int64) bool {
	n := x.CountCompactableRevisions(id, rev)
	return n > 0 && !x.NthRevision(id, n-1).Before(at)
}

// Ascend calls fn, in order, for each key in from <= key < to, including deleted keys, until fn returns
// false. A nil to is unbounded.
func (x *Index) Ascend(from, to []byte, fn func(id KeyID, live bool) bool) {
	x.tree.ascend(from, to, fn)
}

// CountLiveKeys returns the number of non-deleted keys in from <= key < to, including the changes since the
// last Publish.
func (x *Index) CountLiveKeys(from, to []byte) int64 {
	return x.tree.countLiveKeys(from, to, includeStagedChanges)
}

// EstimateKeysInRange estimates how many keys Ascend would visit, including deleted keys. For speed, it
// counts only the first and the last leaf under each bottom-level branch node, and assumes a typical size for
// the others.
func (x *Index) EstimateKeysInRange(from, to []byte) int {
	return x.tree.estimateKeysInSubtree(x.tree.rootNodeID, x.tree.height, from, to)
}

// CountPublishedKeys is like CountLiveKeys, but ignores the changes since the last Publish.
func (x *Index) CountPublishedKeys(from, to []byte) int64 {
	return x.tree.countLiveKeys(from, to, excludeStagedChanges)
}

// Publish makes all changes so far visible to CountPublishedKeys.
func (x *Index) Publish() { x.tree.publish() }

// KeyChange describes the effect of Put or Delete on a key.
type KeyChange struct {
	ID KeyID
	// CreateRev and Version are the key's create revision and version after a put.
	CreateRev, Version int64
	// PrevRev is the key's revision before the current command, and supplies the previous value for the watch
	// event. It is valid only if HasPrevRev is set.
	PrevRev    Revision
	HasPrevRev bool
	// PrevLease is the key's previous lease, or 0.
	PrevLease int64
}

// Put adds a revision of a key, which must be newer than all revisions in the index. If an unfinished large
// delete may cover the key, the caller must call AddTombstoneIfPending first.
func (x *Index) Put(key []byte, at Revision, lease int64) KeyChange {
	h := x.hashKey(key)
	id := x.findWithHash(key, h)
	c := KeyChange{ID: id, CreateRev: at.Main, Version: 1}
	if id == 0 {
		c.ID, _ = x.addKey(key, h, at)
		x.leases.set(c.ID, lease)
		return c
	}
	r := x.record(id)
	if r.isLive() {
		c.CreateRev, c.Version = x.keyTable.createRevAndVersion(r)
		c.Version++
		c.PrevRev, c.HasPrevRev = x.VisibleRevision(id, at.Main-1)
		c.HasPrevRev = c.HasPrevRev && c.CreateRev < at.Main
		c.PrevLease = x.Lease(id)
	} else {
		x.tree.setKeyLive(key, true)
	}
	x.keyTable.appendRevision(r, at, c.CreateRev, c.Version)
	x.leases.set(id, lease)
	return c
}

// SetNewestRowBytes sets the RowBytes of a key's latest revision, which depend on what Put has returned.
func (x *Index) SetNewestRowBytes(id KeyID, n uint32) { x.record(id).newestRowBytes = n }

// Delete adds a tombstone to a live key.
func (x *Index) Delete(id KeyID, at Revision) KeyChange {
	r := x.record(id)
	c := KeyChange{ID: id}
	c.PrevRev, c.HasPrevRev = x.VisibleRevision(id, at.Main-1)
	c.PrevLease = x.Lease(id)
	x.keyTable.appendRevision(r, at, 0, 0)
	x.tree.setKeyLive(x.keyInScratchBuffer(id), false)
	x.leases.set(id, 0)
	return c
}

// RestoreRevision adds the revision of a stored row. A key's rows must be added in ascending order, and Publish must
// be called after the last row.
func (x *Index) RestoreRevision(key []byte, at Revision, created, version, lease int64) {
	h := x.hashKey(key)
	id := x.findWithHash(key, h)
	if id == 0 {
		id, r := x.addKey(key, h, at)
		if !at.Tombstone {
			x.keyTable.setCreateRevAndVersion(r, created, version)
		}
		x.leases.set(id, lease)
		return
	}
	r := x.record(id)
	if r.isLive() == at.Tombstone {
		x.tree.setKeyLive(key, !at.Tombstone)
	}
	x.keyTable.appendRevision(r, at, created, version)
	x.leases.set(id, lease)
}

// RemoveOldestRevisions removes the n oldest revisions of a key. If no revision is left, it removes the key
// from the index; that is allowed only if the key's latest revision is a tombstone.
func (x *Index) RemoveOldestRevisions(id KeyID, n int) {
	r := x.record(id)
	if n == x.keyTable.revisionCount(r) {
		x.removeKey(id)
		return
	}
	x.keyTable.removeOldestRevisions(r, n)
}

// addKey inserts a key that is not in the index.
func (x *Index) addKey(key []byte, h uint64, first Revision) (KeyID, *keyRecord) {
	id := x.keyTable.newRecord(first)
	r := x.record(id)
	x.tree.insert(id, key, !first.Tombstone)
	x.addToHashTable(id, r, h)
	return id, r
}

// removeKey removes a key from the tree, the hash table and the key table.
func (x *Index) removeKey(id KeyID) {
	key := x.keyInScratchBuffer(id)
	x.tree.remove(key)
	x.removeFromHashTable(id, x.hashKey(key))
	x.keyTable.removeRecord(id)
}

// keyInScratchBuffer returns the bytes of a key, valid until the next call.
func (x *Index) keyInScratchBuffer(id KeyID) []byte {
	x.scratchKeyBuffer = x.keyTable.appendKey(x.scratchKeyBuffer[:0], id)
	return x.scratchKeyBuffer
}
