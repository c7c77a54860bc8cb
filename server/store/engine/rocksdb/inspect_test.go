//go:build rocksdb

package rocksdb

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// storedRows creates a directory with a closed database that has two SST files per space.
func storedRows(t *testing.T, rows int) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "1")
	e := openRocks(t, DefaultOptions(), dir)
	for range 2 {
		putRows(t, e, rows)
		if err := e.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// readTree returns the contents of all files in a directory, by name.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	tree := map[string]string{}
	for _, f := range files {
		b, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		tree[f.Name()] = string(b)
	}
	return tree
}

// An inspected database can be read, written, flushed and compacted without changing its directory.
func TestInspectorLeavesTheDatabaseAsItIs(t *testing.T) {
	const rows = 500
	dir := storedRows(t, rows)
	before := readTree(t, dir)
	e, err := NonModifyingOpener{ScratchDir: t.TempDir()}.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	count := func() (n int) {
		t.Helper()
		err := e.Scan(engine.RevisionsSpace, nil, nil, func(_, _ []byte) (bool, error) { n++; return true, nil })
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := count(); n != rows {
		t.Errorf("it has %d rows, want %d", n, rows)
	}
	putRows(t, e, rows+100)
	if err := errors.Join(e.Flush(), e.Defragment(0)); err != nil {
		t.Fatal(err)
	}
	if n := count(); n != rows+100 {
		t.Errorf("after writes it has %d rows, want %d", n, rows+100)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if after := readTree(t, dir); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Error("the folder has changed")
	}
}

// Corruption anywhere in an SST file is detected, even where no read would reach it.
func TestInspectorFindsDamageAnywhere(t *testing.T) {
	dir := storedRows(t, 30)
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("%v, %v", tables, err)
	}
	content, err := os.ReadFile(tables[0])
	if err != nil {
		t.Fatal(err)
	}
	// Some bytes of an SST file's footer are unused, so corruption there is not detected (see RocksDB's
	// table/format.cc).
	const footerBytes = 53
	for at := 0; at < len(content)-footerBytes; at += 23 {
		damaged := bytes.Clone(content)
		damaged[at] ^= 4
		if err := os.WriteFile(tables[0], damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		e, err := NonModifyingOpener{ScratchDir: t.TempDir()}.Open(dir)
		if err == nil {
			err = errors.Join(errors.New("nothing found"), e.Close())
		}
		if !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("offset %d of %d: %v", at, len(content), err)
		}
	}
}
