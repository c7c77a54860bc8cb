package mvcc

import (
	"fmt"
	"hash/crc32"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// etcdKeyBucketName is the name of etcd's key bucket, which etcd hashes first.
const etcdKeyBucketName = "key"

// rowsPerHashStep is the number of rows hashed per step, which takes about half a millisecond.
const rowsPerHashStep = 1024

// HashKV returns the CRC-32C of the rows up to rev (0 for the latest) as etcd computes it
// (server/storage/mvcc/hash.go in v3.7), with the compact revision that it is based on and the current
// revision. The hash covers the key and value of each row in order, except rows that compactions have made
// unreadable, whether or not they have been removed yet.
//
// For the revision of a recent compaction, it returns the hash from before that compaction if the store has it;
// see hashCache. Members can thus compare hashes whether or not they have compacted yet.
//
// It returns ErrDeletePending while a large delete at or before rev has unwritten tombstones.
func (s *Store) HashKV(rev int64) (hash uint32, compactRev, currentRev int64, err error) {
	return s.HashKVInSteps(rev, func() error { return nil })
}

// HashKVInSteps is like HashKV, but calls pause after every rowsPerHashStep rows and aborts if it returns an
// error. A new compaction removes no rows until HashKVInSteps returns.
func (s *Store) HashKVInSteps(rev int64, pause func() error) (hash uint32, compactRev, currentRev int64, err error) {
	s.mu.RLock()
	h := kvHasher{store: s, compactRev: s.compactRev.Load()}
	currentRev = s.publishedRev.Load()
	if cached, ok := s.hashes.beforeCompaction.find(rev); ok {
		s.mu.RUnlock()
		return cached.CRC32, cached.CompactRev, currentRev, nil
	}
	switch {
	case rev > 0 && rev < h.compactRev:
		err = ErrCompacted
	case rev > currentRev:
		err = ErrFutureRev
	}
	if rev == 0 {
		rev = currentRev
	}
	if pendingRev := s.index.FirstPendingDeleteRev(0); err == nil && pendingRev != 0 && pendingRev <= rev {
		err = ErrDeletePending
	}
	if err != nil {
		s.mu.RUnlock()
		return 0, h.compactRev, currentRev, err
	}
	defer s.pinReader().unpin()
	s.mu.RUnlock()

	h.startAtRevision(rev)
	for done := false; !done; {
		if done, err = h.hashRows(rowsPerHashStep); err == nil && !done {
			err = pause()
		}
		if s.IsRetired() {
			err = ErrRetired
		}
		if err != nil {
			return 0, h.compactRev, currentRev, err
		}
	}
	s.mu.Lock()
	s.hashes.recordResult(h.result(), s.CompactRev())
	s.mu.Unlock()
	return h.crc, h.compactRev, currentRev, nil
}

// kvHasher computes one HashKV result in several steps. No compaction removes rows between the steps: the
// hasher runs either within a read that compactions wait for (see Store.pinReader), or as the first phase of
// the compaction itself.
type kvHasher struct {
	store      *Store
	compactRev int64
	// hashRev is the revision to hash. visibilityRev decides which compacted rows still count: a row at or
	// below compactRev is hashed only if a read at visibilityRev would return it. As in etcd, visibilityRev
	// is hashRev if any key exists at hashRev, and compactRev otherwise.
	hashRev, visibilityRev int64
	// visibleKeySearch iterates over the key index to find out whether any key exists at revision hashRev.
	visibleKeySearch     chunkedIndexIterator
	visibleKeySearchDone bool
	crc                  uint32
	// nextKey and endKey bound the engine keys that remain to be hashed.
	nextKey, endKey []byte
}

func (h *kvHasher) startAtRevision(rev int64) {
	h.hashRev = rev
	h.visibilityRev = h.compactRev
	h.crc = crc32.Update(0, crc32cTable, []byte(etcdKeyBucketName))
	prefix := h.store.prefix
	h.nextKey = prefix.NewKey()
	h.endKey = appendRevisionPrefix(nil, prefix, rev+1)
	if rev < 0 {
		h.endKey = h.nextKey
	}
}

// result returns the hash, once hashRows has reported that it is complete.
func (h *kvHasher) result() KVHash {
	return KVHash{Rev: h.hashRev, CompactRev: h.compactRev, CRC32: h.crc}
}

// hashRows hashes up to maxRows rows and reports whether the hash is complete.
func (h *kvHasher) hashRows(maxRows int) (done bool, err error) {
	for visits := maxRows * maxKeyVisitsPerRemovedRow; !h.visibleKeySearchDone; visits -= maxKeysPerLock {
		if visits <= 0 {
			return false, nil
		}
		h.searchChunkForVisibleKey()
	}
	h.nextKey, err = h.store.engine.ScanBounded(engine.RevisionsSpace, h.nextKey, h.endKey, maxRows, h.hashRow)
	if err != nil {
		return false, fmt.Errorf("hash rows: %w", err)
	}
	return h.nextKey == nil, nil
}

// searchChunkForVisibleKey checks the next batch of keys in the index for one that exists at revision
// h.hashRev.
func (h *kvHasher) searchChunkForVisibleKey() {
	x := h.store.index
	found := false
	h.store.mu.RLock()
	more := h.visibleKeySearch.visitNextChunk(x, func(id keyindex.KeyID, _ bool) bool {
		_, found = x.VisibleRevision(id, h.hashRev)
		return !found
	})
	h.store.mu.RUnlock()
	if found {
		h.visibilityRev = h.hashRev
	}
	h.visibleKeySearchDone = found || !more
}

func (h *kvHasher) hashRow(key, row []byte) error {
	at, err := parseRowKey(key)
	if err != nil {
		return err
	}
	hashed := true
	if at.Main <= h.compactRev {
		if hashed, err = h.survivesCompaction(at, row); err != nil {
			return err
		}
	}
	if hashed {
		h.crc = crc32.Update(h.crc, crc32cTable, key[keyspacePrefixLen:])
		h.crc = crc32.Update(h.crc, crc32cTable, row)
	}
	return nil
}

// survivesCompaction reports whether a row at or below the compact revision is included in the hash.
// Tombstones are never included: compaction removes those below the compact revision, and etcd's hash omits
// those exactly at it.
func (h *kvHasher) survivesCompaction(at keyindex.Revision, row []byte) (bool, error) {
	if at.Tombstone {
		return false, nil
	}
	var kv mvccpb.KeyValue
	if err := DecodeRow(row, &kv); err != nil {
		return false, fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	h.store.mu.RLock()
	defer h.store.mu.RUnlock()
	x := h.store.index
	id := x.Find(kv.Key)
	if id == 0 {
		return false, nil
	}
	seen, ok := x.VisibleRevision(id, h.visibilityRev)
	return ok && seen.EqualIgnoringTombstone(at), nil
}
