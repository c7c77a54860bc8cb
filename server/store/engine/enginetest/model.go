package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/store/engine"
)

// referenceModel is the expected content of an engine, as a map for each space.
type referenceModel [engine.SpaceCount]map[string]string

func newReferenceModel() referenceModel {
	var m referenceModel
	for s := range m {
		m[s] = map[string]string{}
	}
	return m
}

func (m referenceModel) clone() referenceModel {
	for s := range m {
		m[s] = maps.Clone(m[s])
	}
	return m
}

func (m referenceModel) apply(b *engine.Batch) {
	_ = b.ForEachOp(func(op engine.Op) error {
		rows := m[op.Space]
		switch op.Kind {
		case engine.OpPut:
			rows[string(op.Key)] = string(op.Value)
		case engine.OpDelete:
			delete(rows, string(op.Key))
		case engine.OpDeleteRange:
			maps.DeleteFunc(rows, func(k, _ string) bool {
				beforeEnd := op.RangeEnd == nil || k < string(op.RangeEnd)
				return k >= string(op.Key) && beforeEnd
			})
		}
		return nil
	})
}

// scan returns the model's rows in [from, to) as quoted "key=value" strings, for comparison with the result
// of scanRows.
func (m referenceModel) scan(s engine.Space, from, to []byte) []string {
	var rows []string
	for _, k := range slices.Sorted(maps.Keys(m[s])) {
		beforeEnd := to == nil || k < string(to)
		if k >= string(from) && beforeEnd {
			rows = append(rows, formatRow([]byte(k), []byte(m[s][k])))
		}
	}
	return rows
}

// testAgainstReferenceModel runs the same random operations against an engine and a simple map-based model,
// and compares the results.
func testAgainstReferenceModel(t *testing.T, o engine.Opener, steps int) {
	r := &modelTestRun{
		t: t, opener: o, dir: t.TempDir() + "/engine", expected: newReferenceModel(),
		rand: testseed.Rand(t),
	}
	r.engine = openEngineInDir(t, o, r.dir)
	for range steps {
		r.runRandomOperation()
		if t.Failed() {
			return
		}
	}
	r.checkAllRows(r.engine, r.expected)
}

type modelTestRun struct {
	t        *testing.T
	opener   engine.Opener
	dir      string
	rand     *rand.Rand
	engine   *testEngine
	expected referenceModel
	// openSnapshots holds the open snapshots and their expected content.
	openSnapshots []snapshotWithModel
	// nextRevisionKey is the counter from which ascending keys for engine.RevisionsSpace are generated.
	nextRevisionKey int
}

type snapshotWithModel struct {
	engine.Snapshot
	expected referenceModel
}

func (r *modelTestRun) runRandomOperation() {
	switch n := r.rand.IntN(100); {
	case n < 60:
		b := r.randomBatch()
		r.expected.apply(b)
		if err := r.engine.Apply(b); err != nil {
			r.t.Fatalf("apply: %v", err)
		}
	case n < 80:
		r.checkRandomRead(r.engine, r.expected)
	case n < 87 && len(r.openSnapshots) < 6:
		s, err := r.engine.Snapshot()
		if err != nil {
			r.t.Fatalf("snapshot: %v", err)
		}
		r.openSnapshots = append(r.openSnapshots, snapshotWithModel{s, r.expected.clone()})
	case n < 93 && len(r.openSnapshots) > 0:
		i := r.rand.IntN(len(r.openSnapshots))
		r.checkAllRows(r.openSnapshots[i], r.openSnapshots[i].expected)
		if err := r.openSnapshots[i].Close(); err != nil {
			r.t.Fatalf("close snapshot: %v", err)
		}
		r.openSnapshots = slices.Delete(r.openSnapshots, i, i+1)
	case n < 97:
		r.engine.flush()
	case n == 97:
		if err := r.engine.Defragment(0); err != nil {
			r.t.Fatalf("defragment: %v", err)
		}
	case n == 98:
		r.checkAllRows(r.engine, r.expected)
	default:
		r.reopenEngine()
	}
}

func (r *modelTestRun) reopenEngine() {
	for _, s := range r.openSnapshots {
		r.checkAllRows(s, s.expected)
		if err := s.Close(); err != nil {
			r.t.Fatalf("close snapshot: %v", err)
		}
	}
	r.openSnapshots = nil
	r.engine.flush()
	r.engine.close()
	r.engine = openEngineInDir(r.t, r.opener, r.dir)
	r.checkAllRows(r.engine, r.expected)
}

func (r *modelTestRun) randomBatch() *engine.Batch {
	b := engine.NewBatch()
	for range 1 + r.rand.IntN(40) {
		s := engine.Space(r.rand.IntN(engine.SpaceCount))
		switch n := r.rand.IntN(20); {
		case n < 6:
			r.nextRevisionKey++
			b.Put(revisionsSpace, fmt.Appendf(nil, "r%08d", r.nextRevisionKey), r.randomValue())
		case n < 12:
			b.Put(s, r.randomKey(s), r.randomValue())
		case n < 19:
			b.Delete(s, r.randomKey(s))
		case r.rand.IntN(20) == 0:
			b.DeleteRange(s, r.randomKey(s), nil)
		default:
			key := r.randomKey(s)
			b.DeleteRange(s, key, engine.PrefixEnd(key[:max(1, len(key)-1)]))
		}
	}
	return b
}

