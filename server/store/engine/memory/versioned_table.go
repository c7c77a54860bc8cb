package memory

import "sort"

// versionedTable holds the rows of one engine.Space. A B+ tree holds the latest version of every key. Older
// versions that are still visible to an open snapshot are kept in a separate map, so that rows stay small and
// versioning is free while no snapshot is open.
type versionedTable struct {
	arena          *rowArena
	latestVersions bPlusTree
	// olderVersionsByKey holds the replaced versions of each key that open snapshots may still read, oldest
	// first. A key is in the map if and only if its latest version has hasOlderVersionsFlag set.
	olderVersionsByKey map[string][]rowVersion
	// supersededVersions is the garbage collection queue for olderVersionsByKey, ordered by when each version
	// was replaced. It may contain stale entries for versions that were already dropped.
	supersededVersions supersededVersionQueue
	// liveRowCount is the number of rows that are not deleted, liveKeyValueBytes is the total length of their
	// keys and values, and liveArenaBytes is their encoded size in the arena.
	liveRowCount, liveKeyValueBytes, liveArenaBytes int64
	// chunkCompactionOffset is the offset of the next row to move out of the chunk that
	// compactFragmentedChunks is emptying.
	chunkCompactionOffset int
}

type supersededVersion struct {
	key string
	// supersededAtSeq is the sequence number of the batch that overwrote or deleted this version of the key.
	supersededAtSeq uint64
}

// supersededVersionQueue is a FIFO queue of keys whose old versions await garbage collection. It is stored in
// fixed-size segments, so that growing a long queue never copies it while the write lock blocks readers.
type supersededVersionQueue struct {
	segments [][]supersededVersion
	// headIndex is the index of the queue's first element in segments[0], and len is the total number of
	// elements.
	headIndex, len int
}

const supersededQueueSegmentLen = 1 << 10

func (q *supersededVersionQueue) push(r supersededVersion) {
	n := len(q.segments)
	if n == 0 || len(q.segments[n-1]) == supersededQueueSegmentLen {
		q.segments = append(q.segments, nil)
		n++
	}
	q.segments[n-1] = append(q.segments[n-1], r)
	q.len++
}

func (q *supersededVersionQueue) peek() *supersededVersion { return &q.segments[0][q.headIndex] }

// pop removes and returns the oldest element of the queue.
func (q *supersededVersionQueue) pop() (r supersededVersion) {
	r = *q.peek()
	*q.peek() = supersededVersion{}
	q.len--
	if q.headIndex++; q.headIndex == len(q.segments[0]) {
		q.segments[0] = nil
		q.headIndex = 0
		q.segments = q.segments[1:]
	}
	return r
}

func newVersionedTable() *versionedTable {
	h := newRowArena()
	return &versionedTable{arena: h, latestVersions: newBPlusTree(h), olderVersionsByKey: map[string][]rowVersion{}}
}

// applyContext holds the sequence numbers that are needed while applying a batch: its own, and those of the
// open snapshots.
type applyContext struct {
	batchSeq uint64
	// openSnapshotSeqs holds, for each open snapshot, the sequence number of the last batch that it can see.
	// The numbers are ascending, and all are less than batchSeq.
	openSnapshotSeqs []uint64
}

// isVisibleToSnapshot reports whether any open snapshot can see a row version that was written by the batch
// with sequence number seq and replaced by the batch with sequence number next.
func (w *applyContext) isVisibleToSnapshot(seq, next uint64) bool {
	i := sort.Search(len(w.openSnapshotSeqs), func(i int) bool { return w.openSnapshotSeqs[i] >= seq })
	return i < len(w.openSnapshotSeqs) && w.openSnapshotSeqs[i] < next
}

// put makes the row at arena location p the latest version of key. The caller has already copied the key and
// value there.
func (s *versionedTable) put(w *applyContext, p arenaAllocation, key, value []byte) {
	r := rowVersion{p.arenaLocation, w.batchSeq}
	s.updateLiveRowStats(1, len(key)+len(value), p.sizeBytes)
	if s.latestVersions.tryAppend(key, r) {
		return
	}
	old := s.latestVersions.get(key)
	if old == nil {
		s.latestVersions.insert(key, r)
		return
	}
	previous := old.arenaLocation
	hasOlder, retained := s.supersedeVersion(w, key, old)
	if hasOlder {
		r.batchSeqAndFlags |= hasOlderVersionsFlag
	}
	*old = r
	if !retained {
		s.markRowAsGarbage(previous)
	}
}

