package keyindex

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
)

// naiveTree is the model of the tree: sorted keys, which of them are live, and which were live
// when the tree was last published.
type naiveTree struct {
	keys      []string
	live, was map[string]bool
}

func (n *naiveTree) count(from, to string, bounded bool, at keyCountMode) (c int64) {
	live := n.live
	if at == excludeStagedChanges {
		live = n.was
	}
	for _, k := range n.keys {
		if k >= from && (!bounded || k < to) && live[k] {
			c++
		}
	}
	return c
}

func TestTreeAgainstSortedSlice(t *testing.T) {
	// Keys of zero bytes differ only in length, so their abbreviated keys are equal.
	kinds := []func(rnd *rand.Rand, i int) string{
		func(rnd *rand.Rand, i int) string { return fmt.Sprintf("key/%d", rnd.IntN(1<<30)) },
		func(rnd *rand.Rand, i int) string { return fmt.Sprintf("%08d", i) },
		func(rnd *rand.Rand, i int) string {
			b := bytes.Repeat([]byte{0}, rnd.IntN(24))
			for j := range b {
				if rnd.IntN(3) == 0 {
					b[j] = 'a'
				}
			}
			return string(b)
		},
	}
	for _, kind := range kinds {
		rnd := testseed.Rand(t)
		keys := &keyTable{arena: newArena()}
		tr := newBPlusTree(keys)
		model := &naiveTree{live: map[string]bool{}, was: map[string]bool{}}
		ids := map[string]KeyID{}
		grow := true
		for i := range 30000 {
			if len(model.keys) > 9000 {
				grow = false
			} else if len(model.keys) == 0 {
				grow = true
			}
			switch n := rnd.IntN(10); {
			case grow && n < 6 || len(model.keys) == 0:
				k := kind(rnd, i)
				if _, ok := ids[k]; ok {
					continue
				}
				live := rnd.IntN(2) == 0
				ids[k] = keys.newRecord(Revision{Main: int64(i + 2), Tombstone: !live})
				tr.insert(ids[k], []byte(k), live)
				at := sort.SearchStrings(model.keys, k)
				model.keys = slices.Insert(model.keys, at, k)
				model.live[k] = live
			case n < 8:
				k := model.keys[rnd.IntN(len(model.keys))]
				model.live[k] = !model.live[k]
				tr.setKeyLive([]byte(k), model.live[k])
			default:
				// Removing consecutive keys empties whole nodes.
				at := rnd.IntN(len(model.keys))
				for range min(1+rnd.IntN(100), len(model.keys)-at) {
					k := model.keys[at]
					tr.remove([]byte(k))
					keys.removeRecord(ids[k])
					delete(ids, k)
					delete(model.live, k)
					delete(model.was, k)
					model.keys = slices.Delete(model.keys, at, at+1)
				}
			}
			if rnd.IntN(300) == 0 {
				tr.publish()
				model.was = maps.Clone(model.live)
			}
			if i%500 == 0 {
				checkTree(t, &tr, model, rnd)
			}
		}
		for len(model.keys) > 0 {
			k := model.keys[0]
			tr.remove([]byte(k))
			model.keys = model.keys[1:]
		}
		checkTree(t, &tr, model, rnd)
		if tr.height != 0 {
			t.Fatalf("an empty tree has height %d", tr.height)
		}
	}
}

// Concurrent clients that write ascending keys insert them nearly, but not exactly, in order.
func TestKeysNearlyInOrderFillLeaves(t *testing.T) {
	rnd := testseed.Rand(t)
	const n = 50_000
	for _, window := range []int{1, 8, 64} {
		type request struct{ key, arrival int }
		requests := make([]request, n)
		for i := range requests {
			requests[i] = request{i, i + rnd.IntN(window)}
		}
		slices.SortStableFunc(requests, func(a, b request) int { return cmp.Compare(a.arrival, b.arrival) })
		keys := &keyTable{arena: newArena()}
		tr := newBPlusTree(keys)
		for i, r := range requests {
			tr.insert(keys.newRecord(Revision{Main: int64(i + 2)}), fmt.Appendf(nil, "key/%08d", r.key), true)
		}
		if got := tr.countLiveKeys(nil, nil, includeStagedChanges); got != n {
			t.Fatalf("window %d: %d keys of %d", window, got, n)
		}
		if full := float64(n) / float64(tr.leaves.count()*fanout); full < 0.8 {
			t.Errorf("window %d: leaves are full by %.2f", window, full)
		}
	}
}

func checkTree(t *testing.T, tr *bPlusTree, model *naiveTree, rnd *rand.Rand) {
	t.Helper()
	var got []string
	tr.ascend(nil, nil, func(id KeyID, live bool) bool {
		k := string(tr.keyTable.keyBytes(id))
		if live != model.live[k] {
			t.Fatalf("key %q: live %v", k, live)
		}
		got = append(got, k)
		return true
	})
	if !slices.Equal(got, model.keys) {
		t.Fatalf("tree has %d keys, model %d, or another order", len(got), len(model.keys))
	}
	pick := func() string {
		if len(model.keys) == 0 || rnd.IntN(4) == 0 {
			return fmt.Sprintf("key/%d", rnd.IntN(1<<30))
		}
		return model.keys[rnd.IntN(len(model.keys))]
	}
	for range 20 {
		from, to := pick(), pick()
		for _, at := range []keyCountMode{includeStagedChanges, excludeStagedChanges} {
			if n, want := tr.countLiveKeys([]byte(from), []byte(to), at), model.count(from, to, true, at); n != want {
				t.Fatalf("count [%q, %q) is %d, want %d; published: %v", from, to, n, want, at)
			}
			if n, want := tr.countLiveKeys([]byte(from), nil, at), model.count(from, "", false, at); n != want {
				t.Fatalf("count [%q, end) is %d, want %d; published: %v", from, n, want, at)
			}
		}
		n := 0
		tr.ascend([]byte(from), []byte(to), func(id KeyID, _ bool) bool {
			k := string(tr.keyTable.keyBytes(id))
			if k < from || k >= to {
				t.Fatalf("ascend [%q, %q) meets %q", from, to, k)
			}
			n++
			return true
		})
		lo, hi := sort.SearchStrings(model.keys, from), sort.SearchStrings(model.keys, to)
		if n != max(0, hi-lo) {
			t.Fatalf("ascend [%q, %q) meets %d keys, want %d", from, to, n, hi-lo)
		}
	}
}

