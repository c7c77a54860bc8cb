package keyindex

import (
	"fmt"
	"testing"
)

// Keys in any state can be prefetched, without changing the index.
func TestPrefetch(t *testing.T) {
	fill := func() (x *Index, keys [][]byte) {
		x, main := New(), int64(0)
		put := func(key []byte) {
			main++
			x.Put(key, Revision{Main: main}, 0)
		}
		keys = [][]byte{{}, []byte("unknown")}
		for i := range MaxPrefetchKeys - len(keys) {
			key := fmt.Appendf(nil, "key/%d", i)
			keys = append(keys, key)
			for range 1 + i%5 {
				put(key)
			}
			id := x.Find(key)
			if i%3 == 0 { // give the key a history block that has no older revisions
				x.RemoveOldestRevisions(id, i%5)
			}
			if i%7 == 0 {
				main++
				x.Delete(id, Revision{Main: main, Tombstone: true})
			}
		}
		x.Publish()
		return x, keys
	}
	warmed, keys := fill()
	if warmed.Prefetch(keys) == 0 {
		t.Error("nothing was read")
	}
	for _, key := range keys {
		warmed.Prefetch([][]byte{key})
	}
	New().Prefetch(keys)
	if other, _ := fill(); warmed.Compare(other) != nil {
		t.Error(warmed.Compare(other))
	}
}
