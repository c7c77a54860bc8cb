//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// openWithSmallTables returns an engine with one SST file for each of count rows, once RocksDB has moved them out of level 0.
func openWithSmallTables(t *testing.T, o Opener, count, rowBytes int) (e *rocksEngine, listTables func() []string) {
	t.Helper()
	dir := t.TempDir()
	o.Options = DefaultOptions()
	o.Options.Level0FileNumCompactionTrigger = 1
	opened, err := o.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	e = opened.(*rocksEngine)
	for i := range count {
		flushRow(t, e, i, rowBytes)
		for e.db.GetPropertyCF("rocksdb.num-files-at-level0", e.columnFamilies[1+engine.RevisionsSpace]) != "0" {
			time.Sleep(time.Millisecond)
		}
	}
	return e, func() []string {
		tables, _ := filepath.Glob(filepath.Join(dir, "*.sst")) // the pattern is valid
		return tables
	}
}

func flushRow(t *testing.T, e engine.Engine, i, sizeBytes int) {
	t.Helper()
	b := engine.NewBatch()
	b.Put(engine.RevisionsSpace, fmt.Appendf(nil, "%04d", i), make([]byte, sizeBytes))
	if err := errors.Join(e.Apply(b), e.Flush()); err != nil {
		t.Fatal(err)
	}
}

func readRows(t *testing.T, e engine.Engine, count int) {
	t.Helper()
	for i := range count {
		if _, found, err := e.Get(engine.RevisionsSpace, fmt.Appendf(nil, "%04d", i)); !found {
			t.Fatalf("row %d is missing: %v", i, err)
		}
	}
}

func TestSmallTablesAreMerged(t *testing.T) {
	t.Parallel()
	const rows = 10
	e, tables := openWithSmallTables(t, Opener{}, rows, 100)
	before := len(tables())
	if err := e.budget.MergeSmallTables(); err != nil || before != rows || len(tables()) != 1 {
		t.Errorf("%d tables became %v, %v", before, tables(), err)
	}
	readRows(t, e, rows)
}

func TestMergeReportsCorruptionAndWritesContinue(t *testing.T) {
	t.Parallel()
	var reported error
	e, tables := openWithSmallTables(t, Opener{OnLatentCorruption: func(err error) { reported = err }}, 10, 100)
	content, err := os.ReadFile(tables()[3])
	if err != nil {
		t.Fatal(err)
	}
	content[5] ^= 1
	err = errors.Join(os.WriteFile(tables()[3], content, 0o600), e.budget.MergeSmallTables())
	if err != nil || !errors.Is(reported, engine.ErrCorrupt) {
		t.Errorf("the merge returned %v, and reported %v", err, reported)
	}
	flushRow(t, e, 10, 100)
}

func TestBlockCacheFollowsTheDataAndTheReads(t *testing.T) {
	t.Parallel()
	const rows, rowBytes = 32, 256 << 10
	e, _ := openWithSmallTables(t, Opener{}, rows, rowBytes)
	cache := e.budget.blockCache
	for range 5 { // each defragmentation orphans the cached blocks
		e.budget.AdaptBlockCache(rows * rowBytes)
		flushRow(t, e, 0, rowBytes)
		if err := e.Defragment(0); err != nil {
			t.Fatal(err)
		}
		readRows(t, e, rows)
	}
	if used := cache.GetUsage(); used < rows*rowBytes || used > 2*rows*rowBytes {
		t.Errorf("a busy cache uses %d bytes", used)
	}
	for range busyCacheIntervals + 1 {
		e.budget.AdaptBlockCache(rows * rowBytes)
	}
	if used := cache.GetUsage(); used > 4<<20 {
		t.Errorf("a quiet cache uses %d bytes", used)
	}
	e.budget.AdaptBlockCache(1 << 40)
	if got := int64(cache.GetCapacity()); got != DefaultOptions().BlockCacheBytes {
		t.Errorf("the cache of a large store has %d bytes", got)
	}
}

func TestQuietBlockCacheHoldsTheLargestFilter(t *testing.T) {
	t.Parallel()
	const rows = 500_000
	e, _ := openWithSmallTables(t, Opener{}, 0, 0)
	b := engine.NewBatch()
	for i := range rows {
		b.Put(engine.RevisionsSpace, fmt.Appendf(nil, "%04d", i), []byte{0})
	}
	if err := errors.Join(e.Apply(b), e.Defragment(0)); err != nil {
		t.Fatal(err)
	}
	e.Size(0)
	e.budget.AdaptBlockCache(0)
	readRows(t, e, 10)
	if used := e.budget.blockCache.GetUsage(); used < uint64(rows*DefaultOptions().BloomBitsPerKey/8) {
		t.Errorf("the cache has %d bytes, so each read loads the filter again", used)
	}
}
