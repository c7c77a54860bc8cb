package memory

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
)

// checkTree checks the tree's invariants and returns its keys.
func checkTree(t *testing.T, tr *bPlusTree) []string {
	t.Helper()
	var leaves []*leafNode
	var walk func(n *innerNode, low, high []byte, depth int) int
	walk = func(n *innerNode, low, high []byte, depth int) int {
		if n.childNodes != nil && len(n.childNodes) != n.childCount() || n.childNodes == nil && len(n.childLeaves) != n.childCount() {
			t.Fatalf("a node has %d kids and %d leaves for %d separators", len(n.childNodes), len(n.childLeaves), len(n.separatorKeys))
		}
		if n != tr.root && n.childCount() < minNodeChildren || n.childCount() > maxNodeChildren {
			t.Fatalf("a node has %d children", n.childCount())
		}
		height := -1
		for i := range n.childCount() {
			lo, hi := low, high
			if i > 0 {
				lo = n.separatorKeys[i-1].key
			}
			if i < len(n.separatorKeys) {
				hi = n.separatorKeys[i].key
			}
			h := 0
			if n.childNodes != nil {
				h = walk(n.childNodes[i], lo, hi, depth+1)
			} else {
				checkLeaf(t, tr, n.childLeaves[i], lo, hi, len(n.separatorKeys) == 0 && n == tr.root)
				leaves = append(leaves, n.childLeaves[i])
			}
			if height >= 0 && h != height {
				t.Fatalf("leaves lie %d and %d deep", h, height)
			}
			height = h
		}
		return height + 1
	}
	walk(tr.root, nil, nil, 0)

	var keys []string
	for i, l := range leaves {
		var next *leafNode
		if i+1 < len(leaves) {
			next = leaves[i+1]
		}
		if l.nextLeaf != next {
			t.Fatalf("leaf %d of %d is not linked to the next", i, len(leaves))
		}
		for j := range l.rowCount {
			keys = append(keys, string(tr.copyRowKey(&l.rows[j])))
		}
	}
	if tr.lastLeaf != leaves[len(leaves)-1] || tr.leafCount != len(leaves) || tr.rowCount != len(keys) {
		t.Fatalf("the tree counts %d leaves and %d rows, has %d and %d", tr.leafCount, tr.rowCount, len(leaves), len(keys))
	}
	return keys
}

func checkLeaf(t *testing.T, tr *bPlusTree, l *leafNode, low, high []byte, mayBeEmpty bool) {
	t.Helper()
	if l.rowCount == 0 && !mayBeEmpty {
		t.Fatal("a leaf is empty")
	}
	for i := range l.rowCount {
		key := tr.copyRowKey(&l.rows[i])
		if low != nil && bytes.Compare(key, low) < 0 || high != nil && bytes.Compare(key, high) >= 0 {
			t.Fatalf("key %x outside its leaf's bounds %x to %x", key, low, high)
		}
		if i > 0 && tr.compareRowKey(&l.rows[i-1], key) >= 0 {
			t.Fatalf("key %x after %x", key, tr.copyRowKey(&l.rows[i-1]))
		}
	}
	if l.rowCount > 0 && (l.firstKeyBytes4To11 != keyBytes4To11(tr.copyRowKey(&l.rows[0])) ||
		l.lastKeyBytes4To11 != keyBytes4To11(tr.copyRowKey(&l.rows[l.rowCount-1]))) {
		t.Fatalf("a leaf of keys from %x to %x has the bounds %x and %x", tr.copyRowKey(&l.rows[0]),
			tr.copyRowKey(&l.rows[l.rowCount-1]), l.firstKeyBytes4To11, l.lastKeyBytes4To11)
	}
	for i := l.rowCount; i < maxLeafRows; i++ {
		if l.rows[i] != (rowVersion{}) {
			t.Fatalf("a leaf of %d rows keeps row %d alive", l.rowCount, i)
		}
	}
}

func putKey(tr *bPlusTree, key []byte) {
	if r := (rowVersion{arenaLocation: tr.arena.appendRow(key, nil).arenaLocation}); !tr.tryAppend(key, r) && tr.get(key) == nil {
		tr.insert(key, r)
	}
}

