package keyindex

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
)

// row is a stored revision.
type row struct {
	key                     []byte
	at                      Revision
	created, version, lease int64
}

// changedIndex builds an index with random commands and compactions. It returns the index, its rows in
// revision order, and its latest revision.
func changedIndex(seed uint64, commands int) (x *Index, rows []row, rev int64) {
	r := rand.New(rand.NewPCG(seed, 1))
	x, rev = New(), 1
	for range commands {
		rev++
		for sub := range 1 + r.IntN(3) {
			key := fmt.Appendf(nil, "%.*s/%d", r.IntN(9), "/registry", r.IntN(1+commands/3))
			at := Revision{Main: rev, Sub: uint32(sub)}
			if id := x.Find(key); id != 0 && x.IsLive(id) && r.IntN(3) == 0 {
				at.Tombstone = true
				x.Delete(id, at)
				rows = append(rows, row{key: key, at: at})
				continue
			}
			lease := max(0, r.Int64N(12)-8)
			at.RowBytes = r.Uint32N(20_000)
			c := x.Put(key, at, lease)
			rows = append(rows, row{key, at, c.CreateRev, c.Version, lease})
		}
		x.Publish()
		if r.IntN(50) == 0 {
			rows = compactIndex(x, rows, rev-r.Int64N(20))
		}
	}
	return x, rows, rev
}

// compactIndex compacts the index to rev and returns the rows that remain.
func compactIndex(x *Index, rows []row, rev int64) (left []row) {
	garbage := map[KeyID]int{}
	x.Ascend(nil, nil, func(id KeyID, _ bool) bool {
		garbage[id] = x.CountCompactableRevisions(id, rev)
		return true
	})
	seen := map[KeyID]int{}
	for _, row := range rows {
		id := x.Find(row.key)
		if seen[id]++; seen[id] > garbage[id] {
			left = append(left, row)
		}
	}
	for id, n := range garbage {
		x.RemoveOldestRevisions(id, n)
	}
	return left
}

func restored(rows []row) *Index {
	x := New()
	for _, r := range rows {
		x.RestoreRevision(r.key, r.at, r.created, r.version, r.lease)
	}
	return x
}

func headerOf(rev int64) CheckpointHeader {
	return CheckpointHeader{KeyspacePrefix: 1, AppliedIndex: 77, AppliedTerm: 5, Revision: rev, CompactRevision: -1}
}

