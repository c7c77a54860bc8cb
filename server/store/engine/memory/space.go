package memory

import "sort"

// space is one key space. The tree holds the latest version of every key. Older versions that are still
// visible to an open snapshot are kept in a separate map, so that rows stay small and versioning is free
// while no snapshot is open.
type space struct {
	heap *heap
	tree tree
	// older holds the older versions of each key, oldest first. A key is in the map if and only if its row
	// has olderFlag.
	older map[string][]row
	// retired queues the keys of older in the order in which their versions were replaced. A key may appear
	// more often than it has versions.
	retired retiredKeys
	// liveRows is the number of rows that are not deleted, liveBytes is the length of their keys and values,
	// and arenaBytes is their encoded size in the arena.
	liveRows, liveBytes, heldBytes int64
	// sweepOffset is the offset up to which the first sparse chunk has been evacuated.
	sweptTo int
}

type retired struct {
	key string
	// seq is the sequence number of the batch that replaced the version.
	seq uint64
}

// retiredQueue is a FIFO queue. It is stored in segments of retiredSegmentLen keys, so that a long queue is
// never copied while readers are blocked.
type retiredKeys struct {
	parts [][]retired
	// head is the number of keys already removed from the first segment.
	taken, len int
}

const retiredPart = 1 << 10

func (q *retiredKeys) add(r retired) {
	n := len(q.parts)
	if n == 0 || len(q.parts[n-1]) == retiredPart {
		q.parts = append(q.parts, nil)
		n++
	}
	q.parts[n-1] = append(q.parts[n-1], r)
	q.len++
}

func (q *retiredKeys) first() *retired { return &q.parts[0][q.taken] }

// pop removes and returns the first key.
func (q *retiredKeys) take() (r retired) {
	r, *q.first() = *q.first(), retired{}
	q.len--
	if q.taken++; q.taken == len(q.parts[0]) {
		q.parts[0], q.taken = nil, 0
		q.parts = q.parts[1:]
	}
	return r
}

func newSpace() *space {
	h := newHeap()
	return &space{heap: h, tree: newTree(h), older: map[string][]row{}}
}

// writeContext describes the batch that is being applied.
type write struct {
	seq uint64
	// openSnapshots holds the sequence numbers of the open snapshots, in ascending order. All are less than
	// seq.
	open []uint64
}

// isVisible reports whether any open snapshot can see a version that was written by batch seq and replaced by
// batch next.
func (w *write) seen(seq, next uint64) bool {
	i := sort.Search(len(w.open), func(i int) bool { return w.open[i] >= seq })
	return i < len(w.open) && w.open[i] < next
}

// put sets a key whose row has already been written to the arena.
func (s *space) put(w *write, p placed, key, value []byte) {
	r := row{p.place, w.seq}
	s.count(1, len(key)+len(value), p.size)
	if s.tree.append(key, r) {
		return
	}
	old := s.tree.get(key)
	if old == nil {
		s.tree.insert(key, r)
		return
	}
	was := old.place
	older, kept := s.retire(w, key, old)
	if older {
		r.seqFlags |= olderFlag
	}
	*old = r
	if !kept {
		s.drop(was)
	}
}

// count adds a live row to the totals if n is 1, and subtracts it if n is -1.
func (s *space) count(n, dataBytes, heldBytes int) {
	s.liveRows += int64(n)
	s.liveBytes += int64(n * dataBytes)
	s.heldBytes += int64(n * heldBytes)
}

// drop marks the bytes of a row as garbage.
func (s *space) drop(p place) {
	var buf keyBuffer
	_, _, size := s.heap.row(p, &buf)
	s.heap.drop(p, size)
}

// remove deletes a key.
func (s *space) remove(w *write, key []byte) {
	old := s.tree.get(key)
	if old == nil || old.deleted() {
		return
	}
	was := old.place
	older, kept := s.retire(w, key, old)
	if older {
		// The tree still needs a row for the key, since it has older versions.
		*old = row{s.heap.put(key, nil).place, w.seq | deletedFlag | olderFlag}
	} else {
		s.tree.remove(key)
	}
	if !kept {
		s.drop(was)
	}
}