// randomKey returns either a key from a small set of short keys, so that operations often hit the same key,
// or one of the ascending keys that were put earlier.
func (r *modelTestRun) randomKey(s engine.Space) []byte {
	if s == revisionsSpace && r.nextRevisionKey > 0 && r.rand.IntN(2) == 0 {
		return fmt.Appendf(nil, "r%08d", 1+r.rand.IntN(r.nextRevisionKey))
	}
	key := make([]byte, 1+r.rand.IntN(3))
	for i := range key {
		key[i] = []byte{0, 1, 'a', 'r', 0xff}[r.rand.IntN(5)]
	}
	return key
}

func (r *modelTestRun) randomValue() []byte {
	return bytes.Repeat([]byte{byte(r.rand.Uint32())}, r.rand.IntN(40))
}

// checkRandomRead scans a random range and looks up random keys, and compares the results with the reference
// model.
func (r *modelTestRun) checkRandomRead(e engine.Reader, want referenceModel) {
	r.t.Helper()
	s := engine.Space(r.rand.IntN(engine.SpaceCount))
	from, to := r.randomKey(s), r.randomKey(s)
	if r.rand.IntN(5) == 0 {
		to = nil
	}
	r.compareRows(s, scanRows(r.t, e, s, from, to), want.scan(s, from, to))
	keys := make([][]byte, 5)
	values := make([][]byte, 5)
	for i := range keys {
		keys[i] = r.randomKey(s)
	}
	if err := getManyUntilDone(e, s, keys, values, nil); err != nil {
		r.t.Fatalf("get many: %v", err)
	}
	for i, k := range keys {
		v, ok, err := e.Get(s, k)
		w, exists := want[s][string(k)]
		if err != nil || ok != exists || string(v) != w || (values[i] != nil) != exists || string(values[i]) != w {
			r.t.Errorf("get %q: got %q, %v, %v; get many: %q; want %q, %v", k, v, ok, err, values[i], w, exists)
		}
	}
}

// checkAllRows compares all rows of an engine or snapshot with the reference model.
func (r *modelTestRun) checkAllRows(e engine.Reader, want referenceModel) {
	r.t.Helper()
	for s := range engine.Space(engine.SpaceCount) {
		r.compareRows(s, scanRows(r.t, e, s, nil, nil), want.scan(s, nil, nil))
	}
}

func (r *modelTestRun) compareRows(s engine.Space, got, want []string) {
	r.t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			r.t.Fatalf("space %d, row %d: got %s, want %s", s, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		r.t.Fatalf("space %d: got %d rows, want %d", s, len(got), len(want))
	}
}

func testSize(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	check := func(when string, low, high int64) {
		t.Helper()
		s := e.Size(0)
		if s.UsedBytes < 0 || s.TotalBytes < s.UsedBytes {
			t.Errorf("%s: inconsistent size %+v", when, s)
		}
		if s.TotalBytes < low || s.UsedBytes > high {
			t.Errorf("%s: got size %+v, want at least %d in all and at most %d used", when, s, low, high)
		}
		if cost := e.FlushOverheadBytes(); cost < 0 || cost > 2*s.TotalBytes {
			t.Errorf("%s: a flush costs %d bytes, the size is %+v", when, cost, s)
		}
	}
	const rows, valueBytes = 4096, 1024
	random := rand.New(rand.NewPCG(1, 2))
	value := make([]byte, valueBytes)
	for i := range rows {
		for j := range value {
			value[j] = byte(random.Uint32())
		}
		e.apply(func(b *engine.Batch) { b.Put(revisionsSpace, fmt.Appendf(nil, "%06d", i), value) })
	}
	const all = rows * valueBytes
	check("after writes", all, 2*all)
	e.flush()
	check("after a flush", all, 2*all)
	e.apply(func(b *engine.Batch) { b.DeleteRange(revisionsSpace, nil, nil) })
	e.flush()
	if err := e.Defragment(0); err != nil {
		t.Fatalf("defragment: %v", err)
	}
	check("after all is deleted", 0, all/4)
	if s := e.Size(0); s.TotalBytes > all/2 {
		t.Errorf("after all is deleted and defragmented: got size %+v", s)
	}
}

func testClosedEngine(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	e.put(metaSpace, "a", "1")
	s, err := e.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	e.close()
	b := engine.NewBatch()
	b.Put(metaSpace, []byte("b"), nil)
	_, snapErr := e.Snapshot()
	_, stepErr := e.ScanBounded(metaSpace, nil, nil, 1, nil)
	calls := map[string]error{
		"apply": e.Apply(b), "flush": e.Flush(), "defragment": e.Defragment(0),
		"snapshot": snapErr, "scan step": stepErr, "close": e.Close(),
	}
	for name, r := range map[string]engine.Reader{"engine": e, "snapshot": s} {
		_, _, calls[name+" get"] = r.Get(metaSpace, []byte("a"))
		calls[name+" get many"] = getManyUntilDone(r, metaSpace, [][]byte{[]byte("a")}, make([][]byte, 1), nil)
		calls[name+" scan"] = r.Scan(metaSpace, nil, nil, func(_, _ []byte) (bool, error) { return true, nil })
	}
	for what, err := range calls {
		if !errors.Is(err, engine.ErrClosed) {
			t.Errorf("%s on a closed engine: got %v, want %v", what, err, engine.ErrClosed)
		}
	}
	if err := s.Close(); err != nil {
		t.Errorf("close a snapshot of a closed engine: %v", err)
	}
	_ = e.Size(0)
	_ = e.FlushOverheadBytes()
}
