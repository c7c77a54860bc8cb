package mvcc

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
)

var imageAt = AppliedEntryID{Index: 77, Term: 5}

func atImage() AppliedEntryID { return imageAt }

// memoryFile is a file in memory.
type memoryFile struct{ data []byte }

func (f *memoryFile) WriteAt(b []byte, at int64) (int, error) {
	if end := int(at) + len(b); end > len(f.data) {
		f.data = append(f.data, make([]byte, end-len(f.data))...)
	}
	return copy(f.data[at:], b), nil
}

// busyStore returns a store after random commands and compactions. It has histories,
// tombstones, leases, and revisions that changed several keys.
func busyStore(t testing.TB, seed uint64, commands int) *Store {
	t.Helper()
	r := rand.New(rand.NewPCG(seed, 1))
	s := openStore(t, openEngine(t, t.TempDir()))
	key := func() []byte { return fmt.Appendf(nil, "%.*s/%d", r.IntN(9), "/registry", r.IntN(1+commands/3)) }
	compactEvery := 50
	if commands > 10_000 { // Each compaction visits all keys.
		compactEvery = commands / 5
	}
	for range commands {
		command(t, s, func(w *Writer) {
			for range 1 + r.IntN(3) {
				switch r.IntN(8) {
				case 0, 1:
					w.DeleteRange(key(), nil)
				case 2:
					w.Put(key(), []byte("leased"), r.Int64N(9)-4)
				default:
					w.Put(key(), []byte("v"), 0)
				}
			}
		})
		if r.IntN(compactEvery) == 0 {
			if rev := s.Rev() - r.Int64N(20); rev > s.CompactRev() && rev > 0 {
				compact(t, s, rev)
				sweepAll(t, s, 100)
			}
		}
	}
	return s
}

func imageOf(t testing.TB, s *Store) []byte {
	t.Helper()
	var f memoryFile
	if err := s.WriteCheckpoint(&f, atImage); err != nil {
		t.Fatal(err)
	}
	return f.data
}

// A store opened from its checkpoint equals one opened from its rows, and stays equal through further
// changes.
func TestCheckpoint(t *testing.T) { testImage(t, 0, 5) }

func TestSoakCheckpoint(t *testing.T) {
	prereq.Soak(t)
	testImage(t, 5, 40)
}

func testImage(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		s := busyStore(t, seed, []int{0, 1, 30, 300, 3000}[seed%5])
		image := imageOf(t, s)
		read, _, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(image), imageAt)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		scanned := openStore(t, s.engine)
		for _, other := range []*Store{scanned, s} {
			if err := read.CompareIndex(other); err != nil {
				t.Fatalf("seed %d: the image differs: %v", seed, err)
			}
		}
		wantRowBytes(t, "opened from a checkpoint", read)
		if again := imageOf(t, read); !bytes.Equal(again, image) {
			t.Errorf("seed %d: the image of what was read from an image is another", seed)
		}
		mutateAndCompare(t, read, seed)
	}
}

// mutateAndCompare changes a store and compares it with one opened from its rows.
func mutateAndCompare(t *testing.T, s *Store, seed uint64) {
	t.Helper()
	r := rand.New(rand.NewPCG(seed, 2))
	for range 300 {
		key := fmt.Sprintf("%.*s/%d", r.IntN(9), "/registry", r.IntN(900))
		if r.IntN(3) == 0 {
			del(t, s, key, "")
		} else {
			put(t, s, key, "later")
		}
	}
	compact(t, s, s.Rev()-5)
	sweepAll(t, s, 10)
	if err := s.CompareIndex(openStore(t, s.engine)); err != nil {
		t.Errorf("seed %d: some changes later it differs: %v", seed, err)
	}
}