// retire handles a row that is being replaced. If a snapshot can see the row, it moves to s.older and
// retained is true; otherwise the caller must drop its bytes. retire also drops the older versions that no
// snapshot can see, and hasOlder reports whether any remain.
func (s *space) retire(w *write, key []byte, old *row) (older, kept bool) {
	if !old.deleted() {
		var buf keyBuffer
		key, value, size := s.heap.row(old.place, &buf)
		s.count(-1, len(key)+len(value), size)
	}
	var versions []row
	if old.older() {
		versions = s.older[string(key)]
	}
	kept = w.seen(old.seq(), w.seq)
	if !kept && len(versions) == 0 {
		return false, false
	}
	if kept {
		r := *old
		r.seqFlags &^= olderFlag
		versions = append(versions, r)
		s.retired.add(retired{string(key), w.seq})
	}
	return s.prune(w, key, versions, w.seq), kept
}

// prune drops the versions of a key that no open snapshot can see, and reports whether any remain. next is
// the batch that replaced the last of the versions.
func (s *space) prune(w *write, key []byte, versions []row, next uint64) bool {
	kept := len(versions)
	for i := len(versions) - 1; i >= 0; i-- {
		v := versions[i]
		if w.seen(v.seq(), next) {
			kept--
			versions[kept] = v
		} else {
			s.drop(v.place)
		}
		next = v.seq()
	}
	if kept == len(versions) {
		delete(s.older, string(key))
		return false
	}
	n := copy(versions, versions[kept:])
	clear(versions[n:])
	s.older[string(key)] = versions[:n]
	return true
}

// collectGarbage frees versions that were replaced before the oldest snapshot, and evacuates sparse chunks,
// handling up to limit rows in each phase. It moves at most about maxBytes, and reports whether more work
// remains.
func (s *space) collect(w *write, limit, maxBytes int) (more bool) {
	oldest := w.seq
	if len(w.open) > 0 {
		oldest = w.open[0]
	}
	for n := 0; s.retired.len > 0 && s.retired.first().seq <= oldest; n++ {
		if n == limit {
			more = true
			break
		}
		s.collectKey(w, []byte(s.retired.take().key))
	}
	return s.sweep(limit, maxBytes) || more
}

func (s *space) collectKey(w *write, key []byte) {
	r := s.tree.get(key)
	if r == nil || !r.older() || s.prune(w, key, s.older[string(key)], r.seq()) {
		return
	}
	r.seqFlags &^= olderFlag
	if r.deleted() {
		was := r.place
		s.tree.remove(key)
		s.drop(was)
	}
}

// versionAt returns the version of r that is visible at seq, or nil.
func (s *space) at(r *row, seq uint64) *row {
	if r.seq() <= seq {
		return undeleted(r)
	}
	if !r.older() {
		return nil
	}
	var buf keyBuffer
	key, _, _ := s.heap.row(r.place, &buf)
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
func (s *space) chunk(dst []pair, buffers []keyBuffer, from, to []byte, seq uint64, limit int) (rows []pair, next []byte) {
	l, i := s.tree.seek(from)
	for looked := 0; l != nil; l, i = l.next, 0 {
		for ; i < l.n; i++ {
			r := &l.rows[i]
			if to != nil && s.tree.compare(r, to) >= 0 {
				return dst, nil
			}
			n := len(dst)
			if looked == limit || n == cap(dst) {
				return dst, s.tree.keyOf(r)
			}
			looked++
			if v := s.at(r, seq); v != nil {
				key, value, _ := s.heap.row(v.place, &buffers[n])
				dst = append(dst, pair{key, value})
			}
		}
	}
	return dst, nil
}

// removeRange deletes the keys in [from, to).
func (s *space) removeRange(w *write, from, to []byte) {
	rows, buffers := make([]pair, 0, rangeChunkRows), make([]keyBuffer, rangeChunkRows)
	for more := true; more; more = from != nil {
		rows, from = s.chunk(rows[:0], buffers, from, to, w.seq, rangeChunkRows)
		for i := range rows {
			s.remove(w, rows[i].key)
		}
	}
}

// rangeChunkRows limits the memory used by a range delete.
const rangeChunkRows = 256

// totalBytes returns the memory used by the space. usedBytes returns the part used by live rows.
func (s *space) totalBytes() int64 {
	return s.heap.bytes.Load() + int64(s.tree.leaves)*leafBytes
}

func (s *space) usedBytes() int64 { return s.heldBytes + s.liveRows*rowBytes }
