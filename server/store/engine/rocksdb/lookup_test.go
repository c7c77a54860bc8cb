//go:build rocksdb

package rocksdb

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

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
	values := make([][]byte, len(keys))
	comparisons := countKeyComparisons(func() {
		if _, err := e.GetMany(engine.RevisionsSpace, keys, values, nil); err != nil {
			t.Fatal(err)
		}
	})
	for i, v := range values {
		if len(v) != 100 {
			t.Fatalf("the value of %s has %d bytes", keys[i], len(v))
		}
	}
	// Each row that is stepped over takes at least one comparison.
	if comparisons == 0 || comparisons > rows/20 {
		t.Errorf("%d lookups take %d key comparisons", len(keys), comparisons)
	}
}

// countKeyComparisons returns how many keys RocksDB compares on behalf of read.
func countKeyComparisons(read func()) uint64 {
	const userKeyComparisonCount = 0 // rocksdb_user_key_comparison_count in rocksdb/c.h
	runtime.LockOSThread()           // RocksDB's perf context is thread-local
	defer runtime.UnlockOSThread()
	grocksdb.SetPerfLevel(grocksdb.KEnableCount)
	counters := grocksdb.NewPerfContext()
	defer counters.Destroy()
	counters.Reset()
	read()
	return counters.Metric(userKeyComparisonCount)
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

// Reading many keys does not make RocksDB rewrite the files that hold them.
func TestLookupsCauseNoCompaction(t *testing.T) {
	o, dir := DefaultOptions(), t.TempDir()
	o.Level0FileNumCompactionTrigger = 1
	e, b := openRocks(t, o, dir), engine.NewBatch()
	keys := make([][]byte, 200)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%03d", len(keys)-i)
		b.Put(engine.RevisionsSpace, keys[i], []byte("value"))
	}
	later := engine.NewBatch() // RocksDB rewrites only files that are older than the latest write
	later.Put(engine.MetaSpace, []byte("later"), nil)
	if err := errors.Join(e.Apply(b), e.Apply(later), e.Flush()); err != nil {
		t.Fatal(err)
	}
	settledFiles := func() []string {
		for e.db.GetPropertyCF("rocksdb.compaction-pending", e.columnFamilies[1+engine.RevisionsSpace]) != "0" ||
			e.db.GetProperty("rocksdb.num-running-compactions") != "0" {
			time.Sleep(time.Millisecond)
		}
		files, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		if err != nil {
			t.Fatal(err)
		}
		return files
	}
	before := settledFiles()
	if n, err := e.GetMany(engine.RevisionsSpace, keys, make([][]byte, len(keys)), nil); n != len(keys) || err != nil {
		t.Fatalf("read %d of %d keys: %v", n, len(keys), err)
	}
	if after := settledFiles(); !slices.Equal(before, after) {
		t.Errorf("the files were %v, and are %v after a read", before, after)
	}
}

// Reading many large rows rarely adds them to the block cache, but does if the read is repeated often enough.
func TestLookupsRarelyCacheLargeRows(t *testing.T) {
	const lists, rowsPerList, rowBytes = 64, 32, 8 << 10
	e, b := openRocks(t, DefaultOptions(), t.TempDir()), engine.NewBatch()
	keys := make([][]byte, lists*rowsPerList)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%04d", i)
		b.Put(engine.RevisionsSpace, keys[i], bytes.Repeat(keys[i], rowBytes/4))
	}
	if err := errors.Join(e.Apply(b), e.Flush()); err != nil {
		t.Fatal(err)
	}
	cachedBytesAfterReading := func() uint64 {
		for list := range slices.Chunk(keys, rowsPerList) {
			values := make([][]byte, len(list))
			if n, err := e.GetMany(engine.RevisionsSpace, list, values, nil); n != len(list) || err != nil {
				t.Fatalf("read %d of %d keys: %v", n, len(list), err)
			}
			for i, key := range list {
				if !bytes.Equal(values[i], bytes.Repeat(key, rowBytes/4)) {
					t.Fatalf("%s has the wrong value", key)
				}
			}
		}
		return e.budget.blockCache.GetUsage()
	}
	// Either check fails by chance less than once in a billion runs.
	const totalBytes = lists * rowsPerList * rowBytes
	if cached := cachedBytesAfterReading(); cached > totalBytes/2 {
		t.Errorf("one read has cached %d of %d bytes", cached, totalBytes)
	}
	for reads := 1; cachedBytesAfterReading() < totalBytes/2; reads++ {
		if reads == 10*largeRowReadsPerCacheFill {
			t.Fatalf("%d reads have cached less than half of the rows", reads)
		}
	}
}
