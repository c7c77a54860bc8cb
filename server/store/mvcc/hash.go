package mvcc

import (
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hashSeed is the name of etcd's key bucket, which etcd hashes first.
const hashSeed = "key"

// maxHashes is the number of compaction hashes to keep, as in etcd.
const maxHashes = 10

// hashStepRows is the number of rows hashed per step, which takes about half a millisecond.
const hashStepRows = 1024

// compactionHash is the hash of the rows up to rev, taken before the compaction to rev removed any.
// prevCompactRev is the compact revision at that time.
type compactionHash struct {
	rev, compacted int64
	hash           uint32
}

// HashKV returns the CRC-32C of the rows up to rev (0 for the latest) as etcd computes it
// (server/storage/mvcc/hash.go in v3.7), with the compact revision that it is based on and the current
// revision. The hash covers the key and value of each row in order, except rows that compactions have made
// unreadable, whether or not they have been removed yet.
//
// For the revisions of the latest compactions since startup, it returns the hash from before that compaction,
// as etcd does. Members can thus compare hashes whether or not they have compacted yet.
//
// It returns ErrDeletePending while a large delete at or before rev has unwritten tombstones.
func (s *Store) HashKV(rev int64) (hash uint32, compactRev, currentRev int64, err error) {
	return s.HashKVInSteps(rev, func() error { return nil })
}

// HashKVInSteps is like HashKV, but calls pause after every hashStepRows rows and aborts if it returns an
// error. A new compaction removes no rows until HashKVInSteps returns.
func (s *Store) HashKVInSteps(rev int64, pause func() error) (hash uint32, compactRev, currentRev int64, err error) {
	s.mu.RLock()
	h := hasher{store: s, compacted: s.compacted.Load()}
	currentRev = s.published.Load()
	if i := slices.IndexFunc(s.hashes, func(c compactionHash) bool { return c.rev == rev }); i >= 0 {
		c := s.hashes[i]
		s.mu.RUnlock()
		return c.hash, c.compacted, currentRev, nil
	}
	switch {
	case rev > 0 && rev < h.compacted:
		err = ErrCompacted
	case rev > currentRev:
		err = ErrFutureRev
	}
	if rev == 0 {
		rev = currentRev
	}
	if pendingRev := s.index.FirstPendingRev(0); err == nil && pendingRev != 0 && pendingRev <= rev {
		err = ErrDeletePending
	}
	if err != nil {
		s.mu.RUnlock()
		return 0, h.compacted, currentRev, err
	}
	defer s.pin().unpin()
	s.mu.RUnlock()

	h.begin(rev)
	for done := false; !done; {
		if done, err = h.run(hashStepRows); err == nil && !done {
			err = pause()
		}
		if err != nil {
			return 0, h.compacted, currentRev, err
		}
	}
	return h.sum, h.compacted, currentRev, nil
}

// Hash is the hash of the rows up to Rev, computed when the compact revision was CompactRev.
type Hash struct {
	Rev, CompactRev int64
	Sum             uint32
}

// CompactionHashes returns the hashes of the latest compactions since startup, newest first.
func (s *Store) CompactionHashes() []Hash {
	s.mu.RLock()
	defer s.mu.RUnlock()
	hashes := make([]Hash, len(s.hashes))
	for i, c := range s.hashes {
		hashes[len(hashes)-1-i] = Hash{Rev: c.rev, CompactRev: c.compacted, Sum: c.hash}
	}
	return hashes
}

// storeHash records the hash of a compaction, evicting the oldest if necessary. It skips a compaction to
// revision 0, because HashKV(0) means the latest revision. etcd does not skip it, and from then on returns
// the hash of no rows for HashKV(0).
func (s *Store) storeHash(c compactionHash) {
	if c.rev == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.hashes) == maxHashes {
		s.hashes = slices.Delete(s.hashes, 0, 1)
	}
	s.hashes = append(s.hashes, c)
}

