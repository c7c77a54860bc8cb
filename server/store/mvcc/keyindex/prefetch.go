package keyindex

// MaxPrefetchKeys is the maximum number of keys for one Prefetch call.
const MaxPrefetchKeys = 32

// Prefetch loads the index data that Put needs for up to MaxPrefetchKeys keys into the CPU cache. Put alone
// incurs several dependent cache misses per key, whereas Prefetch overlaps the misses of all keys. It changes
// nothing. The result is meaningless; it only keeps the compiler from eliminating the loads.
//
// Prefetching saves 0.6 µs, or about 8%, of the CPU time of a put to one of 300,000 keys. To measure it, run
// `go test -bench ApplyRandom ./server/store/state` with and without the call in applier.applyEntry.
func (x *Index) Prefetch(keys [][]byte) (read uint32) {
	var tags, links [MaxPrefetchKeys]uint32
	for i, key := range keys {
		h := x.hashKey(key)
		tags[i] = hashTagBits(h)
		links[i] = *x.hashTable.chainHeadForHash(h)
	}
	var records [MaxPrefetchKeys]*keyRecord
	for i := range keys {
		for link := links[i]; link != 0 && records[i] == nil; {
			r := x.record(KeyID(link & bucketEntryKeyIDMask))
			if link&^bucketEntryKeyIDMask == tags[i] {
				records[i] = r
			}
			link = r.nextInBucket
		}
	}
	for _, r := range records[:len(keys)] {
		if r != nil {
			read += uint32(x.keyTable.arena.bytesToChunkEnd(r.keyRef)[0]) + uint32(x.keyTable.olderRevisionCount(r))
		}
	}
	for _, r := range records[:len(keys)] {
		if r == nil {
			continue
		}
		if n := x.keyTable.olderRevisionCount(r); n > 0 {
			read += uint32(x.keyTable.encodedOlderRevisions(r)[(n-1)*encodedRevisionBytes])
		}
	}
	return read
}

// PrefetchIDs is like Prefetch, for a scan that reads the bytes and revisions of keys. Keys that are adjacent in key
// order are scattered in memory unless they were created in that order.
func (x *Index) PrefetchIDs(ids []KeyID) (read uint32) {
	var records [MaxPrefetchKeys]*keyRecord
	for i, id := range ids {
		records[i] = x.record(id)
	}
	for _, r := range records[:len(ids)] {
		read += r.newestMainLow + uint32(r.historyRef)
	}
	for _, r := range records[:len(ids)] {
		read += uint32(x.keyTable.arena.bytesToChunkEnd(r.keyRef)[0])
	}
	return read
}
