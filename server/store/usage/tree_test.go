package usage

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
)

func TestTreeHasEveryLargePrefixWithExactTotals(t *testing.T) {
	r, sizes, total := testseed.Rand(t), map[string]int64{}, int64(0)
	for range 5000 {
		var key string
		for range 1 + r.IntN(2*maxDepth) {
			key += []string{"/", "a/", "a", "b/", "a-", fmt.Sprint(r.IntN(50)), strings.Repeat("x", 100)}[r.IntN(7)]
		}
		size := r.Int64N(1000)
		total, sizes[key] = total+size-sizes[key], size
	}
	b, want := NewBuilder(total, int64(len(sizes))), map[string]Totals{}
	for _, key := range slices.Sorted(maps.Keys(sizes)) {
		own := Totals{Keys: 1, LiveBytes: sizes[key]}
		b.Add([]byte(key), own)
		for i := range min(len(key), MaxPrefixBytes) + 1 {
			if prefix := key[:i]; i == 0 || key[i-1] == '/' && strings.Count(prefix, "/") <= maxDepth {
				sum := want[prefix]
				sum.Add(own)
				want[prefix] = sum
			}
		}
	}
	var check func(n *Node)
	check = func(n *Node) {
		if n.Totals != want[n.Prefix] {
			t.Errorf("%q has %v, want %v", n.Prefix, n.Totals, want[n.Prefix])
		}
		delete(want, n.Prefix)
		for _, c := range n.Children {
			check(c)
		}
	}
	check(b.Finish())
	for prefix, sum := range want {
		if sum.Bytes() > total/Resolution || sum.Keys > int64(len(sizes))/Resolution {
			t.Errorf("%q is missing, although it has %v", prefix, sum)
		}
	}
}
