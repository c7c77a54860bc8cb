package keyindex

import (
	"cmp"
	"hash/maphash"
)

// MaxSub is the highest sub revision.
const MaxSub = tombstoneBit - 1

// Revision identifies one change of a key.
type Revision struct {
	// Main is the store revision, which each modifying command increments. Sub numbers the changes within one
	// command.
	Main int64
	Sub  uint32
	// Tombstone is set when the revision deleted the key.
	Tombstone bool
}

// Before reports whether a is older than b.
func (a Revision) Before(b Revision) bool {
	return a.Main < b.Main || a.Main == b.Main && a.Sub < b.Sub
}

// Compare orders revisions from the oldest to the newest.
func (a Revision) Compare(b Revision) int {
	return cmp.Or(cmp.Compare(a.Main, b.Main), cmp.Compare(a.Sub, b.Sub))
}

// Same reports whether a and b have the same main and sub revision, ignoring Tombstone.
func (a Revision) Same(b Revision) bool { return a.Main == b.Main && a.Sub == b.Sub }

// ID identifies a key in an Index until the key is removed. 0 means no key.
type ID uint32

// Index maps keys to their revisions. It holds both staged and published revisions; callers distinguish them
// by revision number.
type Index struct {
	keys keyTable
	tree tree
	// table finds records by key hash. hashSeed differs between processes, which does not affect determinism,
	// because the table is never iterated.
	table hashTable
	seed  maphash.Seed
	// leases holds the lease of each live key that has one.
	leases leaseTable
	// pendingDeletes holds the unfinished large deletes, oldest first.
	pendingDeletes []*pendingDelete
	// scratch is the buffer of scratchKey.
	scratch []byte
}

// New returns an empty index.
func New() *Index {
	x := &Index{
		keys:  keyTable{arena: newArena()},
		table: newHashTable(),
		seed:  maphash.MakeSeed(),
	}
	x.tree = newTree(&x.keys)
	return x
}

// Len returns the number of keys, including deleted keys that still have revisions.
func (x *Index) Len() int { return x.keys.records.count() }

// Find returns the ID of a key, or 0 if it is not in the index.
func (x *Index) Find(key []byte) ID { return x.findHashed(key, x.hash(key)) }

func (x *Index) hash(key []byte) uint64 { return maphash.Bytes(x.seed, key) }

func (x *Index) findHashed(key []byte, h uint64) ID {
	tag := linkTag(h)
	for link := *x.table.chainOf(h); link != 0; {
		id := ID(link & linkIDMask)
		if link&^linkIDMask == tag && x.keys.equal(id, key) {
			return id
		}
		link = x.record(id).next
	}
	return 0
}

func (x *Index) record(id ID) *keyRecord { return x.keys.record(id) }

// AppendKey appends the bytes of a key to dst.
func (x *Index) AppendKey(dst []byte, id ID) []byte { return x.keys.appendKey(dst, id) }

// Live reports whether a key currently exists, that is, is not deleted.
func (x *Index) Live(id ID) bool { return x.record(id).live() && x.pendingIn(id) == nil }

// Newest returns the latest revision of a key, which may be staged.
func (x *Index) Newest(id ID) Revision { return x.record(id).newest() }

// Generation returns the create revision and the version of a live key.
func (x *Index) Generation(id ID) (created, version int64) { return x.keys.generation(x.record(id)) }

// Revision returns the i-th revision of a key, counted from the oldest.
func (x *Index) Revision(id ID, i int) Revision { return x.keys.revision(x.record(id), i) }

// RevisionsSince returns the positions first <= i < end of a key's revisions at or after rev, for use with
// NthRevision.
func (x *Index) RevisionsSince(id ID, rev int64) (first, end int) {
	r := x.record(id)
	if r.main < rev {
		return 0, 0
	}
	return x.keys.countUpTo(r, rev-1), x.keys.revisions(r)
}

// Visible returns the revision of a key that a read at rev sees, and whether the key exists at rev.
func (x *Index) Visible(id ID, rev int64) (Revision, bool) {
	r := x.record(id)
	if r.main <= rev {
		if len(x.pendingDeletes) > 0 {
			if d := x.pendingIn(id); d != nil && d.First.Main <= rev {
				return Revision{}, false
			}
		}
		return r.newest(), r.live()
	}
	n := x.keys.countUpTo(r, rev)
	if n == 0 {
		return Revision{}, false
	}
	at := x.keys.revision(r, n-1)
	return at, !at.Tombstone
}

// VisibleBefore is like VisibleRevision for a read within a command, which sees only the changes before next.
func (x *Index) VisibleBefore(id ID, next Revision) (Revision, bool) {
	if d := x.pendingIn(id); d != nil && d.First.Before(next) {
		return Revision{}, false
	}
	return x.keys.revisionBefore(x.record(id), next)
}

