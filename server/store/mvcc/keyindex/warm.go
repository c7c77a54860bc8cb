package keyindex

// WarmKeys is how many keys Warm takes at most.
const WarmKeys = 32

// Warm reads what Put needs to know of up to WarmKeys keys. Put then finds it in the
// processor's cache. Put itself would wait for memory several times for each key, while Warm
// waits for the memory of all keys at the same time. It changes nothing. The result has no
// meaning; it only keeps the compiler from removing the reads.
//
// A put to one of 300,000 keys takes 0.6 µs less CPU, about 8 % of it. `go test -bench
// ApplyRandom ./server/store/state` measures this, with and without the call in applier.entry.
func (x *Index) Warm(keys [][]byte) (read uint32) {
	var tags, links [WarmKeys]uint32
	for i, key := range keys {
		h := x.hash(key)
		tags[i], links[i] = linkTag(h), *x.table.chainOf(h)
	}
	var records [WarmKeys]*keyRecord
	for i := range keys {
		for link := links[i]; link != 0 && records[i] == nil; {
			r := x.record(ID(link & linkIDMask))
			if link&^linkIDMask == tags[i] {
				records[i] = r
			}
			link = r.next
		}
	}
	for _, r := range records[:len(keys)] {
		if r != nil {
			read += uint32(x.keys.arena.from(r.keyRef)[0]) + uint32(x.keys.olderCount(r))
		}
	}
	for _, r := range records[:len(keys)] {
		if r == nil {
			continue
		}
		if n := x.keys.olderCount(r); n > 0 {
			read += uint32(x.keys.older(r)[(n-1)*olderLen])
		}
	}
	return read
}
