package mvcc

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// The hash of a revision stays the same after a compaction to it, as long as that
// compaction is remembered.
func TestHashOutlivesItsCompaction(t *testing.T) {
	t.Run("small store", func(t *testing.T) { testHashOutlivesItsCompaction(t, 0) })
	t.Run("large store", func(t *testing.T) { testHashOutlivesItsCompaction(t, maxAlwaysHashedBytes) })
}

func testHashOutlivesItsCompaction(t *testing.T, sizeBytes int) {
	s := openStore(t, openEngine(t, t.TempDir()))
	put(t, s, "ballast", strings.Repeat("x", sizeBytes))
	type answer struct {
		hash      uint32
		compacted int64
	}
	ask := func(rev int64) (a answer, err error) {
		a.hash, a.compacted, _, err = s.HashKV(rev)
		return a, err
	}
	before := map[int64]answer{}
	var revs []int64
	for i := range maxCachedHashes + 2 {
		put(t, s, "a", fmt.Sprint(i))
		put(t, s, fmt.Sprint("b", i), "x")
		rev := del(t, s, "a", "")
		a, err := ask(rev)
		if err != nil {
			t.Fatal(err)
		}
		before[rev], revs = a, append(revs, rev)
		compact(t, s, rev)
		if got, err := ask(rev); err != nil || got != a {
			t.Errorf("hash at %d is %+v while the compaction is pending, and was %+v: %v", rev, got, a, err)
		}
		sweepAll(t, s, 1+i)
	}
	for i, rev := range revs {
		got, err := ask(rev)
		if i < len(revs)-maxCachedHashes {
			if !errors.Is(err, ErrCompacted) {
				t.Errorf("a compaction too far back: %+v, %v", got, err)
			}
		} else if err != nil || got != before[rev] {
			t.Errorf("hash at %d is %+v, before the compaction %+v, %v", rev, got, before[rev], err)
		}
	}
}

// Members of a small cluster agree on the hash at the compact revision, even if only one was asked before.
func TestCompactionHashesSmallStore(t *testing.T) {
	before, after := busyStore(t, 1, 300), busyStore(t, 1, 300)
	rev := put(t, before, "last", "v")
	want, wantCompactRev, _, err := before.HashKV(rev)
	if err != nil {
		t.Fatal(err)
	}
	sweepAll(t, after, 10)
	compact(t, after, put(t, after, "last", "v"))
	sweepAll(t, after, 10)
	if got, compactRev, _, err := after.HashKV(rev); got != want || compactRev != wantCompactRev || err != nil {
		t.Errorf("got %x at compact revision %d, want %x at %d: %v", got, compactRev, want, wantCompactRev, err)
	}
}

// A compaction that is resumed after a restart has already removed rows. Its hash is not recorded, because it
// would differ from the other members' hashes.
func TestHashOfResumedSweepIsNotRemembered(t *testing.T) {
	e := openEngine(t, t.TempDir())
	s := openHashingStore(t, e)
	for i := range 10 {
		put(t, s, "a", fmt.Sprint(i))
	}
	rev := s.Rev()
	compact(t, s, rev)
	for rowCount(t, s) == 10 {
		if _, err := s.CompactStep(1, nil); err != nil {
			t.Fatal(err)
		}
	}
	s = openHashingStore(t, e)
	sweepAll(t, s, 3)
	if len(s.CompactionHashes()) != 0 {
		t.Fatalf("remembered %+v", s.CompactionHashes())
	}
	put(t, s, "a", "new")
	compact(t, s, s.Rev())
	sweepAll(t, s, 3)
	if len(s.CompactionHashes()) != 1 || s.CompactionHashes()[0].CompactRev != rev {
		t.Fatalf("the next compaction remembered %+v", s.CompactionHashes())
	}
}

// HashKV(0) is the hash of the newest revision, even after a compaction to revision 0.
func TestHashOfTheNewestAfterCompactionTo0(t *testing.T) {
	s := openHashingStore(t, openEngine(t, t.TempDir()))
	put(t, s, "a", "1")
	want, _, _, err := s.HashKV(s.Rev())
	if err != nil {
		t.Fatal(err)
	}
	compact(t, s, 0)
	sweepAll(t, s, 1)
	if got, _, _, err := s.HashKV(0); err != nil || got != want {
		t.Errorf("the newest hash is %x, want %x, %v", got, want, err)
	}
}

// HashKVInSteps returns the same hash as HashKV, whatever is written and compacted during its pauses. An
// error from the pause function aborts it.
func TestHashInSteps(t *testing.T) {
	s := openHashingStore(t, openEngine(t, t.TempDir()))
	for i := range 3*rowsPerHashStep + 1 {
		put(t, s, fmt.Sprint("key", i%1000), fmt.Sprint(i))
	}
	rev := s.Rev()
	want, _, _, err := s.HashKV(rev)
	if err != nil {
		t.Fatal(err)
	}
	pauses := 0
	got, compacted, _, err := s.HashKVInSteps(rev, func() error {
		if pauses++; pauses == 1 {
			compact(t, s, put(t, s, "key1", "later"))
		}
		if done, err := s.CompactStep(1<<20, nil); err != nil || done {
			t.Errorf("the sweep has not waited: done %v, %v", done, err)
		}
		return nil
	})
	if err != nil || got != want || compacted != -1 || pauses != 3 {
		t.Errorf("hash %d, compacted %d, after %d pauses (%v), want %d, -1, 3", got, compacted, pauses, err, want)
	}
	stop := errors.New("stop")
	if _, _, _, err := s.HashKVInSteps(0, func() error { return stop }); !errors.Is(err, stop) {
		t.Errorf("got %v, want %v", err, stop)
	}
}

// The hash of a compaction is computed while other commands run. It covers the rows from
// before the compaction, and none of them is removed before it is done.
func TestCompactionHashWithConcurrentWrites(t *testing.T) {
	s := openHashingStore(t, openEngine(t, t.TempDir()))
	for i := range 50 {
		put(t, s, fmt.Sprint("key", i%20), fmt.Sprint(i))
	}
	rev := del(t, s, "key3", "")
	want, _, _, err := s.HashKV(rev)
	if err != nil {
		t.Fatal(err)
	}
	var reading *BackgroundScan
	step := func() bool {
		done, err := s.CompactStep(1000, func(r *BackgroundScan) { reading = r })
		if err != nil {
			t.Fatal(err)
		}
		return done
	}
	compact(t, s, rev)
	for i, read := 0, false; !read; i++ {
		rows := rowCount(t, s)
		if step() || rowCount(t, s) != rows {
			t.Fatalf("rows were removed after %d steps of the hash", i)
		}
		put(t, s, fmt.Sprint("key", i%20), "later")
		del(t, s, fmt.Sprint("key", i*7%20), "")
		if read, err = reading.Step(5); err != nil {
			t.Fatal(err)
		}
	}
	if !step() {
		t.Error("the rows do not go")
	}
	if got, _, _, err := s.HashKV(rev); err != nil || got != want {
		t.Errorf("the hash is %x, before the compaction %x, %v", got, want, err)
	}
	wantRowBytes(t, "after the compaction", s)
}
