package memory

import "sort"

// versionedTable holds the rows of one engine.Space. A B+ tree holds the latest version of every key. Older
// versions that are still visible to an open snapshot are kept in a separate map, so that rows stay small and
// versioning is free while no snapshot is open.
type space struct {
	arena *arena
	tree  tree
	// older holds the older versions of each key, oldest first. A key is in the map if and only if its row
	// has olderFlag.
	older map[string][]row
	// supersededVersions queues the keys of olderVersionsByKey in the order in which their versions were
	// replaced. A key may appear more often than it has versions.
	retired retiredQueue
	// liveRows is the number of rows that are not deleted, liveBytes is the length of their keys and values,
	// and arenaBytes is their encoded size in the arena.
	liveRows, liveBytes, arenaBytes int64
	// sweepOffset is the offset up to which the first sparse chunk has been evacuated.
	sweepOffset int
}

type retiredKey struct {
	key string
	// seq is the sequence number of the batch that replaced the version.
	seq uint64
}

// retiredQueue is a FIFO queue. It is stored in segments of retiredSegmentLen keys, so that a long queue is
// never copied while readers are blocked.
type retiredQueue struct {
	segments [][]retiredKey
	// head is the number of keys already removed from the first segment.
	head, len int
}

const retiredSegmentLen = 1 << 10

func (q *retiredQueue) push(r retiredKey) {
	n := len(q.segments)
	if n == 0 || len(q.segments[n-1]) == retiredSegmentLen {
		q.segments = append(q.segments, nil)
		n++
	}
	q.segments[n-1] = append(q.segments[n-1], r)
	q.len++
}

func (q *retiredQueue) first() *retiredKey { return &q.segments[0][q.head] }

// pop removes and returns the first key.
func (q *retiredQueue) pop() (r retiredKey) {
	r, *q.first() = *q.first(), retiredKey{}
	q.len--
	if q.head++; q.head == len(q.segments[0]) {
		q.segments[0], q.head = nil, 0
		q.segments = q.segments[1:]
	}
	return r
}

func newSpace() *space {
	h := newArena()
	return &space{arena: h, tree: newTree(h), older: map[string][]row{}}
}

// writeContext describes the batch that is being applied.
type writeContext struct {
	seq uint64
	// openSnapshotSeqs holds the sequence numbers of the open snapshots, in ascending order. All are less
	// than batchSeq.
	openSnapshots []uint64
}

// isVisible reports whether any open snapshot can see a version that was written by batch seq and replaced by
// batch next.
func (w *writeContext) isVisible(seq, next uint64) bool {
	i := sort.Search(len(w.openSnapshots), func(i int) bool { return w.openSnapshots[i] >= seq })
	return i < len(w.openSnapshots) && w.openSnapshots[i] < next
}

// put sets a key whose row has already been written to the arena.
func (s *space) put(w *writeContext, p allocation, key, value []byte) {
	r := row{p.location, w.seq}
	s.count(1, len(key)+len(value), p.size)
	if s.tree.append(key, r) {
		return
	}
	old := s.tree.get(key)
	if old == nil {
		s.tree.insert(key, r)
		return
	}
	previous := old.location
	hasOlder, retained := s.retire(w, key, old)
	if hasOlder {
		r.seqFlags |= olderFlag
	}
	*old = r
	if !retained {
		s.drop(previous)
	}
}

// count adds a live row to the totals if n is 1, and subtracts it if n is -1.
func (s *space) count(n, dataBytes, arenaBytes int) {
	s.liveRows += int64(n)
	s.liveBytes += int64(n * dataBytes)
	s.arenaBytes += int64(n * arenaBytes)
}

// drop marks the bytes of a row as garbage.
func (s *space) drop(p location) {
	var buf keyBuffer
	_, _, size := s.arena.row(p, &buf)
	s.arena.drop(p, size)
}

// remove deletes a key.
func (s *space) remove(w *writeContext, key []byte) {
	old := s.tree.get(key)
	if old == nil || old.deleted() {
		return
	}
	previous := old.location
	hasOlder, retained := s.retire(w, key, old)
	if hasOlder {
		// The tree still needs a row for the key, since it has older versions.
		*old = row{s.arena.put(key, nil).location, w.seq | deletedFlag | olderFlag}
	} else {
		s.tree.remove(key)
	}
	if !retained {
		s.drop(previous)
	}
}

