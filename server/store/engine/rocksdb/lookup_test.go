//go:build rocksdb

package rocksdb

import (
	"fmt"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// Lookups do not step over all the rows that were deleted between two keys.
func TestLookupsSkipDeletedRows(t *testing.T) {
	const rows = 300_000
	e := openRocks(t, DefaultOptions(), t.TempDir())
	putRows(t, e, rows)
	keys, b := make([][]byte, 0, 2*minKeysForIteratorLookup), engine.NewBatch()
	for i := range rows {
		key := fmt.Appendf(nil, "%06d", i)
		if i < minKeysForIteratorLookup || i >= rows-minKeysForIteratorLookup {
			keys = append(keys, key)
		} else {
			b.Delete(engine.RevisionsSpace, key)
		}
	}
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
	shortest := time.Hour // use the fastest run, because other processes compete for the CPU
	for range 20 {
		values, began := make([][]byte, len(keys)), time.Now()
		if _, err := e.GetMany(engine.RevisionsSpace, keys, values, nil); err != nil {
			t.Fatal(err)
		}
		shortest = min(shortest, time.Since(began))
		for i, v := range values {
			if len(v) != 100 {
				t.Fatalf("the value of %s has %d bytes", keys[i], len(v))
			}
		}
	}
	if shortest > 5*time.Millisecond {
		t.Errorf("%d lookups take %v", len(keys), shortest)
	}
}

// A snapshot still finds its version of a row that was overwritten many times after the snapshot was taken.
func TestLookupsOfOldVersions(t *testing.T) {
	const versions = 1000
	e := openRocks(t, DefaultOptions(), t.TempDir())
	keys := make([][]byte, minKeysForIteratorLookup)
	write := func(value string) {
		t.Helper()
		b := engine.NewBatch()
		for i := range keys {
			keys[i] = fmt.Appendf(nil, "%02d", i)
			b.Put(engine.MetaSpace, keys[i], []byte(value))
		}
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	old, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for range versions {
		write("new")
	}
	for want, r := range map[string]engine.Reader{"old": old, "new": e} {
		values := make([][]byte, len(keys))
		if _, err := r.GetMany(engine.MetaSpace, keys, values, nil); err != nil {
			t.Fatal(err)
		}
		for i, v := range values {
			if string(v) != want {
				t.Errorf("%s has the value %q, want %q", keys[i], v, want)
			}
		}
	}
}
