//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func TestCorruptCompactionFailsWritesOnlyWhenTheyWouldStall(t *testing.T) {
	t.Parallel()
	const rows = 1000
	dir := storedRows(t, rows)
	tables, _ := filepath.Glob(filepath.Join(dir, "*.sst")) // the pattern is valid
	for _, table := range tables {
		content, err := os.ReadFile(table)
		if err == nil && len(content) > rows*4 { // not a table of MetaSpace
			content[100] ^= 1
			err = os.WriteFile(table, content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var reported atomic.Bool
	o := Opener{Options: DefaultOptions(), OnLatentCorruption: func(err error) { reported.Store(errors.Is(err, engine.ErrCorrupt)) }}
	o.Options.Level0SlowdownWritesTrigger = 8
	e, err := o.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if err := e.Defragment(0); !errors.Is(err, engine.ErrCorrupt) || !reported.Load() {
		t.Fatalf("the compaction returned %v; reported: %t", err, reported.Load())
	}
	flushes := 0
	for ; flushes < rows; flushes++ {
		b := engine.NewBatch()
		b.Put(engine.RevisionsSpace, []byte("000001"), fmt.Append(nil, flushes))
		if err = errors.Join(e.Apply(b), e.Flush()); err != nil {
			break
		}
	}
	if flushes < 4 || !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("after %d flushes, got %v; want at least 4, and then ErrCorrupt", flushes, err)
	}
	if _, _, err := e.Get(engine.RevisionsSpace, []byte("000002")); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("a row of the corrupt block must not vanish, but its read returned %v", err)
	}
}
