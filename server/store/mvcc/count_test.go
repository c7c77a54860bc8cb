package mvcc

import (
	"fmt"
	"strings"
	"testing"
)

// Pages at an old revision report the remaining keys at that revision without visiting them, even if the store
// serves only some of the pages and keys change in between.
func TestPagesDoNotRecount(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	const keys, page = 40 * maxKeysPerLock, 100
	key := func(i int) string { return fmt.Sprintf("k%05d", i) }
	old, _ := command(t, s, func(w *Writer) {
		for i := range keys {
			w.Put([]byte(key(i)), nil, 0)
		}
	})
	for _, end := range []string{"l", "\x00"} {
		for i := 0; i < keys+3*page; i += 3 * page {
			del(t, s, key(i+1), "")
			put(t, s, key(i)+"new", "v")
			chunks := 0
			r, err := s.Range([]byte(key(i)), []byte(end), RangeOptions{Rev: old, Limit: page, ReserveBytes: func(n int) error {
				if n == 0 {
					chunks++
				}
				return nil
			}})
			if want := int64(max(keys-i, 0)); err != nil || r.Count != want {
				t.Fatalf("page at %d: count %d, want %d, %v", i, r.Count, want, err)
			}
			if i > 0 && chunks > 3 {
				t.Fatalf("page at %d visited %d chunks of the index", i, chunks)
			}
		}
	}
	// A cached count does not apply to another revision or range end.
	for _, c := range []struct {
		rev, want int64
		end       string
	}{{old, keys, "l"}, {old + 1, keys - 1, "l"}, {old, keys - 5, key(keys - 5)}} {
		if r, err := s.Range([]byte("k"), []byte(c.end), RangeOptions{Rev: c.rev, CountOnly: true}); err != nil || r.Count != c.want {
			t.Errorf("%+v: count %d, %v", c, r.Count, err)
		}
	}
}

func TestCountCacheIsBounded(t *testing.T) {
	var c countCache
	if c.replace(nil, rangeCount{from: []byte(strings.Repeat("k", maxCachedCountKeyBytes+1))}); len(c.counts) != 0 {
		t.Error("a long key was cached")
	}
	for rev := range int64(2 * maxCachedCounts) {
		c.replace(nil, rangeCount{rev: rev})
	}
	if len(c.counts) != maxCachedCounts || c.previousPage(0, nil, nil) != nil {
		t.Errorf("%d counts are cached", len(c.counts))
	}
}
