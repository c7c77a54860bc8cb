package mvcc

import (
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// wantRowBytes compares RowBytes with the length of the rows.
func wantRowBytes(t *testing.T, when string, s *Store) {
	t.Helper()
	var want int64
	err := s.engine.Scan(engine.RevisionsSpace, nil, nil, func(key, row []byte) (bool, error) {
		want += int64(len(key) + len(row))
		return true, nil
	})
	if got := s.RowBytes(); err != nil || got != want {
		t.Errorf("%s: got %d bytes, the rows have %d, %v", when, got, want, err)
	}
}

// An on-disk engine does not know how many of its bytes are in use, so the store tracks the size of its rows.
func TestRowBytes(t *testing.T) {
	for seed := range uint64(10) {
		s := busyStore(t, seed, 300)
		wantRowBytes(t, "after commands and compactions", s)
		compact(t, s, s.Rev())
		for range 3 {
			if _, err := s.CompactStep(7, nil); err != nil {
				t.Fatal(err)
			}
		}
		s = openStore(t, s.engine)
		wantRowBytes(t, "opened amid a compaction", s)
		sweepAll(t, s, 10)
		wantRowBytes(t, "after the rest of it", s)
	}
}

// A full store accepts keys again after some were deleted and compacted.
func TestFull(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	s.maxKeys = 2
	put(t, s, "a", "v")
	if s.IsKeyLimitReached() {
		t.Error("one key of two is enough")
	}
	put(t, s, "b", "v")
	if !s.IsKeyLimitReached() {
		t.Error("two keys of two are not enough")
	}
	del(t, s, "a", "")
	compact(t, s, put(t, s, "b", "v"))
	sweepAll(t, s, 10)
	if s.IsKeyLimitReached() {
		t.Error("no room after a compaction")
	}
}

func TestIndexSizeSurvivesRestart(t *testing.T) {
	for seed := range uint64(10) {
		s := busyStore(t, seed, 300)
		sweepAll(t, s, 10)
		want := s.IndexSize()
		got := openStore(t, s.engine).IndexSize()
		percent := 100 * got.TotalBytes() / want.TotalBytes() // the keys may share other prefixes
		if got.HistoryBytes != want.HistoryBytes || percent < 99 || percent > 100 {
			t.Errorf("seed %d: got %+v, want %+v", seed, got, want)
		}
	}
}
