// Package enginetest is the conformance test suite for package engine. Every engine must pass Run, and
// callers may rely only on the behavior that Run checks.
package enginetest

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// subtest is one named conformance test.
type subtest struct {
	name string
	run  func(t *testing.T, o engine.Opener)
}

// Run runs the conformance tests. open is called once per subtest and returns the opener to use; each subtest
// has its own directory. Run must be called from a top-level test, because the crash test re-executes the
// test binary to run only that test.
func Run(t *testing.T, open func(t *testing.T) engine.Opener) {
	runSubtests(t, open, append([]subtest{
		{"EmptyEngine", testEmptyEngine},
		{"PutOverwriteDelete", testPutOverwriteDelete},
		{"OrderWithinABatch", testOrderWithinABatch},
		{"BatchMayBeReused", testBatchMayBeReused},
		{"DeleteRange", testDeleteRange},
		{"DeleteLargeRange", testDeleteLargeRange},
		{"BinaryKeysAndEmptyValues", testBinaryKeys},
		{"ScanBounds", testScanBounds},
		{"ScanStops", testScanStopsEarly},
		{"ScanCallsBack", testEngineCallsFromScanCallback},
		{"ScanManyRows", testScanManyRows},
		{"ScanStep", testScanBoundedLimitsWorkPerCall},
		{"GetMany", testGetMany},
		{"GetManyInOrder", testGetManyAscendingKeys},
		{"GetManyLarge", testGetManyLargeValues},
		{"ValuesMayBeKept", testReturnedValuesStayValid},
		{"UnknownSpace", testUnknownSpace},
		{"SnapshotIsFrozen", testSnapshotIsImmutable},
		{"CloseDuringASlowScan", testCloseDuringASlowScan},
		{"SnapshotsUnderWrites", testSnapshotsUnderWrites},
		{"ReadersSeeWholeBatches", testReadersSeeWholeBatches},
		{"Size", testSize},
		{"Closed", testClosedEngine},
	}, durabilitySubtests...))
}

// RunDurability runs only those conformance tests whose outcome depends on when an engine writes to disk. Use
// it to test a configuration that changes that timing, such as very small write buffers.
func RunDurability(t *testing.T, open func(t *testing.T) engine.Opener) {
	runSubtests(t, open, durabilitySubtests)
}

var durabilitySubtests = []subtest{
	{"Load", testBulkLoad},
	{"LoadOfNothing", testBulkLoadWithNoRows},
	{"LoadFails", testBulkLoadReportsErrors},
	{"FlushAndReopen", testFlushAndReopen},
	{"ReopenWithoutFlush", testReopenWithoutFlush},
	{"FlushUnderWrites", testFlushUnderWrites},
	{"KilledWhileWriting", func(t *testing.T, o engine.Opener) { testRecoveryAfterKill(t, o, 2, 7) }},
	{"Model", func(t *testing.T, o engine.Opener) { testAgainstReferenceModel(t, o, 500) }},
}

// RunSoak runs the long variants of the crash test and the model test. Like Run, it must be called
// from a top-level test.
func RunSoak(t *testing.T, open func(t *testing.T) engine.Opener) {
	runSubtests(t, open, []subtest{
		{"KilledWhileWriting", func(t *testing.T, o engine.Opener) { testRecoveryAfterKill(t, o, 2, 9, 17, 30) }},
		{"Model", func(t *testing.T, o engine.Opener) { testAgainstReferenceModel(t, o, 1500) }},
	})
}

func runSubtests(t *testing.T, open func(t *testing.T) engine.Opener, checks []subtest) {
	if dir := os.Getenv(crashDirEnv); dir != "" {
		writeUntilKilled(t, open(t), dir)
		return
	}
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) { c.run(t, open(t)) })
	}
}

// openEngineInDir opens an engine and closes it at the end of the test, unless the test has already closed it.
func openEngineInDir(t *testing.T, o engine.Opener, dir string) *testEngine {
	t.Helper()
	e, err := o.Open(dir)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	te := &testEngine{Engine: e, t: t}
	t.Cleanup(te.close)
	return te
}

// openEngineInTempDir opens an engine in a new directory.
func openEngineInTempDir(t *testing.T, o engine.Opener) *testEngine {
	t.Helper()
	return openEngineInDir(t, o, t.TempDir()+"/engine")
}

// testEngine wraps an engine with test helpers.
type testEngine struct {
	engine.Engine
	t      *testing.T
	closed bool
}

func (e *testEngine) close() {
	e.t.Helper()
	if e.closed {
		return
	}
	e.closed = true
	if err := e.Close(); err != nil {
		e.t.Errorf("close: %v", err)
	}
}

// apply applies a batch with the operations that fill adds, and fails the test on error.
func (e *testEngine) apply(fill func(b *engine.Batch)) {
	e.t.Helper()
	b := engine.NewBatch()
	fill(b)
	if err := e.Apply(b); err != nil {
		e.t.Fatalf("apply: %v", err)
	}
}

// put writes one row.
func (e *testEngine) put(s engine.Space, key, value string) {
	e.t.Helper()
	e.apply(func(b *engine.Batch) { b.Put(s, []byte(key), []byte(value)) })
}

func (e *testEngine) flush() {
	e.t.Helper()
	if err := e.Flush(); err != nil {
		e.t.Fatalf("flush: %v", err)
	}
}

func (e *testEngine) snapshot() engine.Snapshot {
	e.t.Helper()
	s, err := e.Snapshot()
	if err != nil {
		e.t.Fatalf("snapshot: %v", err)
	}
	e.t.Cleanup(func() {
		if err := s.Close(); err != nil {
			e.t.Errorf("close snapshot: %v", err)
		}
	})
	return s
}

// scanRows returns the rows in a range as quoted "key=value" strings.
func scanRows(t *testing.T, r engine.Reader, s engine.Space, from, to []byte) []string {
	t.Helper()
	var rows []string
	err := r.Scan(s, from, to, func(key, value []byte) (bool, error) {
		rows = append(rows, formatRow(key, value))
		return true, nil
	})
	if err != nil {
		t.Fatalf("scan space %d from %q to %q: %v", s, from, to, err)
	}
	return rows
}

func formatRow(key, value []byte) string { return fmt.Sprintf("%q=%q", key, value) }

// assertRows checks that an engine.Space contains exactly the given rows, each written as "key=value".
func assertRows(t *testing.T, r engine.Reader, s engine.Space, rows ...string) {
	t.Helper()
	assertScanResult(t, r, s, nil, nil, rows...)
}

func assertScanResult(t *testing.T, r engine.Reader, s engine.Space, from, to []byte, rows ...string) {
	t.Helper()
	want := make([]string, len(rows))
	for i, row := range rows {
		key, value, _ := bytes.Cut([]byte(row), []byte("="))
		want[i] = formatRow(key, value)
	}
	got := scanRows(t, r, s, from, to)
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("scan space %d from %q to %q: got %v, want %v", s, from, to, got, want)
	}
}

// assertValue checks that key exists and has the given value.
func assertValue(t *testing.T, r engine.Reader, s engine.Space, key, value string) {
	t.Helper()
	got, ok, err := r.Get(s, []byte(key))
	if err != nil || !ok || got == nil || string(got) != value {
		t.Errorf("get %q: got %q, %v, %v, want %q", key, got, ok, err, value)
	}
}

func assertKeyMissing(t *testing.T, r engine.Reader, s engine.Space, key string) {
	t.Helper()
	if got, ok, err := r.Get(s, []byte(key)); err != nil || ok || got != nil {
		t.Errorf("get %q: got %q, %v, %v, want no row", key, got, ok, err)
	}
}
