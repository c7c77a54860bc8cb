package keyindex

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// longestKey is the length of the longest keys in these tests.
const longestKey = 600

// checkBlocks checks that every arena block is referenced, free or unused, and that all prefix reference
// counts are correct.
func checkBlocks(t testing.TB, x *Index) {
	t.Helper()
	keys := &x.keyTable
	used, shared := 0, map[arenaRef]uint32{}
	x.tree.ascend(nil, nil, func(id KeyID, _ bool) bool {
		r := x.record(id)
		p, rest := keys.prefixRefAndSuffix(r)
		used += roundUpToSizeClass(keyBlockLen(len(rest), p != 0))
		if r.historyRef != 0 {
			used += roundUpToSizeClass(len(keys.historyBlock(r)))
		}
		if p != 0 {
			shared[p]++
		}
		return true
	})
	checkLeaves(t, &x.tree, x.tree.rootNodeID, x.tree.height, shared)
	for p, n := range shared {
		head := keys.arena.blockBytes(p, sharedPrefixHeaderBytes)
		if got := binary.LittleEndian.Uint32(head); got != n {
			t.Fatalf("prefix %q counts %d, %d have it", keys.sharedPrefixBytes(p), got, n)
		}
		used += roundUpToSizeClass(sharedPrefixHeaderBytes + len(keys.sharedPrefixBytes(p)))
	}
	all := arenaAlignmentBytes
	for size, hole := range keys.arena.freeListBySizeClass {
		for ; hole != 0; hole = arenaRef(binary.LittleEndian.Uint32(keys.arena.bytesToChunkEnd(hole))) {
			all += size
		}
	}
	cut := keys.arena.nextFreeOffset
	for _, c := range keys.arena.chunks[:len(keys.arena.chunks)-1] {
		cut += len(c)
	}
	// A chunk ends with a gap if the next block did not fit into it.
	if lost := cut - all - used; lost < 0 || lost >= roundUpToSizeClass(keyBlockLen(longestKey, false))*len(keys.arena.chunks) {
		t.Fatalf("of %d bytes %d are in use, %d in holes", cut, used, all)
	}
}

// checkLeaves counts the prefixes of leaves, and checks that each begins like the keys.
func checkLeaves(t testing.TB, tr *bPlusTree, node uint32, height int, shared map[arenaRef]uint32) {
	t.Helper()
	if height > 0 {
		b := tr.branches.at(node)
		for _, child := range b.childNodeIDs[:b.keyCount] {
			checkLeaves(t, tr, child, height-1, shared)
		}
		return
	}
	l := tr.leaves.at(node)
	if l.sharedPrefixRef == 0 {
		return
	}
	shared[l.sharedPrefixRef]++
	prefix := tr.keyTable.sharedPrefixBytes(l.sharedPrefixRef)
	for _, id := range l.keyIDs[:l.keyCount] {
		if key := tr.keyTable.appendKey(nil, id); !bytes.HasPrefix(key, prefix[:min(len(prefix), int(l.commonPrefixLen))]) {
			t.Fatalf("%q is in a leaf of the prefix %q, of which %d bytes count", key, prefix, l.commonPrefixLen)
		}
	}
}

// Keys with shared prefixes stay intact while other keys are added and removed.
func TestKeysSharePrefixes(t *testing.T) {
	rnd := testSeed(t)
	kinds := map[string]func() []byte{
		"dense":   func() []byte { return fmt.Appendf(nil, "/registry/things/default/%07d", rnd.IntN(3000)) },
		"names":   func() []byte { return appName(rnd) },
		"lengths": func() []byte { return bytes.Repeat([]byte("ab"), rnd.IntN(longestKey/2+1)) },
		"random": func() []byte {
			return binary.BigEndian.AppendUint64(nil, rnd.Uint64N(3000)*0x9e3779b97f4a7c15)
		},
		"zeros": func() []byte { return append(make([]byte, rnd.IntN(40)), fmt.Append(nil, rnd.IntN(40))...) },
	}
	for name, kind := range kinds {
		t.Run(name, func(t *testing.T) {
			comeAndGo(t, rnd, kind)
		})
	}
}

// A leaf drops the prefix of removed keys, even when it receives keys from a sibling. With these seeds it
// once kept the prefix, which put keys out of order.
func TestLeafTakesOtherKeys(t *testing.T) {
	for _, seed := range []uint64{11013394620916088601, 12247354482597887563} {
		rnd := rand.New(rand.NewPCG(seed, 1))
		comeAndGo(t, rnd, func() []byte { return appName(rnd) })
	}
}

// comeAndGo adds and removes keys of a kind, and checks the index meanwhile.
func comeAndGo(t *testing.T, rnd *rand.Rand, kind func() []byte) {
	t.Helper()
	x := New()
	there := map[string]KeyID{}
	var order []string
	for i := range 20_000 {
		if i/5000%2 == 1 && len(order) > 0 && rnd.IntN(3) > 0 {
			at := rnd.IntN(len(order))
			x.removeKey(there[order[at]])
			delete(there, order[at])
			order[at] = order[len(order)-1]
			order = order[:len(order)-1]
		} else if key := kind(); there[string(key)] == 0 {
			there[string(key)], _ = x.addKey(key, x.hashKey(key), Revision{Main: int64(i + 2)})
			order = append(order, string(key))
		}
		if i%1000 == 999 {
			checkKeys(t, x, there, rnd)
		}
	}
	for key, id := range there {
		x.removeKey(id)
		delete(there, key)
	}
	checkKeys(t, x, there, rnd)
}