// updateLiveRowStats updates the table's count and sizes of live rows for one row, which was added if n is 1
// and removed if n is -1.
func (s *versionedTable) updateLiveRowStats(n, dataBytes, arenaBytes int) {
	s.liveRowCount += int64(n)
	s.liveKeyValueBytes += int64(n * dataBytes)
	s.liveArenaBytes += int64(n * arenaBytes)
}

// markRowAsGarbage tells the arena that the row at location p is no longer needed.
func (s *versionedTable) markRowAsGarbage(p arenaLocation) {
	var buf revisionKeyBuffer
	_, _, size := s.arena.decodeRowAt(p, &buf)
	s.arena.markRowAsGarbage(p, size)
}

// remove deletes a key. Its old value is retained if an open snapshot can still see it.
func (s *versionedTable) remove(w *applyContext, key []byte) {
	old := s.latestVersions.get(key)
	if old == nil || old.isTombstone() {
		return
	}
	previous := old.arenaLocation
	hasOlder, retained := s.supersedeVersion(w, key, old)
	if hasOlder {
		// Leave a tombstone in the tree, so that open snapshots can still find the key's older versions.
		*old = rowVersion{s.arena.appendRow(key, nil).arenaLocation, w.batchSeq | tombstoneFlag | hasOlderVersionsFlag}
	} else {
		s.latestVersions.remove(key)
	}
	if !retained {
		s.markRowAsGarbage(previous)
	}
}

// supersedeVersion handles old, the latest version of a key that is being overwritten or deleted. It saves
// old in olderVersionsByKey if an open snapshot can see it, and drops the key's earlier versions that no
// snapshot can see.
//
// retained reports whether old was saved; if not, the caller must mark it as garbage. hasOlder reports
// whether the key has any saved versions left.
func (s *versionedTable) supersedeVersion(w *applyContext, key []byte, old *rowVersion) (hasOlder, retained bool) {
	if !old.isTombstone() {
		var buf revisionKeyBuffer
		key, value, size := s.arena.decodeRowAt(old.arenaLocation, &buf)
		s.updateLiveRowStats(-1, len(key)+len(value), size)
	}
	var versions []rowVersion
	if old.hasOlderVersions() {
		versions = s.olderVersionsByKey[string(key)]
	}
	retained = w.isVisibleToSnapshot(old.batchSeq(), w.batchSeq)
	if !retained && len(versions) == 0 {
		return false, false
	}
	if retained {
		r := *old
		r.batchSeqAndFlags &^= hasOlderVersionsFlag
		versions = append(versions, r)
		s.supersededVersions.push(supersededVersion{string(key), w.batchSeq})
	}
	return s.dropInvisibleVersions(w, key, versions, w.batchSeq), retained
}

// dropInvisibleVersions drops those older versions of a key that no open snapshot can see, and reports
// whether any remain. next is the sequence number of the batch that wrote the key's latest version.
func (s *versionedTable) dropInvisibleVersions(w *applyContext, key []byte, versions []rowVersion, next uint64) bool {
	firstRetained := len(versions)
	for i := len(versions) - 1; i >= 0; i-- {
		v := versions[i]
		if w.isVisibleToSnapshot(v.batchSeq(), next) {
			firstRetained--
			versions[firstRetained] = v
		} else {
			s.markRowAsGarbage(v.arenaLocation)
		}
		next = v.batchSeq()
	}
	if firstRetained == len(versions) {
		delete(s.olderVersionsByKey, string(key))
		return false
	}
	n := copy(versions, versions[firstRetained:])
	clear(versions[n:])
	s.olderVersionsByKey[string(key)] = versions[:n]
	return true
}

