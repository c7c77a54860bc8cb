package etcdsnap

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// openUntrusted opens a file as a member opens a client's upload.
func openUntrusted(t *testing.T, path string, check HashCheck, rowBytes int) (*File, error) {
	t.Helper()
	f, err := OpenUntrusted(path, check, rowBytes, nil)
	if err == nil {
		t.Cleanup(func() { _ = f.Close() })
	}
	return f, err
}

// pageSizeOf returns the page size of a file, and the root page of etcd's key bucket.
func pageSizeOf(t *testing.T, path string) (size int, root uint64) {
	t.Helper()
	f := open(t, path, HashRequired)
	err := f.withReadTx(func(tx *bbolt.Tx) error {
		size, root = tx.DB().Info().PageSize, uint64(tx.Bucket(keyBucketName).Root())
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return size, root
}

// Anyone who crafts a file with a page cycle can also compute its SHA-256 hash.
func TestCircularPagesWithTheRightHash(t *testing.T) {
	s := newStore(t)
	for range 100 {
		s.put("k", strings.Repeat("v", 1000), 0)
	}
	path := s.file()
	if _, err := openUntrusted(t, path, HashRequired, 2000); err != nil {
		t.Fatalf("the file as it was made: %v", err)
	}
	size, root := pageSizeOf(t, path)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	branch := boltPage(content[int(root)*size:])
	if branch.flags() != branchPageFlag {
		t.Fatal("the bucket has one page only")
	}
	binary.LittleEndian.PutUint64(branch[branch.elementOffset(0)+8:], root) // make the page its own child
	sum := sha256.Sum256(content[:len(content)-sha256TrailerBytes])
	copy(content[len(content)-sha256TrailerBytes:], sum[:])
	if _, err := openUntrusted(t, writeFile(t, content), HashRequired, 0); !errors.Is(err, errCorruptPage) {
		t.Errorf("a page that is its own child: %v", err)
	}
}

// bbolt never finds the last row of a bucket if all leaves below a branch are empty.
func TestEmptyLeaves(t *testing.T) {
	s := newStore(t)
	for range 100 {
		s.put("k", strings.Repeat("v", 1000), 0)
	}
	path := s.file()
	size, root := pageSizeOf(t, path)
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	branch := boltPage(content[int(root)*size:])
	if branch.flags() != branchPageFlag {
		t.Fatal("the bucket has one page only")
	}
	for i := range branch.elementCount() {
		leaf := boltPage(content[int(branch.uint64At(branch.elementOffset(i)+8))*size:])
		if leaf.flags() != leafPageFlag {
			t.Fatal("the bucket has more than two levels")
		}
		binary.LittleEndian.PutUint16(leaf[10:], 0) // set the leaf's element count to 0
	}
	if _, err := openUntrusted(t, writeFile(t, content), HashSkipped, 0); !errors.Is(err, errCorruptPage) {
		t.Errorf("leaves without rows: %v", err)
	}
}

// A file declares its own page size, which must be limited because several pages are held in memory at the
// same time.
func TestPagesOfAnySize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 2 * maxPageBytes})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)
	if _, err := openUntrusted(t, writeFile(t, append(content, sum[:]...)), HashRequired, 0); !errors.Is(err, errCorruptPage) {
		t.Errorf("pages of %d bytes: %v", 2*maxPageBytes, err)
	}
}

func TestUntrustedPages(t *testing.T) {
	for _, c := range []struct {
		name string
		fill func(tx *bbolt.Tx) error
		want error
	}{
		{"a small bucket inside a bucket", func(tx *bbolt.Tx) error {
			_, err := tx.Bucket(metaBucketName).CreateBucket([]byte("inner"))
			return err
		}, errCorruptPage},
		{"a large bucket inside a bucket", func(tx *bbolt.Tx) error {
			b, err := tx.Bucket(metaBucketName).CreateBucket([]byte("inner"))
			return errors.Join(err, b.Put([]byte("k"), make([]byte, 8000)))
		}, errCorruptPage},
		{"a long row", func(tx *bbolt.Tx) error {
			return tx.Bucket(keyBucketName).Put(appendRevision(nil, 2), make([]byte, 10_000))
		}, errRowTooLong},
		{"a very long row", func(tx *bbolt.Tx) error {
			return tx.Bucket(keyBucketName).Put(appendRevision(nil, 2), make([]byte, 100_000))
		}, errRowTooLong},
		{"rows that are just short enough", func(tx *bbolt.Tx) error {
			for i := range int64(9) {
				if err := tx.Bucket(keyBucketName).Put(appendRevision(nil, i), make([]byte, 9000-encodedRevisionBytes)); err != nil {
					return err
				}
			}
			return nil
		}, nil},
	} {
		if _, err := openUntrusted(t, bolt(t, c.fill), HashSkipped, 9000); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
}

// The members that raised a snapshot's alarms do not exist where it is restored or imported.
func TestAlarmsAreNotRestored(t *testing.T) {
	s := newFullStore(t)
	s.raise()
	f := open(t, s.file(), HashRequired)
	restored, imported := newEngine(t), newEngine(t)
	_, err := f.CopyToEngine(t.Context(), restored, testPrefix, 0, nil)
	err = errors.Join(err, f.ExportRows(testPrefix, func(_ []mvcc.Row, others *engine.Batch) error { return imported.Apply(others) }))
	if err != nil {
		t.Fatal(err)
	}
	for e, want := range map[engine.Engine]int{s.engine: 1, restored: 0, imported: 0} {
		if got := rows(t, e, engine.MetaSpace, "state/alarm/"); len(got) != want {
			t.Errorf("got alarms %q, want %d", got, want)
		}
	}
}