// Garbage returns how many revisions of a key a compaction at rev removes: all before the latest one at or
// below rev, and that one too if it is a tombstone below rev. As in etcd, a tombstone at exactly rev is kept,
// so that a watch starting at rev still sees it.
func (x *Index) Garbage(id ID, rev int64) int {
	r := x.record(id)
	n := x.keys.countUpTo(r, rev)
	if n == 0 {
		return 0
	}
	if last := x.keys.revision(r, n-1); last.Tombstone && last.Main < rev {
		return n
	}
	return n - 1
}

// IsGarbage reports whether a compaction at rev removes the key's revision at. It requires at.Main <= rev.
func (x *Index) IsGarbage(id ID, at Revision, rev int64) bool {
	n := x.Garbage(id, rev)
	return n > 0 && !x.Revision(id, n-1).Before(at)
}

// Ascend calls fn, in order, for each key in from <= key < to, including deleted keys, until fn returns
// false. A nil to is unbounded.
func (x *Index) Ascend(from, to []byte, fn func(id ID, live bool) bool) { x.tree.ascend(from, to, fn) }

// Count returns the number of live keys in from <= key < to, including staged changes.
func (x *Index) Count(from, to []byte) int64 { return x.tree.count(from, to, withStaged) }

// EstimateLen estimates how many keys Ascend would visit, including deleted keys. It reads only two leaves
// under each bottom-level branch.
func (x *Index) EstimateLen(from, to []byte) int {
	return x.tree.estimateUnder(x.tree.root, x.tree.height, from, to)
}

// CountPublished is like CountLiveKeys, but ignores the changes since the last Publish.
func (x *Index) CountPublished(from, to []byte) int64 { return x.tree.count(from, to, publishedOnly) }

// Publish makes all changes so far visible to CountPublished.
func (x *Index) Publish() { x.tree.publish() }

// Change describes the effect of Put or Delete on a key.
type Change struct {
	// CreateRev and Version are the key's create revision and version after a put.
	Created, Version int64
	// Prev is the key's revision before the current command, and supplies the previous value for the watch
	// event. It is valid only if HasPrev is set.
	Prev    Revision
	HasPrev bool
	// PrevLease is the key's previous lease, or 0.
	PrevLease int64
}

// Put adds a revision of a key, which must be newer than all revisions in the index. The key must not be
// pending; see BeginLargeDelete.
func (x *Index) Put(key []byte, at Revision, lease int64) Change {
	h := x.hash(key)
	id := x.findHashed(key, h)
	c := Change{Created: at.Main, Version: 1}
	if id == 0 {
		id, _ = x.add(key, h, at)
		x.leases.set(id, lease)
		return c
	}
	r := x.record(id)
	if r.live() {
		c.Created, c.Version = x.keys.generation(r)
		c.Version++
		c.Prev, c.HasPrev = x.Visible(id, at.Main-1)
		c.HasPrev = c.HasPrev && c.Created < at.Main
		c.PrevLease = x.Lease(id)
	} else {
		x.tree.setLive(key, true)
	}
	x.keys.push(r, at, c.Created, c.Version)
	x.leases.set(id, lease)
	return c
}

// Delete adds a tombstone to a live key.
func (x *Index) Delete(id ID, at Revision) Change {
	r := x.record(id)
	var c Change
	c.Prev, c.HasPrev = x.Visible(id, at.Main-1)
	c.PrevLease = x.Lease(id)
	x.keys.push(r, at, 0, 0)
	x.tree.setLive(x.scratchKey(id), false)
	x.leases.set(id, 0)
	return c
}

// Restore adds the revision of a stored row. A key's rows must be added in ascending order, and Publish must
// be called after the last row.
func (x *Index) Restore(key []byte, at Revision, created, version, lease int64) {
	h := x.hash(key)
	id := x.findHashed(key, h)
	if id == 0 {
		id, r := x.add(key, h, at)
		if !at.Tombstone {
			x.keys.setGeneration(r, created, version)
		}
		x.leases.set(id, lease)
		return
	}
	r := x.record(id)
	if r.live() == at.Tombstone {
		x.tree.setLive(key, !at.Tombstone)
	}
	x.keys.push(r, at, created, version)
	x.leases.set(id, lease)
}

// RemoveOldest removes the n oldest revisions of a key. If those are all of them, the last of which must be a
// tombstone, it removes the key itself.
func (x *Index) RemoveOldest(id ID, n int) {
	r := x.record(id)
	if n == x.keys.revisions(r) {
		x.remove(id)
		return
	}
	x.keys.trim(r, n)
}

// add inserts a key that is not in the index.
func (x *Index) add(key []byte, h uint64, first Revision) (ID, *keyRecord) {
	id := x.keys.newRecord(first)
	r := x.record(id)
	x.tree.insert(id, key, !first.Tombstone)
	x.link(id, r, h)
	return id, r
}

// remove removes a key from the tree, the hash table and the key table.
func (x *Index) remove(id ID) {
	key := x.scratchKey(id)
	x.tree.remove(key)
	x.unlink(id, x.hash(key))
	x.keys.remove(id)
}

// scratchKey returns the bytes of a key, valid until the next call.
func (x *Index) scratchKey(id ID) []byte {
	x.scratch = x.keys.appendKey(x.scratch[:0], id)
	return x.scratch
}