// A checkpoint is rejected if the engine holds different rows than it was taken of.
func TestCheckpointMismatch(t *testing.T) {
	s := busyStore(t, 1, 50)
	image := imageOf(t, s)
	refused := func(what string, e engine.Engine, prefix engine.KeyPrefix, at AppliedEntryID) {
		t.Helper()
		if _, _, err := OpenCheckpoint(e, prefix, bytes.NewReader(image), at); !errors.Is(err, ErrCheckpointMismatch) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("an earlier entry", s.engine, 1, AppliedEntryID{imageAt.Index - 1, imageAt.Term})
	refused("another term", s.engine, 1, AppliedEntryID{imageAt.Index, imageAt.Term + 1})
	refused("another prefix", s.engine, 2, imageAt)
	last := s.engine
	for range minReplayRowLimit + 1 {
		put(t, s, "many", "more")
	}
	refused("many revisions more", last, 1, imageAt)
	image = imageOf(t, s)
	b := engine.NewBatch()
	b.DeleteRange(engine.RevisionsSpace, appendRevisionPrefix(nil, 1, s.Rev()), nil)
	if err := last.Apply(b); err != nil {
		t.Fatal(err)
	}
	refused("a revision less", last, 1, imageAt)

	s = busyStore(t, 1, 50)
	image = imageOf(t, s)
	compact(t, s, put(t, s, "after", "the checkpoint"))
	refused("a compaction", s.engine, 1, imageAt)
	if err := s.WriteCheckpoint(new(memoryFile), atImage); !errors.Is(err, errBackgroundWorkPending) {
		t.Errorf("an image amid a compaction: %v", err)
	}
	sweepAll(t, s, 1)
	refused("a compaction that is done", s.engine, 1, imageAt)
	image = imageOf(t, s)
	if _, _, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(image), imageAt); err != nil {
		t.Error(err)
	}
}

// A checkpoint stays usable at every step of a later compaction that does not go beyond it, as those of
// kube-apiserver do not.
func TestCheckpointSurvivesCompaction(t *testing.T) {
	for steps, done := 0, false; !done; steps += 3 {
		s := busyStore(t, 2, 300)
		for i := range 40 {
			put(t, s, fmt.Sprint("key", i%15), "v")
			del(t, s, fmt.Sprint("key", i*7%15), "")
		}
		checkpoint, rev := imageOf(t, s), s.Rev()
		del(t, s, "key1", "key5")
		put(t, s, "key2", "later")
		compact(t, s, rev)
		for i := 0; i < steps && !done; i++ {
			var err error
			if done, err = s.CompactStep(5, nil); err != nil {
				t.Fatal(err)
			}
		}
		read, _, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(checkpoint), imageAt)
		if err != nil {
			t.Fatalf("after %d steps: %v", steps, err)
		}
		for range 2 {
			if err := read.CompareIndex(openStore(t, s.engine)); err != nil {
				t.Fatalf("after %d steps: %v", steps, err)
			}
			sweepAll(t, read, 10)
		}
		wantRowBytes(t, fmt.Sprint("restarted after step ", steps), read)
	}
}

// changingFile modifies a store between the writes of its checkpoint.
type changingFile struct {
	memoryFile
	change func()
}

func (f *changingFile) WriteAt(b []byte, at int64) (int, error) {
	f.change()
	return f.memoryFile.WriteAt(b, at)
}

// A checkpoint written during concurrent changes yields the same index as the rows, even after further
// changes.
func TestCheckpointDuringWrites(t *testing.T) { testImageOfAChangingStore(t, 0, 2) }

func TestSoakCheckpointDuringWrites(t *testing.T) {
	prereq.Soak(t)
	testImageOfAChangingStore(t, 2, 20)
}

