package keyindex

import (
	"cmp"
	"hash/maphash"
)

// MaxSub is the greatest sub revision.
const MaxSub = tombstoneBit - 1

// Revision is a revision of a key.
type Revision struct {
	// Main counts the commands that changed something, and Sub counts the changes within a
	// command.
	Main int64
	Sub  uint32
	// Tombstone is set when the revision deleted the key.
	Tombstone bool
}

// Before tells whether a is older than b.
func (a Revision) Before(b Revision) bool {
	return a.Main < b.Main || a.Main == b.Main && a.Sub < b.Sub
}

// Compare orders revisions from the oldest to the newest.
func (a Revision) Compare(b Revision) int {
	return cmp.Or(cmp.Compare(a.Main, b.Main), cmp.Compare(a.Sub, b.Sub))
}

// Same tells whether a and b have the same numbers.
func (a Revision) Same(b Revision) bool { return a.Main == b.Main && a.Sub == b.Sub }

// ID names a key of an index until the key is removed; 0 names none.
type ID uint32

// Index finds the revisions of keys. It holds staged revisions as well as
// published ones; its users tell them apart by their numbers.
type Index struct {
	keys keyTable
	tree tree
	// table finds records by the hash of their keys. The seed differs from
	// process to process, and nothing depends on it: the table is looked up,
	// never iterated.
	table hashTable
	seed  maphash.Seed
	// leases are the leases of live keys that have one.
	leases leaseTable
	// deletions are the unfinished ones, the oldest first.
	deletions []*unfinished
	// scratch is the key that is being deleted or removed.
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

// Len is the number of keys, deleted ones included as long as they have a revision.
func (x *Index) Len() int { return x.keys.records.count() }

// Find returns the ID of a key, 0 when the index does not have it.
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

// Live tells whether a key is not deleted.
func (x *Index) Live(id ID) bool { return x.record(id).live() && x.pendingIn(id) == nil }

// Newest is the newest revision of a key, staged ones included.
func (x *Index) Newest(id ID) Revision { return x.record(id).newest() }

// Generation tells when a live key was created and how often it was put since then.
func (x *Index) Generation(id ID) (created, version int64) { return x.keys.generation(x.record(id)) }

// Revision is the i-th revision of a key, from the oldest.
func (x *Index) Revision(id ID, i int) Revision { return x.keys.revision(x.record(id), i) }

// RevisionsSince returns the positions first <= i < end of a key's revisions from rev on, see Revision.
func (x *Index) RevisionsSince(id ID, rev int64) (first, end int) {
	r := x.record(id)
	if r.main < rev {
		return 0, 0
	}
	return x.keys.upTo(r, rev-1), x.keys.revisions(r)
}

// Visible is the revision of a key that a read at rev finds, and whether it finds
// any.
func (x *Index) Visible(id ID, rev int64) (Revision, bool) {
	r := x.record(id)
	if r.main <= rev {
		if len(x.deletions) > 0 {
			if d := x.pendingIn(id); d != nil && d.First.Main <= rev {
				return Revision{}, false
			}
		}
		return r.newest(), r.live()
	}
	n := x.keys.upTo(r, rev)
	if n == 0 {
		return Revision{}, false
	}
	at := x.keys.revision(r, n-1)
	return at, !at.Tombstone
}

// VisibleBefore is Visible for a read inside of a command: it sees the changes before next.
func (x *Index) VisibleBefore(id ID, next Revision) (Revision, bool) {
	if d := x.pendingIn(id); d != nil && d.First.Before(next) {
		return Revision{}, false
	}
	return x.keys.before(x.record(id), next)
}

// Garbage counts the revisions of a key that a compaction at rev removes. These are all
// revisions before the newest one at or below rev. If the newest one is a tombstone below rev,
// it is removed as well. As in etcd, a tombstone at rev itself stays, so that a watch from rev
// on still sees it.
func (x *Index) Garbage(id ID, rev int64) int {
	r := x.record(id)
	n := x.keys.upTo(r, rev)
	if n == 0 {
		return 0
	}
	if last := x.keys.revision(r, n-1); last.Tombstone && last.Main < rev {
		return n
	}
	return n - 1
}

// IsGarbage tells whether a compaction at rev removes the revision at of a key.
// Invariant: at.Main <= rev.
func (x *Index) IsGarbage(id ID, at Revision, rev int64) bool {
	n := x.Garbage(id, rev)
	return n > 0 && !x.Revision(id, n-1).Before(at)
}

// Ascend calls fn for the keys from <= key < to in order until fn returns false; a
// nil to is unbounded. live tells whether the key is not deleted.
func (x *Index) Ascend(from, to []byte, fn func(id ID, live bool) bool) { x.tree.ascend(from, to, fn) }

// Count is how many keys of from <= key < to are live, staged changes included.
func (x *Index) Count(from, to []byte) int64 { return x.tree.count(from, to, now) }

// EstimateLen estimates how many keys Ascend visits, deleted ones included. Of each lowest branch
// of the tree, it reads only two leaves.
func (x *Index) EstimateLen(from, to []byte) int {
	return x.tree.estimateUnder(x.tree.root, x.tree.height, from, to)
}

// CountPublished is Count without the changes since the last Publish.
func (x *Index) CountPublished(from, to []byte) int64 { return x.tree.count(from, to, published) }

// Publish makes CountPublished count all changes so far.
func (x *Index) Publish() { x.tree.publish() }

// Change describes the effect of Put or Delete on a key.
type Change struct {
	// Created and Version describe the key after a put.
	Created, Version int64
	// Prev is the revision that the key had before the running command, if HasPrev.
	// It is the previous value of the change's event.
	Prev    Revision
	HasPrev bool
	// PrevLease is the lease that the key had, 0 when none.
	PrevLease int64
}

// Put adds a revision of a key. It has to be newer than all revisions in the index. The key must
// not be pending, see BeginDeletion.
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

// Restore adds the revision of a stored row. Rows come in ascending order, and Publish at
// the end.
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

// RemoveOldest forgets the n oldest revisions of a key, and the key with its last
// one, which is a tombstone.
func (x *Index) RemoveOldest(id ID, n int) {
	r := x.record(id)
	if n == x.keys.revisions(r) {
		x.remove(id)
		return
	}
	x.keys.trim(r, n)
}

// add makes the record of a key that has none.
func (x *Index) add(key []byte, h uint64, first Revision) (ID, *keyRecord) {
	id := x.keys.begin(first)
	r := x.record(id)
	x.tree.insert(id, key, !first.Tombstone)
	x.link(id, r, h)
	return id, r
}

// remove forgets a key.
func (x *Index) remove(id ID) {
	key := x.scratchKey(id)
	x.tree.remove(key)
	x.unlink(id, x.hash(key))
	x.keys.remove(id)
}

// scratchKey returns a key, which is valid until the next call.
func (x *Index) scratchKey(id ID) []byte {
	x.scratch = x.keys.appendKey(x.scratch[:0], id)
	return x.scratch
}
