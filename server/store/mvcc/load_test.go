package mvcc

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// A BulkLoadIndexer writes the same checkpoint as the store itself, for any key order and any split into
// parts.
func TestLoaderCheckpointMatchesStore(t *testing.T) { testLoaderWritesTheImageOfTheStore(t, 0, 5) }

func TestSoakLoaderCheckpointMatchesStore(t *testing.T) {
	prereq.Soak(t)
	testLoaderWritesTheImageOfTheStore(t, 5, 40)
}

func testLoaderWritesTheImageOfTheStore(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		s := busyStore(t, seed, []int{0, 1, 30, 300, 3000}[seed%5])
		for _, every := range []int{100, 1000, 1 << 30} {
			if got, want := loadedCheckpoint(t, s, every), imageOf(t, s); !bytes.Equal(got, want) {
				t.Fatalf("seed %d, parts of %d rows: the image is another: %d and %d bytes", seed, every, len(got), len(want))
			}
		}
	}
}

// loadedCheckpoint returns the checkpoint that a BulkLoadIndexer builds from a store's rows, in parts of
// partRows rows.
func loadedCheckpoint(t *testing.T, s *Store, partRows int) []byte {
	t.Helper()
	l, n := NewBulkLoadIndexer(s.prefix), 0
	part := l.AddPart()
	err := s.engine.Scan(engine.RevisionsSpace, nil, nil, func(key, row []byte) (bool, error) {
		err := part.AddRow(key, row)
		if n++; n%partRows == 0 {
			part.Finish()
			part = l.AddPart()
		}
		return true, err
	})
	if err != nil {
		t.Fatal(err)
	}
	part.Finish()
	c, err := ReadCompactionState(s.engine, s.prefix)
	if err != nil {
		t.Fatal(err)
	}
	image := writtenImage(t, l, c)
	attached := map[int64]bool{}
	s.ForEachLeasedKey(func(lease int64, _ []byte) { attached[lease] = true })
	if got := l.SampleKeyByLease(); len(got) != len(attached) || l.Rev(c) != s.Rev() {
		t.Fatalf("leases %v at revision %d, want %v at %d", got, l.Rev(c), attached, s.Rev())
	}
	return image
}

func writtenImage(t *testing.T, l *BulkLoadIndexer, c CompactionState) []byte {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := l.WriteCheckpoint(f, imageAt, c); err != nil {
		t.Fatal(err)
	}
	image, err := os.ReadFile(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// The index is the same if the memory for sorting is too small for all rows.
func TestRestoreSortsTheFirstRows(t *testing.T) {
	s := busyStore(t, 3, 60_000)
	if n := rowCount(t, s); n < 2*32<<10 {
		t.Fatalf("%d rows are too few to be sorted in several runs", n)
	}
	c, err := ReadCompactionState(s.engine, s.prefix)
	if err != nil {
		t.Fatal(err)
	}
	for _, sortedBytes := range []int{1, 1 << 30} {
		read := newStore(s.engine, s.prefix, c, keyindex.New(), new(WriterMemory))
		last, err := read.rebuildIndex(sortedBytes)
		if err != nil {
			t.Fatal(err)
		}
		read.publishLoadedIndex(c.currentRev(last.Main))
		if err := s.CompareIndex(read); err != nil {
			t.Errorf("with %d bytes for sorting: %v", sortedBytes, err)
		}
	}
}
