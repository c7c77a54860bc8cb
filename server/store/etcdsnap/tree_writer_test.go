package etcdsnap

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"metastore.io/metastore/server/store/lease"
)

// bbolt itself can read, check and modify the databases that boltTreeWriter produces.
func TestTreeWriter(t *testing.T) {
	size := func(n int) func(int) int { return func(int) int { return n } }
	for name, c := range map[string]struct {
		rows int
		size func(i int) int
	}{
		"empty values":           {200, size(0)},
		"two levels":             {100, size(100)},
		"many levels":            {100_000, size(1)},
		"rows larger than pages": {4, size(1 << 20)},
		"large and small rows":   {3000, func(i int) int { return i % 7 * i % 5000 }},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "db")
			writeTree(t, path, c.rows, func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, c.size(i)) })
			db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			check(t, db)
			i := 0
			err = db.View(func(tx *bbolt.Tx) error {
				return tx.Bucket(keyBucketName).ForEach(func(k, v []byte) error {
					if !bytes.Equal(k, testKey(i)) || len(v) != c.size(i) || len(v) > 0 && v[len(v)-1] != byte(i) {
						return fmt.Errorf("row %d is %x with %d bytes", i, k, len(v))
					}
					i++
					return nil
				})
			})
			if err != nil || i != c.rows {
				t.Fatalf("%d of %d rows: %v", i, c.rows, err)
			}
			err = db.Update(func(tx *bbolt.Tx) error {
				b := tx.Bucket(keyBucketName)
				for i := 0; i < c.rows; i += 3 {
					if err := b.Delete(testKey(i)); err != nil {
						return err
					}
				}
				return b.Put(testKey(c.rows), []byte("new"))
			})
			if err != nil {
				t.Fatal(err)
			}
			check(t, db)
		})
	}
}

// bbolt panics later if a branch has fewer than two children.
func TestTreeWriterBranches(t *testing.T) {
	// With short keys, a page holds 9 rows or 10 children, so the largest trees have three levels of
	// branches. With long keys, every page overflows.
	const pageSize = 256
	for padding, most := range map[int]int{0: 1000, pageSize: 100} {
		for rows := range most {
			w := newBoltTreeWriter(pageSize, false)
			for i := range rows {
				if err := w.addRow(0, append(testKey(i), make([]byte, padding)...), []byte{1}); err != nil {
					t.Fatal(err)
				}
			}
			w.finishTree()
			for p := boltPage(w.emittedPages); len(p) > 0; p = p[(1+p.uint32At(12))*pageSize:] {
				if p.flags() == branchPageFlag && p.elementCount() < 2 {
					t.Fatalf("with %d rows, a branch has %d children", rows, p.elementCount())
				}
			}
		}
	}
}

func TestTreeWriterRejectsInvalidKeys(t *testing.T) {
	for _, key := range []string{"", "a", "b", strings.Repeat("c", bbolt.MaxKeySize+1)} {
		w := newBoltTreeWriter(pageSizeBytes, false)
		if err := w.addRow(0, []byte("b"), nil); err != nil {
			t.Fatal(err)
		}
		if err := w.addRow(0, []byte(key), nil); err == nil {
			t.Errorf("key %.10q was accepted after key b", key)
		}
	}
}

func testKey(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }

// writeTree makes a database with small pages, so that few rows need many levels.
func writeTree(t *testing.T, path string, rows int, value func(i int) []byte) {
	t.Helper()
	const pageSize = 1024
	from := databaseRows{
		forEachLease: func(func(lease.Lease) error) error { return nil },
		forEachKey: func(fn func(key, value []byte) error) error {
			for i := range rows {
				if err := fn(testKey(i), value(i)); err != nil {
					return err
				}
			}
			return nil
		},
	}
	planned, err := from.writeBuckets(newBoltTreeWriter(pageSize, true))
	if err != nil {
		t.Fatal(err)
	}
	w := newBoltTreeWriter(pageSize, false)
	if written, err := from.writeBuckets(w); err != nil || written != planned {
		t.Fatalf("wrote %+v, planned %+v: %v", written, planned, err)
	}
	if err := os.WriteFile(path, append(planned.encodeMetaPages(pageSize), w.emittedPages...), 0o600); err != nil {
		t.Fatal(err)
	}
}

func check(t *testing.T, db *bbolt.DB) {
	t.Helper()
	err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// All rows of a small store may be inline, or in a single leaf.
func TestWriteFewRows(t *testing.T) {
	for _, sizes := range [][]int{{}, {0}, {100_000}, {100_000, 1}, {1000, 1000, 1000, 1000, 1000}} {
		s := newStore(t)
		for i, size := range sizes {
			s.put(fmt.Sprint(i), strings.Repeat("x", size), 0)
		}
		db, err := bbolt.Open(s.file(), 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		check(t, db)
		err = db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(keyBucketName)
			if n := b.Stats().KeyN; n != len(sizes) {
				t.Errorf("values of %v bytes: %d rows", sizes, n)
			}
			return b.Put([]byte("new"), nil)
		})
		if err != nil {
			t.Fatal(err)
		}
		check(t, db)
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
