package etcdfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// bbolt itself reads and checks what treeWriter makes, and writes to it.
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
				return tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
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
				b := tx.Bucket(bucketKey)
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
	// A page holds 9 rows or 10 children, so the largest trees have three levels of branches.
	const pageSize = 256
	for rows := range 1000 {
		w := newTreeWriter(pageSize, 0)
		for i := range rows {
			w.row(testKey(i), []byte{1})
		}
		if w.onePage() {
			continue
		}
		pages := append(w.root(0), w.out...)
		for at := 0; at < len(pages); at += pageSize {
			if p := page(pages[at:]); p.flags() == branchPage && p.count() < 2 {
				t.Fatalf("with %d rows, a branch has %d children", rows, p.count())
			}
		}
	}
}

func testKey(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }

// writeTree makes a database with small pages, so that few rows need many levels.
func writeTree(t *testing.T, path string, rows int, value func(i int) []byte) {
	t.Helper()
	const pageSize = 1024
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: pageSize, NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	var root, pages uint64
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket(bucketKey)
		if err != nil {
			return err
		}
		return b.Put(placeholder, make([]byte, pageSize/2))
	})
	if err != nil {
		t.Fatal(err)
	}
	err = db.View(func(tx *bbolt.Tx) error {
		root, pages = uint64(tx.Bucket(bucketKey).Root()), uint64(tx.Size())/pageSize
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	w := newTreeWriter(pageSize, pages)
	for i := range rows {
		w.row(testKey(i), value(i))
	}
	first := w.root(root)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(w.out, int64(pages*pageSize)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(first, int64(root*pageSize)); err != nil {
		t.Fatal(err)
	}
	if err := setPages(f, pageSize, w.next); err != nil {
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

// All rows of a small store may be in one page, which bbolt itself has to write.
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
			b := tx.Bucket(bucketKey)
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
