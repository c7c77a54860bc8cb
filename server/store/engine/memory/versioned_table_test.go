package memory

import (
	"fmt"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func openMemory(t testing.TB) *memoryEngine {
	t.Helper()
	e, err := Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return e.(*memoryEngine)
}

func apply(t testing.TB, e *memoryEngine, fill func(b *engine.Batch)) {
	t.Helper()
	b := engine.NewBatch()
	fill(b)
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
}

// retainedVersions counts the versions that are retained for snapshots.
func retainedVersions(e *memoryEngine) (keys, versions, retired int) {
	for _, s := range e.tableBySpace {
		keys += len(s.olderVersionsByKey)
		retired += s.supersededVersions.len
		for _, v := range s.olderVersionsByKey {
			versions += len(v)
		}
	}
	return keys, versions, retired
}

func TestNothingIsKeptWithoutSnapshots(t *testing.T) {
	e := openMemory(t)
	for i := range 100 {
		apply(t, e, func(b *engine.Batch) {
			b.Put(engine.MetaSpace, []byte("hot"), fmt.Append(nil, i))
			b.Put(engine.RevisionsSpace, number(i), nil)
			b.Delete(engine.RevisionsSpace, number(i-1))
		})
	}
	if k, v, r := retainedVersions(e); k != 0 || v != 0 || r != 0 {
		t.Errorf("kept %d versions of %d keys and %d notes", v, k, r)
	}
	if n := e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount; n != 1 {
		t.Errorf("got %d rows, want 1", n)
	}
}

func TestHotRowKeepsOneVersionPerSnapshot(t *testing.T) {
	e := openMemory(t)
	var snaps []engine.Snapshot
	for range 3 {
		for i := range 50 {
			apply(t, e, func(b *engine.Batch) { b.Put(engine.MetaSpace, []byte("hot"), fmt.Append(nil, i)) })
		}
		s, err := e.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		snaps = append(snaps, s)
	}
	apply(t, e, func(b *engine.Batch) { b.Put(engine.MetaSpace, []byte("hot"), nil) })
	if _, v, _ := retainedVersions(e); v != 3 {
		t.Errorf("kept %d versions for 3 snapshots", v)
	}
	// Close the middle snapshot first. The next write then drops the row version that only that snapshot
	// could see.
	for i, want := range map[int]int{1: 2} {
		if err := snaps[i].Close(); err != nil {
			t.Fatal(err)
		}
		apply(t, e, func(b *engine.Batch) { b.Put(engine.MetaSpace, []byte("hot"), nil) })
		if _, v, _ := retainedVersions(e); v != want {
			t.Errorf("kept %d versions, want %d", v, want)
		}
	}
	_, _ = snaps[0].Close(), snaps[2].Close()
	apply(t, e, func(*engine.Batch) {})
	if k, v, r := retainedVersions(e); k != 0 || v != 0 || r != 0 {
		t.Errorf("kept %d versions of %d keys and %d notes after all snapshots closed", v, k, r)
	}
}

func TestDeletedRowsAreFreedWithTheirSnapshot(t *testing.T) {
	e := openMemory(t)
	const rows = 5000
	apply(t, e, func(b *engine.Batch) {
		for i := range rows {
			b.Put(engine.RevisionsSpace, number(i), []byte("value"))
		}
	})
	before := e.Size(0)
	s, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	apply(t, e, func(b *engine.Batch) { b.DeleteRange(engine.RevisionsSpace, nil, nil) })
	if size := e.Size(0); size.UsedBytes != 0 || size.TotalBytes < before.UsedBytes-rows*rowVersionStructBytes {
		t.Errorf("with the rows deleted and a snapshot open the size is %+v, before %+v", size, before)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.Defragment(0); err != nil {
		t.Fatal(err)
	}
	if k, v, r := retainedVersions(e); k != 0 || v != 0 || r != 0 || e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount != 0 {
		t.Errorf("kept %d versions of %d keys, %d notes and %d rows", v, k, r,
			e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount)
	}
	if got, most := e.Size(0).TotalBytes, int64(engine.SpaceCount)*(leafNodeStructBytes+maxChunkBytes); got > most {
		t.Errorf("the empty engine takes %d bytes, want at most %d", got, most)
	}
}

func TestApplyFreesALittleAtATime(t *testing.T) {
	e := openMemory(t)
	const rows = 3000
	apply(t, e, func(b *engine.Batch) {
		for i := range rows {
			b.Put(engine.RevisionsSpace, number(i), nil)
		}
	})
	s, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	apply(t, e, func(b *engine.Batch) { b.DeleteRange(engine.RevisionsSpace, nil, nil) })
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	steps := 0
	for ; e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount > 0; steps++ {
		before := e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount
		apply(t, e, func(*engine.Batch) {})
		if freed := before - e.tableBySpace[engine.RevisionsSpace].latestVersions.rowCount; freed != min(before, gcRowsPerApply) {
			t.Fatalf("step %d freed %d rows, want %d", steps, freed, gcRowsPerApply)
		}
	}
	if want := (rows + gcRowsPerApply - 1) / gcRowsPerApply; steps != want {
		t.Errorf("got %d steps, want %d", steps, want)
	}
}
