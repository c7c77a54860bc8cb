package mvcc

import (
	"fmt"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// countedScans is an engine that also counts scanned rows in the embedded engine's read counter.
type countedScans struct{ *slow }

func (e countedScans) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	return e.slow.Scan(s, from, to, func(key, value []byte) (bool, error) {
		e.asked.Add(1)
		return fn(key, value)
	})
}

// The number of rows that History reads is proportional to the events that it returns, for ranges of any
// size, in one large revision and in many small ones.
func TestHistoryReadsFewUnwantedRows(t *testing.T) {
	const keys, lease, otherWrites = 20_000, 7, 5000
	key := func(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }
	for name, remove := range map[string]func(*Writer){
		"range delete":     func(w *Writer) { w.DeleteRange(key(0), key(keys)) },
		"lease revocation": func(w *Writer) { w.DeleteLeaseKeys(lease, keyCount(keys), true) },
	} {
		t.Run(name, func(t *testing.T) {
			e := countedScans{&slow{Engine: openEngine(t, t.TempDir())}}
			s := openStore(t, e)
			command(t, s, func(w *Writer) {
				for i := range keys {
					w.Put(key(i), []byte("v"), lease)
				}
			})
			deleted, _ := command(t, s, func(w *Writer) { w.SetMaxTombstones(100); remove(w) })
			for s.HasPendingDeletes() {
				if err := s.LargeDeleteStep(keys); err != nil {
					t.Fatal(err)
				}
			}
			batch(t, s, func(w *Writer) {
				for range otherWrites {
					w.BeginCommand()
					w.Put([]byte("other"), nil, 0)
					w.EndCommand()
				}
			})
			for _, n := range []int{1, 300, 3000, keys} {
				first := (keys - n) / 2
				wanted := HistoryFilter{Keys: NewKeySet(KeyRange{key(first), key(first + n)}), NeedsPrevKV: PrevKVForAllKeys}
				e.asked.Store(0)
				var got replayed
				for from := deleted; from <= s.Rev(); {
					var err error
					if from, err = s.History(from, s.Rev(), 128<<10, NoRevisionSizeLimit, wanted, got.add); err != nil {
						t.Fatal(err)
					}
				}
				if got != (replayed{1, n, n}) {
					t.Errorf("%d keys: got %+v", n, got)
				}
				// Each event needs its row and the previous value.
				if rows, most := int(e.asked.Load()), 2*n+n/2+10; rows > most {
					t.Errorf("%d keys: read %d rows, want at most %d", n, rows, most)
				}
			}
		})
	}
}

// afterApply calls a function after each batch.
type afterApply struct {
	engine.Engine
	fn func()
}

func (e *afterApply) Apply(b *engine.Batch) error {
	defer e.fn()
	return e.Engine.Apply(b)
}

// A compaction removes rows before their index entries. An index lookup in between must not report the rows
// as missing.
func TestLookupDuringSweep(t *testing.T) {
	e := &afterApply{openEngine(t, t.TempDir()), func() {}}
	s := openStore(t, e)
	rev, _ := command(t, s, func(w *Writer) {
		w.Put([]byte("other"), make([]byte, 4096), 0) // this large row makes History switch from scanning to the index
		w.Put([]byte("k"), []byte("overwritten"), 0)
		w.Put([]byte("k"), []byte("v"), 0)
	})
	compact(t, s, rev)
	var got replayed
	e.fn = func() {
		got = replayed{}
		if _, err := s.History(rev, rev, 1<<20, NoRevisionSizeLimit,
			HistoryFilter{Keys: NewKeySet(KeyRange{[]byte("k"), []byte("l")})}, got.add); err != nil {
			t.Error(err)
		}
	}
	sweepAll(t, s, 100)
	if got.events != 1 {
		t.Errorf("got %d events, want 1", got.events)
	}
}

// keyCount is a LeaseKeys that claims so many keys that the store scans the index instead of listing them.
type keyCount int

func (n keyCount) Len() int       { return int(n) }
func (keyCount) Sorted() [][]byte { return nil }
