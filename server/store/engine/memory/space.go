package memory

import "sort"

// space is one key space. The tree has the newest version of every key. Older versions that
// an open snapshot still sees are in a map beside it, so that rows stay small and old
// versions cost nothing while no snapshot is open.
type space struct {
	heap *heap
	tree tree
	// older holds the older versions of a key, the oldest first. A key is in it if and only
	// if its row has olderFlag.
	older map[string][]row
	// retired has the keys of older, in the order in which their versions were replaced. A
	// key may be there more often than it has versions.
	retired retiredKeys
	// liveRows is the number of rows that are not deleted, liveBytes the length of their
	// keys and values, heldBytes their size in the heap.
	liveRows, liveBytes, heldBytes int64
	// sweptTo is the offset up to which the first sparse chunk is emptied.
	sweptTo int
}

type retired struct {
	key string
	// seq is the batch that replaced the version.
	seq uint64
}

// retiredKeys is a queue. It lies in parts of retiredPart keys, so that a long one is never copied
// while readers wait.
type retiredKeys struct {
	parts [][]retired
	// taken is how many keys of the first part were taken.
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

// take removes the first key.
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

// write is a batch that is being applied.
type write struct {
	seq uint64
	// open are the numbers of the open snapshots, in ascending order and all below seq.
	open []uint64
}

// seen tells whether an open snapshot sees a version that batch seq wrote and batch next
// replaced.
func (w *write) seen(seq, next uint64) bool {
	i := sort.Search(len(w.open), func(i int) bool { return w.open[i] >= seq })
	return i < len(w.open) && w.open[i] < next
}

// put sets a key whose row is in the heap already.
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

// count adds a live row to the totals with n = 1, and removes it with n = -1.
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

// retire is called for a row that is being replaced. If a snapshot sees the row, it is
// moved to older, and kept is true; otherwise the caller drops its bytes. retire also drops
// the older versions that no snapshot sees, and tells whether any are left.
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

// prune drops the versions of a key that no open snapshot sees, and tells whether any are
// left. next is the batch that replaced the last of them.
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

// collect frees versions that were replaced before the oldest snapshot, and empties sparse
// chunks, up to limit rows each. It moves about maxBytes at most, and tells whether there is
// more to free.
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

// at returns the version of r that a snapshot at seq sees, nil if it sees none.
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

// chunk fills the empty slice dst with rows that a snapshot at seq sees, for from <= key < to.
// It stops when dst is full or after it has looked at limit rows, and returns the key to go on
// with, nil at the end. Keys may lie in buffers, whose length is the capacity of dst.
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

// removeRange deletes the keys from <= key < to.
func (s *space) removeRange(w *write, from, to []byte) {
	rows, buffers := make([]pair, 0, rangeChunkRows), make([]keyBuffer, rangeChunkRows)
	for more := true; more; more = from != nil {
		rows, from = s.chunk(rows[:0], buffers, from, to, w.seq, rangeChunkRows)
		for i := range rows {
			s.remove(w, rows[i].key)
		}
	}
}

// rangeChunkRows bounds the memory of a range delete.
const rangeChunkRows = 256

// totalBytes is the memory of the space. usedBytes is the part for its live rows.
func (s *space) totalBytes() int64 {
	return s.heap.bytes.Load() + int64(s.tree.leaves)*leafBytes
}

func (s *space) usedBytes() int64 { return s.heldBytes + s.liveRows*rowBytes }