func appName(rnd *rand.Rand) []byte {
	return fmt.Appendf(nil, "/registry/%s/namespace-%d/app-%d-%x", []string{"pods", "leases", "events"}[rnd.IntN(3)], rnd.IntN(5), rnd.IntN(9), rnd.IntN(99))
}

func checkKeys(t *testing.T, x *Index, there map[string]KeyID, rnd *rand.Rand) {
	t.Helper()
	checkBlocks(t, x)
	want := make([]string, 0, len(there))
	for key := range there {
		want = append(want, key)
	}
	slices.Sort(want)
	var got []string
	x.tree.ascend(nil, nil, func(id KeyID, _ bool) bool {
		got = append(got, string(x.keyTable.appendKey(nil, id)))
		return true
	})
	if !slices.Equal(got, want) {
		t.Fatalf("%d keys, want %d, or others", len(got), len(want))
	}
	for _, key := range want {
		id, other := there[key], []byte(want[rnd.IntN(len(want))])
		if found := x.Find([]byte(key)); found != id {
			t.Fatalf("key %q is record %d, found %d", key, id, found)
		}
		if c := x.keyTable.compareKey(id, other); c != bytes.Compare([]byte(key), other) {
			t.Fatalf("%q to %q is %d", key, other, c)
		}
		n := commonPrefixLen([]byte(key), other)
		if got := x.keyTable.commonPrefixLen(id, other); got != n {
			t.Fatalf("%q and %q have %d in common, got %d", key, other, n, got)
		}
		if skip := rnd.IntN(len(key) + 1); x.keyTable.abbreviatedKey(id, skip) != abbreviateKey([]byte(key), skip) {
			t.Fatalf("head of %q at %d", key, skip)
		}
		skip := rnd.IntN(len(key) + 1)
		if c := x.keyTable.comparePrefix(other, id, skip); c != bytes.Compare(other[:min(skip, len(other))], []byte(key)[:skip]) {
			t.Fatalf("%q to the first %d of %q is %d", other, skip, key, c)
		}
	}
}

// BenchmarkIndexMemory measures the memory of a million keys of 32 bytes.
func BenchmarkIndexMemory(b *testing.B) {
	const n = 1_000_000
	rnd := rand.New(rand.NewPCG(1, 1))
	perm := rnd.Perm(n)
	kinds := []struct {
		name string
		key  func(i int) []byte
	}{
		{"ascending", func(i int) []byte { return fmt.Appendf(nil, "/registry/bench/%016d", i) }},
		{"any order", func(i int) []byte { return fmt.Appendf(nil, "/registry/bench/%016d", perm[i]) }},
		{"pods", func(i int) []byte {
			return fmt.Appendf(nil, "/registry/pods/namespace-%d/deployment-%d-%08x-%05x", perm[i]%100, perm[i]/100%1000, perm[i]/100%1000*7919, perm[i])
		}},
		{"random", func(int) []byte {
			key := make([]byte, 0, 32)
			for range 4 {
				key = binary.LittleEndian.AppendUint64(key, rnd.Uint64())
			}
			return key
		}},
	}
	for _, kind := range kinds {
		b.Run(kind.name, func(b *testing.B) {
			var before, after runtime.MemStats
			var x *Index
			var bytes int
			for b.Loop() {
				b.StopTimer()
				bytes = 0
				runtime.GC()
				runtime.ReadMemStats(&before)
				b.StartTimer()
				x = New()
				for i := range n {
					key := kind.key(i)
					bytes += len(key)
					x.Put(key, Revision{Main: int64(i + 2)}, 0)
					x.Publish()
				}
			}
			runtime.GC()
			runtime.ReadMemStats(&after)
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/n, "B/key")
			b.ReportMetric(float64(bytes)/n, "length")
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/put")
			runtime.KeepAlive(x)
		})
	}
}

// TestNearlyAscendingKeys inserts keys as several concurrent writers do: ascending, but
// with neighbours out of order. Leaves are then split in the middle, and a half may have
// keys that do not begin with the stored prefix of the others.
func TestNearlyAscendingKeys(t *testing.T) {
	const n, near = 600, 64
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		order := make([]int, n)
		for i := range order {
			order[i] = i
		}
		for i := 0; i+near <= n; i += near / 2 {
			rng.Shuffle(near, func(a, b int) { order[i+a], order[i+b] = order[i+b], order[i+a] })
		}
		x := New()
		for i, k := range order {
			x.Put(fmt.Appendf(nil, "bench/%026d", k), Revision{Main: int64(i + 2)}, 0)
		}
		next := 0
		x.tree.ascend(nil, nil, func(id KeyID, _ bool) bool {
			if got, want := string(x.keyTable.appendKey(nil, id)), fmt.Sprintf("bench/%026d", next); got != want {
				t.Fatalf("seed %d: got %s, want %s", seed, got, want)
			}
			next++
			return true
		})
		if next != n {
			t.Fatalf("seed %d: %d keys, want %d", seed, next, n)
		}
		checkBlocks(t, x)
		for k := range n + 1 {
			if got := x.tree.countLiveKeysBefore(fmt.Appendf(nil, "bench/%026d", k), includeStagedChanges); got != int64(k) {
				t.Fatalf("seed %d: %d keys before key %d", seed, got, k)
			}
		}
	}
}