// collectGarbage frees the row versions that were replaced before the oldest open snapshot was taken, and
// then moves live rows out of fragmented arena chunks. It handles up to limit rows in each of the two phases,
// moves at most about maxBytes, and reports whether more work remains.
func (s *versionedTable) collectGarbage(w *applyContext, limit, maxBytes int) (more bool) {
	oldest := w.batchSeq
	if len(w.openSnapshotSeqs) > 0 {
		oldest = w.openSnapshotSeqs[0]
	}
	for n := 0; s.supersededVersions.len > 0 && s.supersededVersions.peek().supersededAtSeq <= oldest; n++ {
		if n == limit {
			more = true
			break
		}
		s.collectOldVersionsOfKey(w, []byte(s.supersededVersions.pop().key))
	}
	return s.compactFragmentedChunks(limit, maxBytes) || more
}

func (s *versionedTable) collectOldVersionsOfKey(w *applyContext, key []byte) {
	r := s.latestVersions.get(key)
	if r == nil || !r.hasOlderVersions() || s.dropInvisibleVersions(w, key, s.olderVersionsByKey[string(key)], r.batchSeq()) {
		return
	}
	r.batchSeqAndFlags &^= hasOlderVersionsFlag
	if r.isTombstone() {
		previous := r.arenaLocation
		s.latestVersions.remove(key)
		s.markRowAsGarbage(previous)
	}
}

// versionVisibleAt returns the version of row r that a snapshot at batch sequence number seq sees, or nil if
// the key does not exist in that snapshot.
func (s *versionedTable) versionVisibleAt(r *rowVersion, seq uint64) *rowVersion {
	if r.batchSeq() <= seq {
		return nilIfTombstone(r)
	}
	if !r.hasOlderVersions() {
		return nil
	}
	var buf revisionKeyBuffer
	key, _, _ := s.arena.decodeRowAt(r.arenaLocation, &buf)
	versions := s.olderVersionsByKey[string(key)]
	for i := len(versions) - 1; i >= 0; i-- {
		if versions[i].batchSeq() <= seq {
			return nilIfTombstone(&versions[i])
		}
	}
	return nil
}

func nilIfTombstone(r *rowVersion) *rowVersion {
	if r.isTombstone() {
		return nil
	}
	return r
}

// scanNextRows fills the empty slice dst with the rows in [from, to) that are visible at batch sequence
// number seq. It stops when dst is full or after examining limit rows, and returns the key to resume from, or
// nil at the end. The returned keys may point into buffers, whose length must equal the capacity of dst.
func (s *versionedTable) scanNextRows(
	dst []keyValue, buffers []revisionKeyBuffer, from, to []byte, seq uint64, limit int,
) (rows []keyValue, next []byte) {
	l, i := s.latestVersions.seek(from)
	for examined := 0; l != nil; l, i = l.nextLeaf, 0 {
		for ; i < l.rowCount; i++ {
			r := &l.rows[i]
			if to != nil && s.latestVersions.compareRowKey(r, to) >= 0 {
				return dst, nil
			}
			n := len(dst)
			if examined == limit || n == cap(dst) {
				return dst, s.latestVersions.copyRowKey(r)
			}
			examined++
			if v := s.versionVisibleAt(r, seq); v != nil {
				key, value, _ := s.arena.decodeRowAt(v.arenaLocation, &buffers[n])
				dst = append(dst, keyValue{key, value})
			}
		}
	}
	return dst, nil
}

// removeRange deletes the keys in [from, to).
func (s *versionedTable) removeRange(w *applyContext, from, to []byte) {
	rows := make([]keyValue, 0, rangeDeleteBatchRows)
	buffers := make([]revisionKeyBuffer, rangeDeleteBatchRows)
	for more := true; more; more = from != nil {
		rows, from = s.scanNextRows(rows[:0], buffers, from, to, w.batchSeq, rangeDeleteBatchRows)
		for i := range rows {
			s.remove(w, rows[i].key)
		}
	}
}

// rangeDeleteBatchRows is how many rows a range delete collects and removes at a time, which limits its
// memory use.
const rangeDeleteBatchRows = 256

// totalBytes returns the memory that the table's arena and B+ tree leaves occupy, including garbage.
func (s *versionedTable) totalBytes() int64 {
	return s.arena.totalBytes.Load() + int64(s.latestVersions.leafCount)*leafNodeStructBytes
}

func (s *versionedTable) usedBytes() int64 {
	return s.liveArenaBytes + s.liveRowCount*rowVersionStructBytes
}
