package mvcc

import (
	"fmt"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// writeOnlyEngine has no read methods: calling one panics.
type writeOnlyEngine struct {
	engine.Engine
	target engine.Engine
}

func (e writeOnlyEngine) Apply(b *engine.Batch) error { return e.target.Apply(b) }

// A compaction reads no rows, and still knows how many bytes it has freed.
func TestCompactionOfLargeStoreReadsNoRows(t *testing.T) {
	s := busyStore(t, 1, 300)
	compact(t, s, put(t, s, "last", strings.Repeat("v", maxAlwaysHashedBytes)))
	e, before := s.engine, s.RowBytes()
	s.engine = writeOnlyEngine{target: e}
	sweepAll(t, s, 10)
	s.engine = e
	if s.RowBytes() >= before {
		t.Errorf("the rows have %d bytes, and had %d before", s.RowBytes(), before)
	}
	wantRowBytes(t, "after the compaction", s)
}

// A compaction removes all old revisions of a key from the index at once, because removing some in each step
// would copy the rest each time. The key can be read, written and deleted in the meantime.
func TestLongHistoryIsCutOnce(t *testing.T) {
	const revisions, step = 3000, 100
	s := openStore(t, openEngine(t, t.TempDir()))
	put(t, s, "a", "")
	batch(t, s, func(w *Writer) {
		for i := range revisions {
			w.BeginCommand()
			w.Put([]byte("k"), fmt.Append(nil, i), 0)
			w.EndCommand()
		}
	})
	compact(t, s, s.Rev())
	last, cuts, steps := fmt.Sprint(revisions-1), 0, 0
	for done := false; !done; steps++ {
		var err error
		if done, err = s.CompactStep(step, nil); err != nil {
			t.Fatal(err)
		}
		if s.activeCompaction != nil && len(s.activeCompaction.indexRemovals) > 0 {
			cuts++
		}
		r, err := s.Range([]byte("k"), nil, RangeOptions{})
		if err != nil || len(r.KVs) != 1 || string(r.KVs[0].Value) != last {
			t.Fatalf("step %d: %v, %v, want %s", steps, r.KVs, err, last)
		}
		last = fmt.Sprint("step ", steps)
		if steps%2 == 0 {
			del(t, s, "k", "")
		}
		put(t, s, "k", last)
	}
	if steps < revisions/step || cuts > 1 {
		t.Errorf("the history was cut %d times in %d steps", cuts, steps)
	}
	compact(t, s, s.Rev())
	sweepAll(t, s, step)
	if n := rowCount(t, s); n != 2 {
		t.Errorf("%d rows are left, want 2", n)
	}
	if again := openStore(t, s.engine); again.CompareIndex(s) != nil {
		t.Error(again.CompareIndex(s))
	}
}
