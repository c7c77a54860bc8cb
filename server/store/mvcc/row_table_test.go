package mvcc

import (
	"math/rand/v2"
	"testing"
)

func TestRowTableAsAMap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var table rowLocationTable
	want := map[rowRevision]cachedRowLocation{}
	for i := range 200_000 {
		most := int64(300)
		if i%40_000 > 30_000 { // periodically drain the table until it is nearly empty
			most = 5
		}
		id := rowRevision{rng.Int64N(most), uint32(rng.IntN(3))}
		got, ok := table.get(id)
		if p, known := want[id]; ok != known || got != p {
			t.Fatalf("step %d: %v is at %v, %v; want %v, %v", i, id, got, ok, p, known)
		}
		switch {
		case ok:
			table.remove(id)
			delete(want, id)
		case rng.IntN(3) > 0:
			p := cachedRowLocation{uint32(i), uint32(i), uint32(i) + 1}
			table.put(id, p)
			want[id] = p
		}
		if i%40_000 > 30_000 && len(want) > 20 {
			for id := range want {
				table.remove(id)
				delete(want, id)
				break
			}
		}
		if table.rowCount != len(want) {
			t.Fatalf("step %d: %d rows, want %d", i, table.rowCount, len(want))
		}
	}
	for id := range want {
		table.remove(id)
	}
	if table.slots != nil {
		t.Error("the empty table has slots")
	}
}

// A cache with many rows has many tables, which do not grow at the same time.
func TestRowTableShardsGrowAtDifferentTimes(t *testing.T) {
	var all shardedRowTable
	const rows = 300_000
	most := 0
	var before [rowTableShardCount]int // the slot count of each table after the previous put
	for i := range rows {
		all.put(rowRevision{mainRev: int64(i)}, cachedRowLocation{0, uint32(i), uint32(i) + 1})
		grown := 0
		for n := range all.shards {
			slots := len(all.shards[n].slots)
			if slots > before[n] {
				grown += before[n]
			}
			before[n] = slots
		}
		if i >= 2*maxUnshardedRows {
			most = max(most, grown)
		}
	}
	if most > rows/rowTableShardCount*2 {
		t.Errorf("a single put moved up to %d slots", most)
	}
	for i := range rows {
		id := rowRevision{mainRev: int64(i)}
		if p, ok := all.get(id); !ok || p.startOffset != uint32(i) {
			t.Fatalf("row %d is at %v, %v", i, p, ok)
		}
		all.remove(id)
	}
	if all.shards != nil || all.rowCount != 0 {
		t.Errorf("%d rows are left", all.rowCount)
	}
}

// Successive revisions hardly ever compete for a slot, in one table and in many.
func TestRowTableHasFewCollisions(t *testing.T) {
	for _, rows := range []int64{3000, 10_000, 100_000} {
		var all shardedRowTable
		for main := range rows {
			all.put(rowRevision{mainRev: main}, cachedRowLocation{endOffset: 1})
		}
		steps := 0
		for _, table := range all.shards {
			for i, s := range table.slots {
				if !s.isFree() {
					steps += (i - table.homeSlotIndex(s.revision)) & (len(table.slots) - 1)
				}
			}
		}
		if mean := float64(steps) / float64(rows); mean > 0.15 {
			t.Errorf("of %d rows, each lies %.2f slots behind its home", rows, mean)
		}
	}
}
