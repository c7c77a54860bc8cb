package mvcc

import "slices"

const (
	// maxCachedHashes is the number of compaction hashes to keep, as in etcd, and of recent HashKV results.
	maxCachedHashes = 10
	// maxAlwaysHashedBytes is the size of the largest store that a compaction hashes without
	// EnableCompactionHashes. The scan yields to requests, so a larger one would delay compactions under load.
	maxAlwaysHashedBytes = 1 << 20
)

// KVHash is the hash of the rows up to Rev, computed when the compact revision was CompactRev.
type KVHash struct {
	Rev, CompactRev int64
	CRC32           uint32
}

// hashCache keeps HashKV at a revision from changing when the store is compacted to that revision.
//
// etcd achieves this by hashing the whole store in every compaction. Here, a compaction does so only if the store
// is small, or after EnableCompactionHashes. Otherwise it keeps the result that HashKV has recently returned for
// its revision, if any, since only a caller who asked before can see a change. Store.mu guards the cache.
type hashCache struct {
	// beforeCompaction holds, for the revisions of the latest compactions, the hash from before the compaction.
	beforeCompaction hashList
	// recent holds the latest results of HashKV since the last compaction.
	recent hashList
}

// EnableCompactionHashes makes every compaction hash all rows before it removes any. A compaction then costs as
// much as reading the whole store. It must be called before CompactStep.
func (s *Store) EnableCompactionHashes() { s.hashesCompactions = true }

// CompactionHashes returns the known hashes of the latest compactions since startup, newest first.
func (s *Store) CompactionHashes() []KVHash {
	s.mu.RLock()
	defer s.mu.RUnlock()
	hashes := slices.Clone(s.hashes.beforeCompaction)
	slices.Reverse(hashes)
	return hashes
}

// recordResult records a result of HashKV. compactRev is the store's compact revision by now.
func (c *hashCache) recordResult(h KVHash, compactRev int64) {
	switch compactRev {
	case h.CompactRev:
		c.recent.add(h)
	case h.Rev: // compacted during the scan
		c.beforeCompaction.add(h)
	}
}

// recordCompaction records that the store's compact revision has changed to rev.
func (c *hashCache) recordCompaction(rev int64) {
	if h, ok := c.recent.find(rev); ok {
		c.beforeCompaction.add(h)
	}
	c.recent = nil
}

// hashList holds up to maxCachedHashes hashes of different revisions, oldest first.
type hashList []KVHash

func (l hashList) find(rev int64) (KVHash, bool) {
	if i := slices.IndexFunc(l, func(h KVHash) bool { return h.Rev == rev }); i >= 0 {
		return l[i], true
	}
	return KVHash{}, false
}

// add appends h, in place of an older hash of its revision or else of the oldest hash. It ignores revision 0,
// because HashKV(0) must hash the latest revision. etcd differs here: after a compaction to revision 0, its
// HashKV(0) returns the hash of an empty store.
func (l *hashList) add(h KVHash) {
	if h.Rev == 0 {
		return
	}
	*l = append(slices.DeleteFunc(*l, func(old KVHash) bool { return old.Rev == h.Rev }), h)
	if len(*l) > maxCachedHashes {
		*l = slices.Delete(*l, 0, 1)
	}
}