func TestRevisionsOfAKey(t *testing.T) {
	rnd := testseed.Rand(t)
	for range 50 {
		keys := &keyTable{arena: newArena()}
		r := keys.record(keys.newRecord(Revision{Main: 2}))
		model := []Revision{{Main: 2}}
		main := int64(2)
		for range 300 {
			if rnd.IntN(4) > 0 || len(model) == 1 {
				main += int64(rnd.IntN(3)) + 1
				at := Revision{Main: main, Sub: uint32(rnd.IntN(3)), Tombstone: rnd.IntN(3) == 0, RowBytes: rnd.Uint32()}
				keys.appendRevision(r, at, main, int64(len(model)))
				if created, version := keys.createRevAndVersion(r); created != main || version != int64(len(model)) {
					t.Fatalf("created at %d, version %d, want %d and %d", created, version, main, len(model))
				}
				model = append(model, at)
			} else {
				n := rnd.IntN(len(model))
				keys.removeOldestRevisions(r, n)
				model = model[n:]
			}
			checkRevisions(t, keys, r, model, main)
		}
	}
}

func checkRevisions(t *testing.T, keys *keyTable, r *keyRecord, model []Revision, main int64) {
	t.Helper()
	if keys.revisionCount(r) != len(model) {
		t.Fatalf("%d revisions, want %d", keys.revisionCount(r), len(model))
	}
	for i, want := range model {
		if got := keys.nthRevision(r, i); got != want {
			t.Fatalf("revision %d is %v, want %v", i, got, want)
		}
	}
	for rev := model[0].Main - 1; rev <= main+1; rev++ {
		n := 0
		for n < len(model) && model[n].Main <= rev {
			n++
		}
		if got := keys.countRevisionsUpTo(r, rev); got != n {
			t.Fatalf("%d revisions up to %d, want %d", got, rev, n)
		}
	}
}

func TestArenaReusesBlocks(t *testing.T) {
	for _, maxChunks := range []int{maxArenaChunks, 2} { // with 2 chunks, most blocks are allocated separately
		a := newArena()
		a.maxChunks = maxChunks
		useArena(t, a)
	}
}

func useArena(t *testing.T, a arena) {
	rnd := testseed.Rand(t)
	type block struct {
		r    arenaRef
		b    []byte
		fill byte
	}
	var blocks []block
	for i := range 20000 {
		if len(blocks) > 500 || len(blocks) > 0 && rnd.IntN(3) == 0 {
			at := rnd.IntN(len(blocks))
			x := blocks[at]
			if !bytes.Equal(a.blockBytes(x.r, len(x.b)), bytes.Repeat([]byte{x.fill}, len(x.b))) {
				t.Fatalf("block %d of %d bytes was overwritten", x.r, len(x.b))
			}
			a.free(x.r, len(x.b))
			blocks[at] = blocks[len(blocks)-1]
			blocks = blocks[:len(blocks)-1]
			continue
		}
		n := 1 + rnd.IntN(200)
		if rnd.IntN(100) == 0 {
			n = 1 + rnd.IntN(4*minStandaloneBlockBytes)
		}
		r, b := a.alloc(n)
		if r == 0 || len(b) != n {
			t.Fatalf("alloc(%d) gave reference %d, %d bytes", n, r, len(b))
		}
		x := block{r, b, byte(i)}
		for j := range b {
			b[j] = x.fill
		}
		blocks = append(blocks, x)
	}
	if len(a.chunks) > 30 || a.standaloneBlocks.count() > len(blocks) {
		t.Fatalf("%d chunks and %d others for %d blocks: freed ones are not used again", len(a.chunks),
			a.standaloneBlocks.count(), len(blocks))
	}
}

// While keys are added and removed at random, the hash table finds exactly those that are present.
func TestHashTable(t *testing.T) {
	x := New()
	r := rand.New(rand.NewPCG(5, 5))
	there := map[string]KeyID{}
	key := func() []byte { return strconv.AppendInt(nil, r.Int64N(20_000), 10) }
	for i := range 60_000 {
		k := key()
		if id, ok := there[string(k)]; ok && i%5 == 0 {
			x.removeKey(id)
			delete(there, string(k))
		} else if !ok {
			there[string(k)], _ = x.addKey(k, x.hashKey(k), Revision{Main: int64(i)})
		}
		if k := key(); x.Find(k) != there[string(k)] {
			t.Fatalf("step %d: key %s is record %d, found %d", i, k, there[string(k)], x.Find(k))
		}
	}
	for k, id := range there {
		if x.Find([]byte(k)) != id {
			t.Fatalf("key %s is record %d, found %d", k, id, x.Find([]byte(k)))
		}
	}
	if n := int(x.hashTable.bucketCount); n < len(there) || n > 20_000 {
		t.Errorf("%d buckets for %d keys", n, len(there))
	}
}