func testImageOfAChangingStore(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		s := busyStore(t, seed, 3000)
		r := rand.New(rand.NewPCG(seed, 3))
		const long = "/reg/long" // this key has more revisions than one checkpoint step reads
		for range 3 * revisionsPerCheckpointStep {
			put(t, s, long, "")
		}
		change := func() {
			put(t, s, long, "")
			for range r.IntN(12) {
				key := fmt.Sprintf("%.*s/%d", r.IntN(9), "/registry", r.IntN(1200))
				if r.IntN(3) == 0 {
					del(t, s, key, "")
				} else {
					command(t, s, func(w *Writer) { w.Put([]byte(key), nil, r.Int64N(3)) })
				}
			}
		}
		f := &changingFile{change: change}
		if err := s.WriteCheckpoint(f, atImage); err != nil {
			t.Fatal(err)
		}
		change()
		later := AppliedEntryID{imageAt.Index + seed%2, imageAt.Term + seed%2}
		read, of, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(f.data), later)
		if err != nil || of != imageAt {
			t.Fatalf("seed %d: image of %v, %v", seed, of, err)
		}
		if err := read.CompareIndex(s); err != nil {
			t.Fatalf("seed %d: the image differs: %v", seed, err)
		}
		mutateAndCompare(t, read, seed)
	}
}

// A compaction aborts a checkpoint, because it may remove rows that the checkpoint refers to.
func TestCompactionAbortsCheckpoint(t *testing.T) {
	s := busyStore(t, 1, 3000)
	f := &changingFile{change: func() {
		if s.BackgroundWorkDone() {
			compact(t, s, s.Rev())
		}
	}}
	if err := s.WriteCheckpoint(f, atImage); !errors.Is(err, errBackgroundWorkPending) {
		t.Errorf("got %v", err)
	}
}

// A batch changes the index before the engine. A checkpoint that included such changes would be wrong after a
// crash.
func TestCheckpointDuringOpenBatch(t *testing.T) { synctest.Test(t, testImageAmidABatch) }

func testImageAmidABatch(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	for range 3 {
		put(t, s, "a", "")
	}
	batch(t, s, func(w *Writer) {
		w.BeginCommand()
		w.Put([]byte("a"), nil, 0)
		w.EndCommand()
		if err := s.WriteCheckpoint(new(memoryFile), atImage); !errors.Is(err, errBatchNotPublished) {
			t.Errorf("got %v", err)
		}
	})
	f := new(memoryFile)
	if err := s.WriteCheckpoint(f, atImage); err != nil {
		t.Fatal(err)
	}
}

var writeImage = flag.Bool("image.write", false, "write testdata/image-v2")

// The bytes of a checkpoint may change only with the format version.
func TestCheckpointGolden(t *testing.T) {
	const name = "testdata/image-v2"
	s := openStore(t, openEngine(t, t.TempDir()))
	put(t, s, "a", "1")
	put(t, s, "a", "2")
	del(t, s, "a", "")
	command(t, s, func(w *Writer) { w.Put([]byte("ab"), nil, 7); w.Put([]byte("b"), nil, 0) })
	put(t, s, "b", "4")
	compact(t, s, 3)
	sweepAll(t, s, 10)
	image := imageOf(t, s)
	if *writeImage {
		if err := os.WriteFile(name, image, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil || !bytes.Equal(image, want) {
		t.Errorf("got %x, want %x, %v", image, want, err)
	}
	// Version 1 is not reported as corrupt; the caller rebuilds the index from the rows.
	old, err := os.ReadFile("testdata/image-v1")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(old), imageAt); !errors.Is(err, ErrCheckpointMismatch) {
		t.Errorf("version 1: %v", err)
	}
}

// BenchmarkCheckpoint reads and writes the checkpoint of a million keys.
func BenchmarkCheckpoint(b *testing.B) {
	const n = 1_000_000
	s, _ := benchFull(b, n)
	image := imageOf(b, s)
	b.Run("read", func(b *testing.B) {
		for b.Loop() {
			if _, _, err := OpenCheckpoint(s.engine, 1, bytes.NewReader(image), imageAt); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(len(image))/n, "bytes/key")
	})
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			imageOf(b, s)
		}
	})
}
