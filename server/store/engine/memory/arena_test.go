package memory

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// checkArena checks that the chunks account for exactly the existing rows.
func checkArena(t *testing.T, s *versionedTable) {
	t.Helper()
	chunks := *s.arena.chunks.Load()
	live := make([]int, len(chunks))
	count := func(r *rowVersion) int64 {
		var buf revisionKeyBuffer
		_, _, size := s.arena.decodeRowAt(r.arenaLocation, &buf)
		live[r.chunkIndex] += size
		return int64(size)
	}
	var held int64
	for l, _ := s.latestVersions.seek(nil); l != nil; l = l.nextLeaf {
		for i := range l.rowCount {
			if size := count(&l.rows[i]); !l.rows[i].isTombstone() {
				held += size
			}
		}
	}
	if held != s.liveArenaBytes {
		t.Errorf("the live rows have %d bytes, counted are %d", held, s.liveArenaBytes)
	}
	for _, versions := range s.olderVersionsByKey {
		for i := range versions {
			count(&versions[i])
		}
	}
	var all int64
	for i, c := range chunks {
		all += int64(len(c.data))
		if c.liveBytes != live[i] || c.liveBytes > c.usedBytes || c.usedBytes > len(c.data) {
			t.Errorf("chunk %d: %d of %d bytes live, %d used; its rows have %d", i, c.liveBytes, len(c.data), c.usedBytes, live[i])
		}
	}
	if bytes := s.arena.totalBytes.Load(); all != bytes {
		t.Errorf("the heap counts %d bytes, has %d", bytes, all)
	}
}

// The memory of deleted rows is freed even if neighboring rows stay. Rows that a snapshot or a reader holds
// do not change.
func TestArenaEvacuatesSparseChunks(t *testing.T) {
	e := openMemory(t)
	rng := rand.New(rand.NewPCG(1, 2))
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 100+i%3000+i%7/6*(40<<10)) }
	const rows = 2000
	for i := range rows {
		apply(t, e, func(b *engine.Batch) { b.Put(engine.RevisionsSpace, fmt.Appendf(nil, "%05d", i), value(i)) })
	}
	snap, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	kept := make([][]byte, rows)
	for i := range kept {
		kept[i], _, _ = snap.Get(engine.RevisionsSpace, fmt.Appendf(nil, "%05d", i))
	}
	for n := range 10 * rows {
		if n == 5*rows {
			for i := range kept {
				if got, _, err := snap.Get(engine.RevisionsSpace, fmt.Appendf(nil, "%05d", i)); err != nil || !bytes.Equal(got, value(i)) {
					t.Fatalf("row %d of the snapshot: %d bytes, %v", i, len(got), err)
				}
			}
			_ = snap.Close()
		}
		apply(t, e, func(b *engine.Batch) {
			i := rng.IntN(rows)
			key := fmt.Appendf(nil, "%05d", i)
			if n%3 == 0 {
				b.Delete(engine.RevisionsSpace, key)
			} else {
				b.Put(engine.RevisionsSpace, key, value(i+n))
			}
		})
		if n%2000 == 0 {
			checkArena(t, e.tableBySpace[engine.RevisionsSpace])
		}
	}
	for i := range kept {
		if !bytes.Equal(kept[i], value(i)) {
			t.Fatalf("value %d changed in a reader's hands", i)
		}
	}
	s := e.tableBySpace[engine.RevisionsSpace]
	if bytes, most := s.arena.totalBytes.Load(), 5*s.liveKeyValueBytes/2+4*maxChunkBytes; bytes > most {
		t.Errorf("%d bytes for %d live ones", bytes, s.liveKeyValueBytes)
	}
	if err := e.Defragment(0); err != nil {
		t.Fatal(err)
	}
	checkArena(t, s)
	if bytes, most := s.arena.totalBytes.Load(), 5*s.liveKeyValueBytes/4+2*maxChunkBytes; bytes > most {
		t.Errorf("%d bytes for %d live ones after a defragmentation", bytes, s.liveKeyValueBytes)
	}
}

// A batch that creates much garbage does not move all neighboring large rows at once. Later batches move the
// rest.
func TestApplyMovesALittleAtATime(t *testing.T) {
	e := openMemory(t)
	const rows, valueBytes = 2000, 20 << 10
	for i := range rows {
		apply(t, e, func(b *engine.Batch) { b.Put(engine.RevisionsSpace, number(i), make([]byte, valueBytes)) })
	}
	s := e.tableBySpace[engine.RevisionsSpace]
	places := func() map[arenaLocation]bool {
		all := map[arenaLocation]bool{}
		for l, _ := s.latestVersions.seek(nil); l != nil; l = l.nextLeaf {
			for i := range l.rowCount {
				all[l.rows[i].arenaLocation] = true
			}
		}
		return all
	}
	before := places()
	garbage := func(b *engine.Batch) {
		for i := range rows {
			if i%3 > 0 {
				b.Delete(engine.RevisionsSpace, number(i))
			}
		}
	}
	for steps := 0; len(s.arena.fragmentedChunkIndexes) > 0 || steps == 0; steps++ {
		apply(t, e, garbage)
		garbage = func(*engine.Batch) {}
		now, moved := places(), 0
		for p := range now {
			if !before[p] {
				moved += valueBytes
			}
		}
		if before = now; moved > maxRelocatedBytesPerApply+2*valueBytes {
			t.Fatalf("step %d moved %d bytes", steps, moved)
		}
	}
	checkArena(t, s)
}