// spread returns the i-th key of an ascending sequence whose main revisions are unevenly spread. Some keys
// share a main revision.
func spread(i int) []byte {
	n := revisionKey{mainRevision: uint64(i/8) * uint64(i/8), prefix: uint32(i / 10_000), subRevisionAndTombstone: uint64(i % 8)}
	return bytes.Clone(n.encode(new(revisionKeyBuffer)))
}

func number(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }

func TestTreeAppendsFillLeaves(t *testing.T) {
	tr := newBPlusTree(newRowArena())
	const rows = 50_000
	for i := range rows {
		putKey(&tr, number(i))
	}
	if keys := checkTree(t, &tr); len(keys) != rows {
		t.Fatalf("got %d rows, want %d", len(keys), rows)
	}
	if most := rows/maxLeafRows + 1; tr.leafCount > most {
		t.Errorf("got %d leaves of %d rows, want at most %d", tr.leafCount, rows, most)
	}
}

func TestTreeShrinksOnDelete(t *testing.T) {
	const rows = 30_000
	for name, order := range map[string]func(i int) int{
		"from the left":  func(i int) int { return i },
		"from the right": func(i int) int { return rows - 1 - i },
		"spread":         func(i int) int { return i * 7919 % rows },
	} {
		t.Run(name, func(t *testing.T) {
			tr := newBPlusTree(newRowArena())
			for i := range rows {
				putKey(&tr, number(i))
			}
			for i := range rows {
				if !tr.remove(number(order(i))) {
					t.Fatalf("row %d is not there", order(i))
				}
				if tr.remove(number(order(i))) {
					t.Fatalf("row %d was removed twice", order(i))
				}
				if left := rows - i - 1; i%5003 == 0 || left == 100 {
					checkTree(t, &tr)
					if most := 4*left/maxLeafRows + 4; left == 100 && tr.leafCount > most {
						t.Errorf("%d rows are left in %d leaves, want at most %d", left, tr.leafCount, most)
					}
				}
			}
			if keys := checkTree(t, &tr); len(keys) != 0 || tr.leafCount != 1 {
				t.Errorf("got %d rows in %d leaves, want an empty tree", len(keys), tr.leafCount)
			}
			putKey(&tr, number(1))
			checkTree(t, &tr)
		})
	}
}

func TestTreeRandom(t *testing.T) {
	for name, chunkIndex := range map[string]func(int) []byte{"short": number, "spread": spread} {
		t.Run(name, func(t *testing.T) { testTreeRandom(t, chunkIndex) })
	}
}

func testTreeRandom(t *testing.T, chunkIndex func(int) []byte) {
	r := testseed.Rand(t)
	tr, want := newBPlusTree(newRowArena()), map[string]bool{}
	for phase := range 6 {
		for range 12_000 {
			key := chunkIndex(r.IntN(30_000))
			// The test alternates between phases that grow the tree and phases that shrink it.
			if grow := phase%2 == 0; r.IntN(10) < 8 == grow {
				putKey(&tr, key)
				want[string(key)] = true
			} else if tr.remove(key) != want[string(key)] {
				t.Fatalf("remove %x: want %v", key, want[string(key)])
			} else {
				delete(want, string(key))
			}
		}
		keys := checkTree(t, &tr)
		if len(keys) != len(want) {
			t.Fatalf("phase %d: got %d rows, want %d", phase, len(keys), len(want))
		}
		for _, k := range keys {
			if !want[k] {
				t.Fatalf("phase %d: key %x should be gone", phase, k)
			}
		}
		l, i := tr.seek(chunkIndex(15_000))
		for ; l != nil && i == l.rowCount; l, i = l.nextLeaf, 0 {
		}
		if l != nil && fmt.Sprintf("%x", tr.copyRowKey(&l.rows[i])) < fmt.Sprintf("%x", chunkIndex(15_000)) {
			t.Fatalf("seek found %x, which is below the key", tr.copyRowKey(&l.rows[i]))
		}
	}
}
