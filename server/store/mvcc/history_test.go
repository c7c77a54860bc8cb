package mvcc

import (
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// replayed counts the revisions, events and previous-value bytes that History delivers.
type replayed struct{ revisions, events, prevBytes int }

func (r *replayed) add(_ int64, evs []*mvccpb.Event) error {
	r.revisions++
	r.events += len(evs)
	for _, ev := range evs {
		r.prevBytes += len(ev.PrevKv.GetValue())
	}
	return nil
}

// Tombstones are small, but their previous values may be large and count toward the limit.
func TestHistoryCountsPreviousValues(t *testing.T) {
	const keys, valueBytes, stepBytes = 300, 100 << 10, 128 << 10
	s := openStore(t, openEngine(t, t.TempDir()))
	for i := range keys {
		command(t, s, func(w *Writer) { w.Put(fmt.Append(nil, "k", i), make([]byte, valueBytes), 0) })
	}
	from := s.Rev() + 1
	for i := range keys {
		command(t, s, func(w *Writer) { w.DeleteRange(fmt.Append(nil, "k", i), nil) })
	}
	all := 0
	for from <= s.Rev() {
		var step replayed
		next, err := s.History(from, s.Rev(), stepBytes, NoRevisionSizeLimit, HistoryFilter{NeedsPrevKV: PrevKVForAllKeys}, step.add)
		if err != nil || next != from+int64(step.revisions) || step.events == 0 {
			t.Fatalf("history from %d: %+v, next %d, %v", from, step, next, err)
		}
		if step.prevBytes > stepBytes+firstFetchBatchRows*valueBytes {
			t.Fatalf("a step of %d bytes has previous values of %d bytes", stepBytes, step.prevBytes)
		}
		from, all = next, all+step.prevBytes
	}
	if all != keys*valueBytes {
		t.Errorf("previous values have %d bytes, want %d", all, keys*valueBytes)
	}
}

// History reads a large revision only if the caller allows it, whether its events or their previous values
// make it large. The revisions before and after it are read normally.
func TestLargeRevisions(t *testing.T) {
	for name, c := range map[string]struct {
		keys, valueBytes int
	}{
		"previous values": {100, 100 << 10},
		"events":          {40_000, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := openStore(t, openEngine(t, t.TempDir()))
			for i := range c.keys {
				command(t, s, func(w *Writer) { w.Put(fmt.Append(nil, "k", i), make([]byte, c.valueBytes), 0) })
			}
			before, _ := command(t, s, func(w *Writer) { w.Put([]byte("a"), nil, 0) })
			large, _ := command(t, s, func(w *Writer) { w.DeleteRange([]byte("k"), []byte("l")) })
			command(t, s, func(w *Writer) { w.Put([]byte("a"), nil, 0) })

			var step replayed
			next, err := s.History(before, s.Rev(), 128<<10, 4<<20, HistoryFilter{NeedsPrevKV: PrevKVForAllKeys}, step.add)
			if err != nil || next != large || step.events != 1 {
				t.Errorf("before the large one: %+v, next %d, %v", step, next, err)
			}
			next, err = s.History(large, s.Rev(), 128<<10, 4<<20, HistoryFilter{NeedsPrevKV: PrevKVForAllKeys}, step.add)
			if !errors.Is(err, ErrRevisionTooLarge) || next != large || step.events != 1 {
				t.Errorf("the large one: %+v, next %d, %v", step, next, err)
			}
			// The revision does not count as large for a watcher of a single key.
			one := NewKeySet(KeyRange{[]byte("k7"), []byte("k7\x00")})
			step = replayed{}
			next, err = s.History(large, large, 128<<10, 4<<20, HistoryFilter{Keys: one, NeedsPrevKV: PrevKVForAllKeys}, step.add)
			if err != nil || next != large+1 || step != (replayed{1, 1, c.valueBytes}) {
				t.Errorf("one key of the large one: %+v, next %d, %v", step, next, err)
			}
			for _, largeBytes := range []int{16 << 20, NoRevisionSizeLimit} {
				step = replayed{}
				next, err = s.History(large, s.Rev(), 128<<10, largeBytes, HistoryFilter{NeedsPrevKV: PrevKVForAllKeys}, step.add)
				if err != nil || next != large+1 || step != (replayed{1, c.keys, c.keys * c.valueBytes}) {
					t.Errorf("the large one, read whole: %+v, next %d, %v", step, next, err)
				}
			}
		})
	}
}

// Loading the previous values of a revision takes linear time, even if they exceed the size limit of one History
// call: the remaining rows are not searched for the end of the revision after each step.
func TestPreviousValuesOfManyEvents(t *testing.T) {
	const events = 4 * maxKeysPerLock
	h := historyReader{
		store:            openStore(t, openEngine(t, t.TempDir())),
		filter:           HistoryFilter{NeedsPrevKV: PrevKVForAllKeys},
		rows:             make([]historyRow, events),
		maxRevisionBytes: NoRevisionSizeLimit,
	}
	h.rows[events-2].revision.Main++ // only a search would notice this row, and take it for the next revision
	if err := h.loadPrevValues(make([]eventWithKV, events)); err != nil || len(h.rows) != events {
		t.Errorf("%d of %d events are left, %v", len(h.rows), events, err)
	}
}
