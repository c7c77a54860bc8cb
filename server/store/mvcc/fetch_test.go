package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"metastore.io/metastore/server/store/engine"
)

// A response may wait long for its client, so it must not use much more memory than is accounted for, even
// with a pooled buffer.
func TestResponseMemoryMatchesSize(t *testing.T) {
	for range 10 {
		ReleaseResponseBuffer(make([]byte, 0, responseBufferBytes))
		for _, size := range []int{20 << 10, responseBufferBytes / 3} {
			if got := cap(NewResponseBuffer(size)); got < size || got > 2*size {
				t.Fatalf("an answer of %d bytes takes %d", size, got)
			}
		}
	}
}

// The size limit stops a read promptly even if large pairs follow small ones.
func TestLargePairsAfterSmallOnesAreCounted(t *testing.T) {
	const small, large, limit = 2 * maxFetchBatchRows, 40, 3 << 20
	e := &slow{Engine: openEngine(t, t.TempDir())}
	s := openStore(t, e)
	command(t, s, func(w *Writer) {
		for i := range small {
			w.Put(fmt.Appendf(nil, "a%06d", i), nil, 0)
		}
		for i := range large {
			w.Put(fmt.Appendf(nil, "b%06d", i), make([]byte, 1<<20), 0)
		}
	})
	for _, tag := range []byte{0, 1<<3 | 2} {
		counted := 0
		reserve := func(n int) error {
			if counted += n; counted > limit {
				return errReadLimit
			}
			return nil
		}
		_, err := s.Range([]byte("a"), []byte("c"), RangeOptions{ProtobufFieldTag: tag, ReserveBytes: reserve})
		if !errors.Is(err, errReadLimit) || counted > limit+2*engine.MaxGetManyBytes {
			t.Errorf("tag %d: %d bytes were read for an answer of at most %d, error %v", tag, counted, limit, err)
		}
		counted = 0
		everything := func(n int) error { counted += n; return nil }
		r, err := s.Range([]byte("a"), []byte("c"), RangeOptions{ProtobufFieldTag: tag, ReserveBytes: everything})
		if want := small*(kvOverheadBytes+7) + large*(kvOverheadBytes+7+1<<20); err != nil || r.Count != small+large ||
			counted < want || counted > want+want/100 {
			t.Errorf("tag %d: %d bytes were counted for %d pairs, want %d, error %v", tag, counted, r.Count, want, err)
		}
	}
}

// copying is an engine that remembers the rows that it has returned.
type copying struct {
	engine.Engine
	rows [][]byte
}

func (e *copying) GetMany(s engine.Space, keys, values [][]byte, mem *engine.ScratchAllocator) (int, error) {
	n, err := e.Engine.GetMany(s, keys, values, mem)
	for i := range values[:n] {
		values[i] = bytes.Clone(values[i])
	}
	e.rows = append(e.rows, values[:n]...)
	return n, err
}

// A keys-only read at an old revision does not retain the rows, whose values can be large.
func TestOldKeysDoNotAliasRows(t *testing.T) {
	e := &copying{Engine: openEngine(t, t.TempDir())}
	s := openStore(t, e)
	var old int64
	for range 2 {
		old = s.Rev()
		command(t, s, func(w *Writer) {
			w.Put([]byte("k1"), []byte("v"), 0)
			w.Put([]byte("k2"), []byte("v"), 0)
		})
	}
	e.rows = nil
	r, err := s.Range([]byte("k"), []byte("l"), RangeOptions{Rev: old, KeysOnly: true})
	if err != nil || len(e.rows) != 2 {
		t.Fatalf("%d rows were read, %v", len(e.rows), err)
	}
	for _, row := range e.rows {
		clear(row)
	}
	if got, want := showRange(r, nil), "count 2 at 3\nk1= c2 m2 v1\nk2= c2 m2 v1\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// No buffer of an encoded result exceeds responseBufferBytes, unless it holds a single larger pair.
func TestLargeResponsesUseSeveralBuffers(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	const keys, largest = 600, 2*responseBufferBytes + 5
	valueBytes := func(i int) int {
		if i%300 == 0 {
			return largest
		}
		return 10 * i
	}
	command(t, s, func(w *Writer) {
		for i := range keys {
			w.Put(fmt.Appendf(nil, "k%03d", i), []byte(strings.Repeat("v", valueBytes(i))), 0)
		}
	})
	old := s.Rev()
	put(t, s, "l", "v")
	for _, rev := range []int64{0, old} { // at an old revision, the result size is not known in advance
		r, err := s.Range([]byte("k"), []byte("l"), RangeOptions{Rev: rev, ProtobufFieldTag: 1<<3 | 2})
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for i, piece := range append([][]byte{r.EncodedKVs}, r.MoreEncodedKVs...) {
			if cap(piece) > responseBufferBytes && (cap(piece) > largest+100 || len(piece) < largest) {
				t.Errorf("piece %d has %d bytes, and takes %d", i, len(piece), cap(piece))
			}
			for ; len(piece) > 0; n++ {
				row, size := protowire.ConsumeBytes(piece[1:])
				if size < valueBytes(n) || !strings.Contains(string(row[:20]), fmt.Sprintf("k%03d", n)) {
					t.Fatalf("pair %d has %d bytes: %q…", n, size, row[:20])
				}
				piece = piece[1+size:]
			}
		}
		if n != keys || len(r.MoreEncodedKVs) < 3 {
			t.Errorf("%d pairs in %d pieces", n, 1+len(r.MoreEncodedKVs))
		}
	}
}

// A slow watcher may retain previous values for long, so they must not alias and pin the engine's memory.
func TestPreviousValuesAreCopies(t *testing.T) {
	e := openEngine(t, t.TempDir()).(*slow).Engine
	s := openStore(t, e)
	put(t, s, "k", "old")
	old := s.index.NewestRevision(s.index.Find([]byte("k")))
	_, evs := command(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("new"), 0) })
	row, _, err := e.Get(engine.RevisionsSpace, appendRowKey(nil, s.prefix, old))
	if err != nil {
		t.Fatal(err)
	}
	var stored mvccpb.KeyValue
	if err := DecodeRow(row, &stored); err != nil {
		t.Fatal(err)
	}
	if prev := evs[0].PrevKv; string(prev.GetValue()) != "old" || &prev.Value[0] == &stored.Value[0] {
		t.Errorf("the previous value %q lies in the engine's memory", prev.GetValue())
	}
}

// The size limit for previous values is enforced even if large values follow small ones.
func TestPreviousValuesAreCountedWhileTheyAreCopied(t *testing.T) {
	const large, limit = 100, 1 << 20
	s := openStore(t, openEngine(t, t.TempDir()).(*slow).Engine)
	command(t, s, func(w *Writer) {
		for i := range firstFetchBatchRows {
			w.Put(fmt.Appendf(nil, "a%d", i), nil, 0)
		}
		for i := range large {
			w.Put(fmt.Appendf(nil, "b%d", i), make([]byte, 200<<10), 0)
		}
	})
	w := s.BeginBatch(engine.NewBatch())
	w.BeginCommand()
	w.DeleteRange([]byte("a"), []byte("c"))
	w.EndCommand()
	if bytes, err := w.LoadPrevValues(limit); err != nil || bytes > limit+fetchBatchBytes+200<<10 {
		t.Errorf("%d bytes were read, %v; the limit is %d", bytes, err, limit)
	}
}
