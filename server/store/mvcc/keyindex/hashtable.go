package keyindex

import "math/bits"

const (
	bucketChunkBits = 10
	bucketChunkLen  = 1 << bucketChunkBits
	// A link of a chain is the ID of a key and, in the bits above, a tag of the key's
	// hash: keys with another tag need not be compared.
	linkTagBit = 28
	linkIDMask = 1<<linkTagBit - 1
	// MaxKeys is the largest number of keys in an index.
	MaxKeys = linkIDMask
)

// linkTo is the link to a key with the hash h.
func linkTo(id ID, h uint64) uint32 {
	if id > linkIDMask {
		panic("mvcc: more than 2^28 keys")
	}
	return uint32(id) | linkTag(h)
}

func linkTag(h uint64) uint32 { return uint32(h>>32) &^ linkIDMask }

// hashTable finds records by the hash of their keys. Each bucket is a chain of
// records (keyRecord.next), with one record on average. The table grows by linear
// hashing, a bucket at a time, so that no put waits for it to be rebuilt. It takes a
// fifth of the memory of a Go map.
type hashTable struct {
	// chunks hold the link to the first record of each bucket, 0 for none.
	chunks []*[bucketChunkLen]uint32
	// n is the number of buckets, at least 1.
	n uint32
}

func newHashTable() hashTable { return hashTable{chunks: []*[bucketChunkLen]uint32{{}}, n: 1} }

// expect makes room for so many records in an empty table.
func (t *hashTable) expect(records uint32) {
	for t.n < records {
		t.addBucket()
	}
}

// bucket returns the number of the bucket for a hash. It consists of the lowest bits of the
// hash, as many bits as n-1 has. If this bucket does not exist yet, bucket uses one bit less.
func (t *hashTable) bucket(h uint64) uint32 {
	top := bits.Len32(t.n - 1)
	b := uint32(h) & (1<<top - 1)
	if b >= t.n {
		b &= 1<<(top-1) - 1
	}
	return b
}

// chainOf returns the start of the chain for a hash.
func (t *hashTable) chainOf(h uint64) *uint32 { return t.chainStart(t.bucket(h)) }

// chainStart returns the start of a bucket's chain.
func (t *hashTable) chainStart(bucket uint32) *uint32 {
	return &t.chunks[bucket>>bucketChunkBits][bucket&(bucketChunkLen-1)]
}

func (t *hashTable) addBucket() {
	if int(t.n>>bucketChunkBits) == len(t.chunks) {
		t.chunks = append(t.chunks, new([bucketChunkLen]uint32))
	}
	t.n++
}

// nextSplit is the bucket that will share its records with the next new one.
func (t *hashTable) nextSplit() uint32 { return t.n &^ (1 << (bits.Len32(t.n) - 1)) }

// link puts a record into its chain. It splits a bucket when there are more records
// than buckets.
func (x *Index) link(id ID, r *keyRecord, h uint64) {
	x.chain(id, r, h)
	if x.Len() > int(x.table.n) {
		x.splitBucket()
	}
}

func (x *Index) chain(id ID, r *keyRecord, h uint64) {
	first := x.table.chainOf(h)
	r.next, *first = *first, linkTo(id, h)
}

// splitBucket adds a bucket and moves the records there that now belong to it.
func (x *Index) splitBucket() {
	t := &x.table
	from, to := t.nextSplit(), t.n
	t.addBucket()
	stay, move := t.chainStart(from), t.chainStart(to)
	for link := *stay; link != 0; {
		id := ID(link & linkIDMask)
		r := x.record(id)
		next := r.next
		if t.bucket(x.hash(x.keys.key(id))) == from {
			*stay = link
			stay = &r.next
		} else {
			*move = link
			move = &r.next
		}
		link = next
	}
	*stay, *move = 0, 0
}

// unlink takes a record out of its chain.
func (x *Index) unlink(id ID, h uint64) {
	at := x.table.chainOf(h)
	for ID(*at&linkIDMask) != id {
		at = &x.record(ID(*at & linkIDMask)).next
	}
	*at = x.record(id).next
}