func imageOf(t testing.TB, x *Index, rev int64) []byte {
	t.Helper()
	var f memoryFile
	m := NewCheckpointWriter(&f, headerOf(rev))
	for more := true; more; {
		more = m.EncodeNextKeys(x, 100)
		if err := m.WriteEncodedKeys(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Finish(); err != nil {
		t.Fatal(err)
	}
	return f.data
}

func readImage(checkpoint io.Reader) (*Index, error) {
	h, err := ReadCheckpointHeader(checkpoint)
	if err != nil {
		return nil, err
	}
	return ReadCheckpoint(checkpoint, h)
}

// memoryFile is an in-memory file for WriteCheckpointFromSorters to write to.
type memoryFile struct{ data []byte }

func (f *memoryFile) WriteAt(b []byte, at int64) (int, error) {
	if end := int(at) + len(b); end > len(f.data) {
		f.data = append(f.data, make([]byte, end-len(f.data))...)
	}
	return copy(f.data[at:], b), nil
}

// sortedCheckpoint returns the checkpoint that sorters build from rows, with at most runLen rows per run and
// four runs per sorter. It also returns the leases of live keys.
func sortedCheckpoint(t testing.TB, rows []row, rev int64, runLen int) ([]byte, map[int64]bool) {
	t.Helper()
	sorters := []*RevisionSorter{{}}
	for i, r := range rows {
		s := sorters[len(sorters)-1]
		s.Add(r.key, r.at, r.created, r.version, r.lease)
		if (i+1)%runLen == 0 {
			s.finishCurrentRun()
		}
		if (i+1)%(4*runLen) == 0 {
			s.Finish()
			sorters = append(sorters, &RevisionSorter{})
		}
	}
	sorters[len(sorters)-1].Finish()
	var f memoryFile
	leases := map[int64]bool{}
	if err := WriteCheckpointFromSorters(&f, headerOf(rev), sorters, func(lease int64, _ []byte) { leases[lease] = true }); err != nil {
		t.Fatal(err)
	}
	return f.data, leases
}

// sortedIndex returns the index that a RevisionSorter builds from rows, in runs of at most runLen rows.
func sortedIndex(t testing.TB, rows []row, runLen int) *Index {
	t.Helper()
	var s RevisionSorter
	for i, r := range rows {
		s.Add(r.key, r.at, r.created, r.version, r.lease)
		if (i+1)%runLen == 0 {
			s.finishCurrentRun()
		}
	}
	s.Finish()
	x, err := s.BuildIndex()
	if err != nil {
		t.Fatal(err)
	}
	return x
}

// An index is the same whether it is built by puts and deletes, from the resulting rows or from a checkpoint.
// A RevisionSorter builds the same checkpoint from the rows.
func TestCheckpoint(t *testing.T) { testImage(t, 0, 5) }

func TestSoakCheckpoint(t *testing.T) {
	prereq.Soak(t)
	testImage(t, 5, 40)
}

func testImage(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		x, rows, rev := changedIndex(seed, []int{0, 1, 30, 300, 3000}[seed%5])
		if err := x.Compare(restored(rows)); err != nil {
			t.Fatalf("seed %d: the index of the rows differs: %v", seed, err)
		}
		checkpoint := imageOf(t, x, rev)
		read, err := readImage(bytes.NewReader(checkpoint))
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if err := x.Compare(read); err != nil {
			t.Fatalf("seed %d: the index of the image differs: %v", seed, err)
		}
		checkBlocks(t, read)
		for _, runLen := range []int{1, 7, 1000, 1 << 30} {
			sorted := sortedIndex(t, rows, runLen)
			if err := x.Compare(sorted); err != nil {
				t.Fatalf("seed %d, runs of %d rows: the index of the sorted rows differs: %v", seed, runLen, err)
			}
			checkBlocks(t, sorted)
			got, leases := sortedCheckpoint(t, rows, rev, runLen)
			if !bytes.Equal(got, checkpoint) {
				t.Fatalf("seed %d, runs of %d rows: the image differs: %d and %d bytes", seed, runLen, len(got), len(checkpoint))
			}
			want := map[int64]bool{}
			for _, id := range x.AppendLiveKeyIDs(nil, nil, nil) {
				want[x.Lease(id)] = true
			}
			delete(want, 0)
			if len(leases) != len(want) || x.HasLeases() != (len(want) > 0) {
				t.Fatalf("seed %d: leases %v, want %v", seed, leases, want)
			}
		}
	}
}

// One block's keys are put into the index while the next blocks are read.
func TestCheckpointWithManyBlocks(t *testing.T) {
	r := rand.New(rand.NewPCG(8, 8))
	x, rev := New(), int64(1)
	change := func(x *Index, key []byte, at Revision, lease int64) {
		if id := x.Find(key); id != 0 && x.IsLive(id) && lease == 0 {
			at.Tombstone = true
			x.Delete(id, at)
			return
		}
		x.Put(key, at, lease)
	}
	for range 60_000 {
		rev++
		change(x, fmt.Appendf(nil, "%.*s/%x", r.IntN(20), "/registry/namespaces", r.Uint64()>>r.IntN(50)),
			Revision{Main: rev}, r.Int64N(50)/49)
	}
	checkpoint := imageOf(t, x, rev)
	if len(checkpoint) < 3*checkpointBlockBytes {
		t.Fatalf("the image has %d bytes", len(checkpoint))
	}
	read, err := readImage(bytes.NewReader(checkpoint))
	if err != nil {
		t.Fatal(err)
	}
	if err := x.Compare(read); err != nil {
		t.Fatal(err)
	}
	checkBlocks(t, read)
	for range 10_000 {
		rev++
		key := fmt.Appendf(nil, "%.*s/%x", r.IntN(20), "/registry/namespaces", r.IntN(5000))
		change(x, key, Revision{Main: rev}, 0)
		change(read, key, Revision{Main: rev}, 0)
	}
	if err := x.Compare(read); err != nil {
		t.Fatalf("after the same changes: %v", err)
	}
	checkBlocks(t, read)

	checkpoint[len(checkpoint)-checkpointBlockBytes/2] ^= 1
	if _, err := readImage(bytes.NewReader(checkpoint)); !errors.Is(err, ErrCheckpointCorrupt) {
		t.Errorf("a bit is flipped in the last blocks: %v", err)
	}
}

// Every bit flip, every truncation and a trailing byte are detected.
func TestCheckpointCorruption(t *testing.T) {
	x, _, rev := changedIndex(3, 60)
	checkpoint := imageOf(t, x, rev)
	wantDamaged := func(what string, checkpoint []byte) {
		t.Helper()
		if _, err := readImage(bytes.NewReader(checkpoint)); !errors.Is(err, ErrCheckpointCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
	for bit := range len(checkpoint) * 8 {
		checkpoint[bit/8] ^= 1 << (bit % 8)
		wantDamaged(fmt.Sprintf("bit %d", bit), checkpoint)
		checkpoint[bit/8] ^= 1 << (bit % 8)
	}
	for n := range checkpoint {
		wantDamaged(fmt.Sprintf("the first %d bytes", n), checkpoint[:n])
	}
	wantDamaged("a byte too many", append(bytes.Clone(checkpoint), 0))
}

func TestCheckpointOfNewerVersion(t *testing.T) {
	x, _, rev := changedIndex(4, 10)
	checkpoint := imageOf(t, x, rev)
	binary.LittleEndian.PutUint32(checkpoint[8:], checkpointVersion+1)
	binary.LittleEndian.PutUint32(checkpoint[checkpointHeaderBytes-4:], crc32.Checksum(checkpoint[:checkpointHeaderBytes-4], crc32cTable))
	if _, err := ReadCheckpointHeader(bytes.NewReader(checkpoint)); !errors.Is(err, ErrCheckpointMismatch) {
		t.Error(err)
	}
}

// FuzzImage reads checkpoint blocks with a valid checksum and arbitrary content. They must not cause a panic,
// and an index that loads must be consistent.
func FuzzImage(f *testing.F) {
	x, _, rev := changedIndex(2, 40)
	checkpoint := imageOf(f, x, rev)
	f.Add(checkpoint[checkpointHeaderBytes+blockHeaderBytes:len(checkpoint)-blockHeaderBytes], uint64(x.Len()))
	f.Add([]byte{0, 1, 'a', 0, 2, 0, 1, 9, 0, 1, 'b', 1, 3}, uint64(2))
	f.Fuzz(func(t *testing.T, keys []byte, count uint64) {
		var b bytes.Buffer
		h := headerOf(rev)
		h.keyCount = count % 1000
		b.Write(h.encode())
		w := newCheckpointBlockWriter(&b)
		w.currentBlock = append(w.currentBlock, keys...)
		if err := w.writeTrailer(); err != nil {
			t.Skip(err)
		}
		read, err := readImage(&b)
		if err != nil {
			if !errors.Is(err, ErrCheckpointCorrupt) {
				t.Fatal(err)
			}
			return
		}
		if err := read.Compare(read); err != nil {
			t.Fatal(err)
		}
	})
}

// CountPublishedKeys leaves out what was changed since the last Publish.
func TestCountPublished(t *testing.T) {
	x := New()
	x.Put([]byte("a"), Revision{Main: 2}, 0)
	x.Put([]byte("c"), Revision{Main: 2, Sub: 1}, 0)
	x.Publish()
	x.Put([]byte("b"), Revision{Main: 3}, 0)
	x.Put([]byte("d"), Revision{Main: 3, Sub: 1}, 0)
	x.Delete(x.Find([]byte("a")), Revision{Main: 3, Sub: 2, Tombstone: true})
	check := func(from, to string, published, all int64) {
		t.Helper()
		end := []byte(to)
		if to == "" {
			end = nil
		}
		if got := x.CountPublishedKeys([]byte(from), end); got != published {
			t.Errorf("[%q, %q): %d published keys, want %d", from, to, got, published)
		}
		if got := x.CountLiveKeys([]byte(from), end); got != all {
			t.Errorf("[%q, %q): %d keys, want %d", from, to, got, all)
		}
	}
	check("a", "", 2, 3)
	check("b", "d", 1, 2)
	x.Publish()
	check("a", "", 3, 3)
	check("b", "d", 2, 2)
}

// A checkpoint is written in steps of n revisions, even if one key has more. Its bytes do not depend on n.
func TestCheckpointIsWrittenInSteps(t *testing.T) {
	const keys, revisions = 10, 100
	x := New()
	for rev := range int64(keys * revisions) {
		x.Put([]byte{'a' + byte(rev%keys)}, Revision{Main: 2 + rev}, 0)
	}
	x.Publish()
	checkpoint := imageOf(t, x, 2+keys*revisions)
	for _, n := range []int{1, revisions / 4, revisions, 2 * revisions} {
		var f memoryFile
		m, reads := NewCheckpointWriter(&f, headerOf(2+keys*revisions)), 0
		for more := true; more; reads++ {
			more = m.EncodeNextKeys(x, n)
			if err := m.WriteEncodedKeys(); err != nil {
				t.Fatal(err)
			}
		}
		if want := keys * revisions / n; reads != want {
			t.Errorf("%d revisions at a time: there are %d parts, want %d", n, reads, want)
		}
		if err := m.Finish(); err != nil || !bytes.Equal(f.data, checkpoint) {
			t.Errorf("%d revisions at a time: the image is another one, %v", n, err)
		}
	}
}

// BenchmarkCheckpointLongHistory also reports the longest time that writers are blocked while one key has
// millions of revisions.
func BenchmarkCheckpointLongHistory(b *testing.B) {
	const revisions = 4_000_000
	x := New()
	for rev := range int64(revisions) {
		x.Put([]byte("k"), Revision{Main: 2 + rev}, 0)
	}
	x.Publish()
	wait := time.Hour // the minimum of all runs, because the CPU is shared
	for b.Loop() {
		m := NewCheckpointWriter(&memoryFile{}, headerOf(2+revisions))
		longest := time.Duration(0)
		for more := true; more; {
			began := time.Now()
			more = m.EncodeNextKeys(x, 256)
			longest = max(longest, time.Since(began))
			if err := m.WriteEncodedKeys(); err != nil {
				b.Fatal(err)
			}
		}
		if err := m.Finish(); err != nil {
			b.Fatal(err)
		}
		wait = min(wait, longest)
	}
	b.ReportMetric(float64(wait.Microseconds())/1000, "ms/wait")
}
