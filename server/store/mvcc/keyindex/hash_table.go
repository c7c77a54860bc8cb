package keyindex

import "math/bits"

const (
	bucketChunkBits = 10
	bucketChunkLen  = 1 << bucketChunkBits
	// A chain link holds a key's ID in its low bits and a tag from the key's hash in its high bits, so that
	// lookups skip most key comparisons.
	linkTagBit = 28
	linkIDMask = 1<<linkTagBit - 1
	// MaxKeys is the largest number of keys in an index.
	MaxKeys = linkIDMask
)

// linkTo returns the chain link for a key with hash h.
func linkTo(id ID, h uint64) uint32 {
	if id > linkIDMask {
		panic("mvcc: more than 2^28 keys")
	}
	return uint32(id) | linkTag(h)
}

func linkTag(h uint64) uint32 { return uint32(h>>32) &^ linkIDMask }

// hashTable finds records by key hash. Each bucket is a chain through keyRecord.nextInBucket, with one record
// on average. The table grows by linear hashing, one bucket at a time, so no put has to wait for a full
// rehash. It uses a fifth of the memory of a Go map.
type hashTable struct {
	// chunks holds the link to the first record of each bucket, or 0 for an empty bucket.
	chunks []*[bucketChunkLen]uint32
	// n is the number of buckets, at least 1.
	n uint32
}

func newHashTable() hashTable { return hashTable{chunks: []*[bucketChunkLen]uint32{{}}, n: 1} }

// reserve sizes an empty table for the given number of records.
func (t *hashTable) reserve(records uint32) {
	for t.n < records {
		t.addBucket()
	}
}

// bucket returns the bucket for a hash: its lowest bits, as many as bucketCount-1 has, or one bit fewer if
// that bucket does not exist yet.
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

// nextSplit returns the bucket that is split when the next bucket is added.
func (t *hashTable) nextSplit() uint32 { return t.n &^ (1 << (bits.Len32(t.n) - 1)) }

// link inserts a record into the hash table, and splits a bucket if there are more records than buckets.
func (x *Index) link(id ID, r *keyRecord, h uint64) {
	x.prependToChain(id, r, h)
	if x.Len() > int(x.table.n) {
		x.splitBucket()
	}
}

func (x *Index) prependToChain(id ID, r *keyRecord, h uint64) {
	first := x.table.chainOf(h)
	r.next, *first = *first, linkTo(id, h)
}

// splitBucket adds a bucket and moves the records that now hash to it.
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

// unlink removes a record from the hash table.
func (x *Index) unlink(id ID, h uint64) {
	at := x.table.chainOf(h)
	for ID(*at&linkIDMask) != id {
		at = &x.record(ID(*at & linkIDMask)).next
	}
	*at = x.record(id).next
}
