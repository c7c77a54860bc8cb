package enginetest

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// testScanBoundedLimitsWorkPerCall checks that repeated ScanBounded calls visit all rows once and in order, and that each call
// does a bounded amount of work even where the engine still holds deleted rows.
func testScanBoundedLimitsWorkPerCall(t *testing.T, o engine.Opener) {
	const rows, stepRows = 5000, 100
	e := openEngineInTempDir(t, o)
	key := func(i int) string { return fmt.Sprintf("%06d", i) }
	number := func(key []byte) int {
		n, _ := strconv.Atoi(string(key)) // the scan starts at an empty key, which parses as 0
		return n
	}
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			b.Put(revisionsSpace, []byte(key(i)), []byte("v"))
		}
	})
	pinned, err := e.Snapshot() // an open snapshot forces the engine to retain the rows deleted below
	if err != nil {
		t.Fatal(err)
	}
	defer pinned.Close()
	var want []string
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			inDenseRun := i > 1000 && i < 1300
			if inDenseRun || i%1900 == 7 {
				want = append(want, key(i))
			} else {
				b.Delete(revisionsSpace, []byte(key(i)))
			}
		}
	})
	steps := func(from, to string) (got []string) {
		t.Helper()
		for next := rangeBoundOrNil(from); ; {
			last := number(next)
			found := 0
			var err error
			next, err = e.ScanBounded(revisionsSpace, next, rangeBoundOrNil(to), stepRows, func(k, v []byte) error {
				if string(v) != "v" {
					t.Errorf("row %s has the value %q", k, v)
				}
				got = append(got, string(k))
				found++
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if found > stepRows {
				t.Errorf("a step has %d rows, not up to %d", found, stepRows)
			}
			if next == nil {
				return got
			}
			if n := number(next) - last; n <= 0 || n > 2*stepRows {
				t.Fatalf("a step goes from %d to %s", last, next)
			}
		}
	}
	if got := steps("", ""); !slices.Equal(got, want) {
		t.Errorf("got rows %v, want %v", got, want)
	}
	if got := steps(key(1100), key(1250)); !slices.Equal(got, want[slices.Index(want, key(1100)):slices.Index(want, key(1250))]) {
		t.Errorf("got rows %v of a part", got)
	}
	if got := steps("b", "a"); len(got) > 0 {
		t.Errorf("got rows %v from b to a", got)
	}
	e.apply(func(b *engine.Batch) {
		for i := range 3 {
			b.Put(metaSpace, []byte{byte(i)}, make([]byte, engine.MaxBoundedScanBytes))
		}
	})
	large := 0
	next, err := e.ScanBounded(metaSpace, nil, nil, stepRows, func(_, _ []byte) error { large++; return nil })
	if err != nil || large != 1 || string(next) != "\x01" {
		t.Errorf("ScanStep returned %d large rows, next key %x and error %v", large, next, err)
	}
	refused := errors.New("refused")
	if _, err := e.ScanBounded(revisionsSpace, nil, nil, stepRows, func(_, _ []byte) error { return refused }); !errors.Is(err, refused) {
		t.Errorf("got error %v, want the callback's error", err)
	}
}
