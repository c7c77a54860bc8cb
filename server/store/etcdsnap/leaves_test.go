package etcdsnap

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"go.etcd.io/bbolt"
)

// The iterators from splitBucketRows return the same rows as bbolt's cursor, whatever the order of the pages
// in the file, the size of the rows and the number of iterators.
func TestSourcesMatchBucketCursor(t *testing.T) {
	for _, rows := range []int{0, 3, 100, 20_000} {
		t.Run(fmt.Sprint(rows), func(t *testing.T) {
			f := open(t, bolt(t, func(tx *bbolt.Tx) error { return nil }), HashSkipped)
			name := f.path
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			scatter(t, name, rows)
			f = open(t, name, HashSkipped)
			tx, err := f.db.Begin(false)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = tx.Rollback() }()
			for _, most := range []int{1, 3} {
				sources, err := f.splitBucketRows(tx, tx.Bucket(keyBucketName), most)
				if err != nil || len(sources) > most || rows > 10_000 && len(sources) < most {
					t.Fatalf("%d sources of at most %d: %v", len(sources), most, err)
				}
				wantBucket(t, tx.Bucket(keyBucketName), sources)
			}
		})
	}
}

func wantBucket(t *testing.T, b *bbolt.Bucket, sources []rowIterator) {
	t.Helper()
	cursor := b.Cursor()
	k, v := cursor.First()
	for _, rows := range sources {
		err := rows(func(key, value []byte) error {
			if k == nil || !bytes.Equal(key, k) || !bytes.Equal(value, v) {
				return fmt.Errorf("row %x of %d bytes, want %x of %d", key, len(value), k, len(v))
			}
			k, v = cursor.Next()
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if k != nil {
		t.Fatalf("row %x is missing", k)
	}
}

// scatter puts rows of all sizes in several transactions, and deletes some.
func scatter(t *testing.T, name string, rows int) {
	t.Helper()
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(uint64(rows), 0))
	for from := 0; from < rows; from += 1000 {
		err := db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(keyBucketName)
			for i := from; i < min(from+1000, rows); i++ {
				size := r.IntN(500)
				if rows > 100 && i%500 == 0 {
					size = r.IntN(2 * maxReadAheadBytes)
				}
				if err := b.Put(appendRevision(nil, int64(i)), bytes.Repeat([]byte{byte(i)}, size)); err != nil {
					return err
				}
			}
			for range min(from/10, 90) {
				if err := b.Delete(appendRevision(nil, int64(r.IntN(from)))); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}
