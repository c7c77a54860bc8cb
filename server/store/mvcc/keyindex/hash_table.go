package keyindex

import "math/bits"

const (
	bucketChunkBits = 10
	bucketsPerChunk = 1 << bucketChunkBits
	// A link in a hash bucket's chain holds a key ID in its low bits and a few bits of the key's hash, the
	// tag, in its high bits. Comparing tags lets lookups skip most key comparisons.
	hashTagShift         = 28
	bucketEntryKeyIDMask = 1<<hashTagShift - 1
	// MaxKeys is the largest number of keys in an index.
	MaxKeys = bucketEntryKeyIDMask
)

// newBucketEntry returns the value that refers to a key in a hash bucket's chain: its ID combined with some
// bits of its hash h.
func newBucketEntry(id KeyID, h uint64) uint32 {
	if id > bucketEntryKeyIDMask {
		panic("mvcc: the key index cannot hold more than 2^28 keys")
	}
	return uint32(id) | hashTagBits(h)
}

func hashTagBits(h uint64) uint32 { return uint32(h>>32) &^ bucketEntryKeyIDMask }

// hashTable finds records by key hash. Each bucket is a chain through keyRecord.nextInBucket, with one record
// on average. The table grows by linear hashing, one bucket at a time, so no put has to wait for a full
// rehash. It uses a fifth of the memory of a Go map.
type hashTable struct {
	// bucketChunks holds the link to the first record of each bucket, or 0 for an empty bucket.
	bucketChunks []*[bucketsPerChunk]uint32
	// bucketCount is the number of buckets, at least 1.
	bucketCount uint32
}

func newHashTable() hashTable {
	return hashTable{bucketChunks: []*[bucketsPerChunk]uint32{{}}, bucketCount: 1}
}

// reserve sizes an empty table for the given number of records.
func (t *hashTable) reserve(records uint32) {
	for t.bucketCount < records {
		t.addBucket()
	}
}

// bucketForHash returns the bucket for a hash, by linear hashing. It uses as many low bits of the hash as are
// needed to address all buckets, or one bit fewer if the resulting bucket does not exist yet.
func (t *hashTable) bucketForHash(h uint64) uint32 {
	top := bits.Len32(t.bucketCount - 1)
	b := uint32(h) & (1<<top - 1)
	if b >= t.bucketCount {
		b &= 1<<(top-1) - 1
	}
	return b
}

// chainHeadForHash returns the start of the chain for a hash.
func (t *hashTable) chainHeadForHash(h uint64) *uint32 {
	return t.chainHeadForBucket(t.bucketForHash(h))
}

// chainHeadForBucket returns the start of a bucket's chain.
func (t *hashTable) chainHeadForBucket(bucket uint32) *uint32 {
	return &t.bucketChunks[bucket>>bucketChunkBits][bucket&(bucketsPerChunk-1)]
}

func (t *hashTable) addBucket() {
	if int(t.bucketCount>>bucketChunkBits) == len(t.bucketChunks) {
		t.bucketChunks = append(t.bucketChunks, new([bucketsPerChunk]uint32))
	}
	t.bucketCount++
}

// nextBucketToSplit returns the bucket that is split when the next bucket is added.
func (t *hashTable) nextBucketToSplit() uint32 {
	return t.bucketCount &^ (1 << (bits.Len32(t.bucketCount) - 1))
}

// addToHashTable inserts a record into the hash table, and splits a bucket if there are more records than buckets.
func (x *Index) addToHashTable(id KeyID, r *keyRecord, h uint64) {
	x.prependToChain(id, r, h)
	if x.Len() > int(x.hashTable.bucketCount) {
		x.splitBucket()
	}
}

func (x *Index) prependToChain(id KeyID, r *keyRecord, h uint64) {
	first := x.hashTable.chainHeadForHash(h)
	r.nextInBucket = *first
	*first = newBucketEntry(id, h)
}

// splitBucket adds a bucket and moves the records that now hash to it.
func (x *Index) splitBucket() {
	t := &x.hashTable
	from := t.nextBucketToSplit()
	to := t.bucketCount
	t.addBucket()
	stay := t.chainHeadForBucket(from)
	move := t.chainHeadForBucket(to)
	for link := *stay; link != 0; {
		id := KeyID(link & bucketEntryKeyIDMask)
		r := x.record(id)
		next := r.nextInBucket
		if t.bucketForHash(x.hashKey(x.keyTable.keyBytes(id))) == from {
			*stay = link
			stay = &r.nextInBucket
		} else {
			*move = link
			move = &r.nextInBucket
		}
		link = next
	}
	*stay, *move = 0, 0
}

// removeFromHashTable unlinks a key's record from its hash bucket. h is the hash of the key.
func (x *Index) removeFromHashTable(id KeyID, h uint64) {
	at := x.hashTable.chainHeadForHash(h)
	for KeyID(*at&bucketEntryKeyIDMask) != id {
		at = &x.record(KeyID(*at & bucketEntryKeyIDMask)).nextInBucket
	}
	*at = x.record(id).nextInBucket
}
