package usage

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
)

func treeOf(sizes map[string]int64) *Node {
	b := NewBuilder(0, 0)
	for _, key := range slices.Sorted(maps.Keys(sizes)) {
		b.Add([]byte(key), Totals{Keys: 1, LiveBytes: sizes[key]})
	}
	return b.Finish()
}

func TestRowsFindTheDepthByWeight(t *testing.T) {
	sizes := map[string]int64{"compact_rev_key": 1, "/registry/secrets/big/s": 2000}
	for i := range 20 {
		for resource, size := range map[string]int64{"pods": 150, "example.com/widgets": 200, "example.com/gadgets": 40} {
			sizes[fmt.Sprintf("/registry/%s/ns%d/x", resource, i)] = size
		}
	}
	sizes["/registry/secrets/loose"] = 100
	var got []string
	for _, r := range Rows(treeOf(sizes), 15) {
		got = append(got, fmt.Sprintf("%s %d %t", r.Prefix, r.Bytes(), r.IsRemainder))
	}
	want := []string{
		"/registry/example.com/widgets/ 4000 false", "/registry/pods/ 3000 false", "/registry/secrets/big/ 2000 false",
		"/registry/example.com/gadgets/ 800 false", "/registry/secrets/ 100 true", " 1 true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEachKeyCountsTowardItsLongestRow(t *testing.T) {
	r := testseed.Rand(t)
	for range 300 {
		sizes := map[string]int64{}
		for range r.IntN(60) {
			var key string
			for range 1 + r.IntN(5) {
				key += []string{"/", "a/", "a/", "b/", "c"}[r.IntN(5)]
			}
			sizes[key] = 1 << r.IntN(12)
		}
		limit := 1 + r.IntN(20)
		rows := Rows(treeOf(sizes), limit)
		want := make([]Totals, len(rows))
		for key, size := range sizes {
			longest := -1
			for i, row := range rows {
				if strings.HasPrefix(key, row.Prefix) && (longest < 0 || len(row.Prefix) > len(rows[longest].Prefix)) {
					longest = i
				}
			}
			if longest < 0 {
				t.Fatalf("%q has no row in %v", key, rows)
			}
			want[longest].Add(Totals{Keys: 1, LiveBytes: size})
		}
		if len(rows) > limit || !slices.EqualFunc(rows, want, func(r Row, t Totals) bool { return r.Totals == t }) {
			t.Fatalf("limit %d: got %v, want %v", limit, rows, want)
		}
	}
}

func TestRankingKeepsTheHighestScoresAsPrintableText(t *testing.T) {
	r, long := NewRanking(3), strings.Repeat("x", MaxPrefixBytes)
	for i, key := range []string{"zero", "low", "\x1b[2J\n\xff\u202e", "lower", long + "yy", "é", "tie"} {
		r.Add([]int64{0, 2, 9, 1, 5, 7, 5}[i], []byte(key), Totals{}, 0)
	}
	var got []string
	for _, k := range r.Keys {
		got = append(got, k.Name())
	}
	if want := []string{`\x1b[2J\n\xff\u202e`, "é", long + "..."}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