// Keys are returned exactly as they were put, although the arena stores MVCC revision keys in a compact
// encoding.
func TestArenaRoundTripsKeys(t *testing.T) {
	numbers := func(prefix uint32, main, sub uint64, end string) []byte {
		n := revisionKey{mainRevision: main, prefix: prefix, subRevisionAndTombstone: sub << 1}
		return append(n.encode(new(revisionKeyBuffer)), end...)
	}
	const most = math.MaxUint64
	for name, keys := range map[string][][]byte{
		"ascending": {
			numbers(1, 7, 0, ""), numbers(1, 7, 1, ""), numbers(1, 8, 0, "t"), numbers(1, 8, 3, "t"), numbers(1, 9, math.MaxUint32, "t"),
		},
		"down": {numbers(1, 1000, 0, ""), numbers(1, 999, 0, ""), numbers(1, 0, 0, "")},
		"far apart": {
			numbers(1, 0, 0, ""), numbers(1, most, 0, ""), numbers(1, most/2, 0, ""), numbers(1, most/8, 1, "t"), numbers(1, 1<<60, 0, ""),
		},
		"two prefixes":     {numbers(1, 5, 0, ""), numbers(2, 5, 0, ""), numbers(1, 6, 0, "")},
		"large sub":        {numbers(1, 5, 1<<32, ""), numbers(1, 5, 1<<62, "t"), numbers(1, 6, 0, "")},
		"other keys":       {{}, []byte("a"), numbers(1, 5, 0, "u"), numbers(1, 5, 0, "tt"), numbers(1, 5, 0, "")[:revisionKeyLen-1]},
		"other separators": {bytes.Repeat([]byte{'t'}, revisionKeyLen), bytes.Repeat([]byte{'t'}, maxRevisionKeyLen), numbers(1, 5, 0, "")},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRowArena()
			var places []arenaLocation
			for i, key := range keys {
				places = append(places, h.appendRow(key, bytes.Repeat([]byte{byte(i)}, i*100)).arenaLocation)
			}
			size := 0
			for i, p := range places {
				var buf revisionKeyBuffer
				key, value, n := h.decodeRowAt(p, &buf)
				if !bytes.Equal(key, keys[i]) || !bytes.Equal(value, bytes.Repeat([]byte{byte(i)}, i*100)) || value == nil {
					t.Errorf("key %x came back as %x with %d bytes", keys[i], key, len(value))
				}
				size += n
			}
			if used := h.chunkAt(places[0].chunkIndex).usedBytes; size != used {
				t.Errorf("rows take %d bytes, the chunk has %d", size, used)
			}
		})
	}
	h := newRowArena()
	for i := range uint64(1000) {
		h.appendRow(numbers(3, 1<<40+i, 0, ""), []byte("v"))
	}
	if used := h.chunkAt(h.activeChunkIndex).usedBytes; used > 5*1000 {
		t.Errorf("1000 rows that count up take %d bytes", used)
	}
}

// Readers see only complete rows while Defragment moves rows and a writer adds more.
func TestDefragmentWithConcurrentWritersAndReaders(t *testing.T) {
	e := openMemory(t)
	const rows, rounds = 500, 200
	key := func(i int) []byte {
		return revisionKey{mainRevision: uint64(i), prefix: 1}.encode(new(revisionKeyBuffer))
	}
	value := func(i, round int) []byte { return bytes.Repeat([]byte{byte(i), byte(round)}, 200+i) }
	write := func(round int) {
		apply(t, e, func(b *engine.Batch) {
			for i := round % 3; i < rows; i += 3 {
				b.Put(engine.RevisionsSpace, key(i), value(i, round))
			}
		})
	}
	for round := range 3 {
		write(round)
	}
	var others sync.WaitGroup
	var done atomic.Bool
	others.Go(func() {
		for !done.Load() {
			if err := e.Defragment(0); err != nil {
				t.Error(err)
			}
		}
	})
	others.Go(func() {
		for i := 0; !done.Load(); i = (i + 1) % rows {
			got, ok, err := e.Get(engine.RevisionsSpace, key(i))
			if err != nil || !ok || len(got) < 2 || !bytes.Equal(got, value(i, int(got[1]))) {
				t.Errorf("row %d: %d bytes, %v", i, len(got), err)
				return
			}
		}
	})
	for round := range rounds {
		write(round)
	}
	done.Store(true)
	others.Wait()
	checkArena(t, e.tableBySpace[engine.RevisionsSpace])
}

// A batch that names an unknown space leaves nothing behind.
func TestRefusedBatchTakesNoMemory(t *testing.T) {
	e := openMemory(t)
	b := engine.NewBatch()
	b.Put(engine.MetaSpace, []byte("a"), []byte("1"))
	b.Put(engine.RevisionsSpace, []byte("b"), []byte("2"))
	b.Put(engine.SpaceCount, []byte("c"), []byte("3"))
	b.Put(engine.MetaSpace, []byte("d"), []byte("4"))
	if err := e.Apply(b); err == nil {
		t.Fatal("a batch for an unknown space was applied")
	}
	for _, s := range e.tableBySpace {
		checkArena(t, s)
	}
	if size := e.Size(0); size.UsedBytes != 0 {
		t.Errorf("the size is %+v", size)
	}
}