// supersedeVersion handles a row that is being replaced. If a snapshot can see the row, it moves to
// s.olderVersionsByKey and retained is true; otherwise the caller must mark its bytes as garbage.
// supersedeVersion also drops the older versions that no snapshot can see, and hasOlder reports whether any
// remain.
func (s *space) retire(w *writeContext, key []byte, old *row) (hasOlder, retained bool) {
	if !old.deleted() {
		var buf keyBuffer
		key, value, size := s.arena.row(old.location, &buf)
		s.count(-1, len(key)+len(value), size)
	}
	var versions []row
	if old.hasOlder() {
		versions = s.older[string(key)]
	}
	retained = w.isVisible(old.seq(), w.seq)
	if !retained && len(versions) == 0 {
		return false, false
	}
	if retained {
		r := *old
		r.seqFlags &^= olderFlag
		versions = append(versions, r)
		s.retired.push(retiredKey{string(key), w.seq})
	}
	return s.prune(w, key, versions, w.seq), retained
}

// prune drops the versions of a key that no open snapshot can see, and reports whether any remain. next is
// the batch that replaced the last of the versions.
func (s *space) prune(w *writeContext, key []byte, versions []row, next uint64) bool {
	firstRetained := len(versions)
	for i := len(versions) - 1; i >= 0; i-- {
		v := versions[i]
		if w.isVisible(v.seq(), next) {
			firstRetained--
			versions[firstRetained] = v
		} else {
			s.drop(v.location)
		}
		next = v.seq()
	}
	if firstRetained == len(versions) {
		delete(s.older, string(key))
		return false
	}
	n := copy(versions, versions[firstRetained:])
	clear(versions[n:])
	s.older[string(key)] = versions[:n]
	return true
}

// collectGarbage frees versions that were replaced before the oldest snapshot, and evacuates sparse chunks,
// handling up to limit rows in each phase. It moves at most about maxBytes, and reports whether more work
// remains.
func (s *space) collectGarbage(w *writeContext, limit, maxBytes int) (more bool) {
	oldest := w.seq
	if len(w.openSnapshots) > 0 {
		oldest = w.openSnapshots[0]
	}
	for n := 0; s.retired.len > 0 && s.retired.first().seq <= oldest; n++ {
		if n == limit {
			more = true
			break
		}
		s.collectKey(w, []byte(s.retired.pop().key))
	}
	return s.sweep(limit, maxBytes) || more
}

func (s *space) collectKey(w *writeContext, key []byte) {
	r := s.tree.get(key)
	if r == nil || !r.hasOlder() || s.prune(w, key, s.older[string(key)], r.seq()) {
		return
	}
	r.seqFlags &^= olderFlag
	if r.deleted() {
		previous := r.location
		s.tree.remove(key)
		s.drop(previous)
	}
}

// versionAt returns the version of r that is visible at seq, or nil.
func (s *space) versionAt(r *row, seq uint64) *row {
	if r.seq() <= seq {
		return undeleted(r)
	}
	if !r.hasOlder() {
		return nil
	}
	var buf keyBuffer
	key, _, _ := s.arena.row(r.location, &buf)
	versions := s.older[string(key)]
	for i := len(versions) - 1; i >= 0; i-- {
		if versions[i].seq() <= seq {
			return undeleted(&versions[i])
		}
	}
	return nil
}

func undeleted(r *row) *row {
	if r.deleted() {
		return nil
	}
	return r
}

// scanChunk fills the empty slice dst with the rows in [from, to) that are visible at seq. It stops when dst
// is full or after examining limit rows, and returns the key to resume from, or nil at the end. Keys may be
// stored in buffers, whose length must equal the capacity of dst.
func (s *space) scanChunk(dst []keyValue, buffers []keyBuffer, from, to []byte, seq uint64, limit int) (rows []keyValue, next []byte) {
	l, i := s.tree.seek(from)
	for examined := 0; l != nil; l, i = l.next, 0 {
		for ; i < l.n; i++ {
			r := &l.rows[i]
			if to != nil && s.tree.compare(r, to) >= 0 {
				return dst, nil
			}
			n := len(dst)
			if examined == limit || n == cap(dst) {
				return dst, s.tree.keyOf(r)
			}
			examined++
			if v := s.versionAt(r, seq); v != nil {
				key, value, _ := s.arena.row(v.location, &buffers[n])
				dst = append(dst, keyValue{key, value})
			}
		}
	}
	return dst, nil
}

// removeRange deletes the keys in [from, to).
func (s *space) removeRange(w *writeContext, from, to []byte) {
	rows, buffers := make([]keyValue, 0, rangeChunkRows), make([]keyBuffer, rangeChunkRows)
	for more := true; more; more = from != nil {
		rows, from = s.scanChunk(rows[:0], buffers, from, to, w.seq, rangeChunkRows)
		for i := range rows {
			s.remove(w, rows[i].key)
		}
	}
}

// rangeChunkRows limits the memory used by a range delete.
const rangeChunkRows = 256

// totalBytes returns the memory used by the space. usedBytes returns the part used by live rows.
func (s *space) totalBytes() int64 {
	return s.arena.bytes.Load() + int64(s.tree.leaves)*leafBytes
}

func (s *space) usedBytes() int64 { return s.arenaBytes + s.liveRows*rowBytes }