// hasher computes one hash incrementally. Its rows cannot disappear, because it belongs either to a
// registered reader (see Store.pinReader) or to a compactionSweep, which waits for it.
type hasher struct {
	store     *Store
	compacted int64
	// hashRev is the revision to hash. Rows at or below compactRev are hashed only if they are visible at
	// keepAt. As in etcd, keepAt is hashRev if any key is visible at hashRev, and compactRev otherwise.
	// visibleKeySearch searches for such a key until probeDone is set.
	rev, keepAt int64
	probe       walker
	probeDone   bool
	sum         uint32
	// freedBytes is the size of the rows that a compaction to sweepTo removes. It is not computed if sweepTo
	// is 0.
	sweepTo, freedBytes int64
	// nextKey and endKey bound the engine keys that remain to be hashed.
	next, end []byte
}

func (h *hasher) begin(rev int64) {
	h.rev, h.keepAt = rev, h.compacted
	h.sum = crc32.Update(0, castagnoli, []byte(hashSeed))
	prefix := h.store.prefix
	h.next, h.end = prefix.Key(), appendRevisionPrefix(nil, prefix, rev+1)
	if rev < 0 {
		h.end = h.next
	}
}

// run hashes up to maxRows rows and reports whether the hash is complete.
func (h *hasher) run(maxRows int) (done bool, err error) {
	for visits := maxRows * visitsPerRow; !h.probeDone; visits -= maxKeysPerLock {
		if visits <= 0 {
			return false, nil
		}
		h.probeNextChunk()
	}
	h.next, err = h.store.engine.ScanStep(engine.Revisions, h.next, h.end, maxRows, h.hashRow)
	if err != nil {
		return false, fmt.Errorf("hash rows: %w", err)
	}
	return h.next == nil, nil
}

// probeNextChunk searches the next chunk of the index for a key that is visible at h.hashRev.
func (h *hasher) probeNextChunk() {
	x, found := h.store.index, false
	h.store.mu.RLock()
	more := h.probe.chunk(x, func(id keyindex.ID, _ bool) bool {
		_, found = x.Visible(id, h.rev)
		return !found
	})
	h.store.mu.RUnlock()
	if found {
		h.keepAt = h.rev
	}
	h.probeDone = found || !more
}

func (h *hasher) hashRow(key, row []byte) error {
	at, err := parseRowKey(key)
	if err != nil {
		return err
	}
	if h.sweepTo > 0 {
		if err := h.countFreed(at, key, row); err != nil {
			return err
		}
	}
	hashed := true
	if at.Main <= h.compacted {
		if hashed, err = h.survivesCompaction(at, row); err != nil {
			return err
		}
	}
	if hashed {
		h.sum = crc32.Update(h.sum, castagnoli, key[prefixLen:])
		h.sum = crc32.Update(h.sum, castagnoli, row)
	}
	return nil
}

// countFreed adds a row to freedBytes if the compaction removes it.
func (h *hasher) countFreed(at keyindex.Revision, key, row []byte) error {
	var kv mvccpb.KeyValue
	if err := DecodeRow(row, &kv); err != nil {
		return fmt.Errorf("revision %d.%d: %w", at.Main, at.Sub, err)
	}
	h.store.mu.RLock()
	defer h.store.mu.RUnlock()
	x := h.store.index
	if id := x.Find(kv.Key); id == 0 || x.IsGarbage(id, at, h.sweepTo) {
		h.freedBytes += rowLen(key, row)
	}
	return nil
}

// survivesCompaction reports whether a row at or below the compact revision is included in the hash. A
// tombstone never is: compaction removes it below the compact revision, and etcd omits it at the compact
// revision.
func (h *hasher) survivesCompaction(at keyindex.Revision, row []byte) (bool, error) {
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
	seen, ok := x.Visible(id, h.keepAt)
	return ok && seen.Same(at), nil
}
