//go:build rocksdb

package rocksdb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func noPause(int) error { return nil }

// scrubAll scrubs files until the first error, and returns how many passed.
func scrubAll(e engine.Engine, pause func(int) error) (files int, err error) {
	for below := uint64(math.MaxUint64); ; files++ {
		if below, err = e.ScrubFile(below, pause); err != nil || below == 0 {
			return files, err
		}
	}
}

// openWithTables opens a database that has SST files, and returns their paths.
func openWithTables(t *testing.T) (engine.Engine, []string) {
	t.Helper()
	dir := storedRows(t, 30)
	e := openRocks(t, DefaultOptions(), dir)
	t.Cleanup(func() { _ = e.Close() }) // some tests have closed it
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(tables) < 2 {
		t.Fatalf("the SST files are %v, %v", tables, err)
	}
	return e, tables
}

func TestScrubFindsCorruptionInEveryTable(t *testing.T) {
	e, tables := openWithTables(t)
	if files, err := scrubAll(e, noPause); err != nil || files != len(tables) {
		t.Fatalf("%d of %d intact files passed: %v", files, len(tables), err)
	}
	// Fill the block cache, which must not hide the corruption.
	if err := e.Scan(engine.RevisionsSpace, nil, nil, func(k, _ []byte) (bool, error) {
		_, _, err := e.Get(engine.RevisionsSpace, k)
		return true, err
	}); err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		content, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}
		wantFound := func(damage string, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
			_, err = scrubAll(e, noPause)
			if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), table) {
				t.Errorf("%s, %s: got %v, want ErrCorrupt with the file's name", table, damage, err)
			}
		}
		const footerBytes = 53 // the footer has no checksum
		for at := 0; at < len(content)-footerBytes; at += 23 {
			damaged := bytes.Clone(content)
			damaged[at] ^= 4
			wantFound(fmt.Sprint("bit flip at offset ", at), os.WriteFile(table, damaged, 0o600))
		}
		wantFound("truncated", os.WriteFile(table, content[:len(content)/2], 0o600))
		wantFound("missing", os.Remove(table))
		if err := os.WriteFile(table, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A Raft snapshot or a restore creates its files with BulkLoad.
func TestScrubReadsBulkLoadedTableInSteps(t *testing.T) {
	e := openRocks(t, DefaultOptions(), t.TempDir())
	defer e.Close()
	value := make([]byte, 2*scrubReadBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	load := func(put func(key, value []byte) error) error { return put([]byte("k"), value) }
	if err := e.BulkLoad(engine.RevisionsSpace, load); err != nil {
		t.Fatal(err)
	}
	var total, largest int
	files, err := scrubAll(e, func(n int) error { total, largest = total+n, max(largest, n); return nil })
	if err != nil || files != 1 || total < len(value) || largest > scrubReadBytes {
		t.Errorf("scrubbed %d files and %d bytes, up to %d at once: %v", files, total, largest, err)
	}
	if _, err := scrubAll(e, func(int) error { return context.Canceled }); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled scrub returned %v", err)
	}
}

func TestScrubAcceptsTableThatCompactionDeletes(t *testing.T) {
	e, tables := openWithTables(t)
	if _, err := e.ScrubFile(math.MaxUint64, func(int) error { return e.Defragment(0) }); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(tables[len(tables)-1]); err == nil {
		t.Fatal("the compaction did not delete the file")
	}
}

// Installing a Raft snapshot closes and removes the old engine.
func TestScrubOfRemovedEngineIsNotCorruption(t *testing.T) {
	e, tables := openWithTables(t)
	_, err := e.ScrubFile(math.MaxUint64, func(int) error {
		return errors.Join(e.Close(), os.RemoveAll(filepath.Dir(tables[0])))
	})
	if !errors.Is(err, engine.ErrClosed) || errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}
