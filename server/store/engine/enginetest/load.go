package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// makeBulkLoadRows returns enough rows to overflow an engine's bulk load buffer: many small ones, including
// empty values, and one large one.
func makeBulkLoadRows() (keys, values [][]byte) {
	for i := range 30_000 {
		keys = append(keys, fmt.Appendf(nil, "row-%06d", i))
		values = append(values, bytes.Repeat([]byte{byte(i)}, i%90))
	}
	values[17_000] = bytes.Repeat([]byte("large"), 200_000)
	return keys, values
}

// newLoadPartition returns a BulkLoad partition that yields the given rows. It reuses its key and value
// buffers between rows, to verify that the engine copies them.
func newLoadPartition(keys, values [][]byte) engine.LoadPartition {
	return func(put func(key, value []byte) error) error {
		var key, value []byte
		for i := range keys {
			key = append(key[:0], keys[i]...)
			value = append(value[:0], values[i]...)
			if err := put(key, value); err != nil {
				return err
			}
		}
		return nil
	}
}

func testBulkLoad(t *testing.T, o engine.Opener) {
	dir := t.TempDir() + "/engine"
	e := openEngineInDir(t, o, dir)
	keys, values := makeBulkLoadRows()
	nothing := newLoadPartition(nil, nil)
	if err := e.BulkLoad(revisionsSpace, newLoadPartition(keys[:9000], values), nothing,
		newLoadPartition(keys[9000:9001], values[9000:]), newLoadPartition(keys[9001:], values[9001:]), nothing); err != nil {
		t.Fatal(err)
	}
	check := func(when string) {
		t.Helper()
		i := 0
		err := e.Scan(revisionsSpace, nil, nil, func(k, v []byte) (bool, error) {
			if i >= len(keys) || !bytes.Equal(k, keys[i]) || !bytes.Equal(v, values[i]) {
				return false, fmt.Errorf("row %d is %q", i, k)
			}
			i++
			return true, nil
		})
		if err != nil || i != len(keys) {
			t.Fatalf("%s: %d rows of %d: %v", when, i, len(keys), err)
		}
		assertValue(t, e, revisionsSpace, string(keys[17_000]), string(values[17_000]))
		assertKeyMissing(t, e, revisionsSpace, "row-0000005")
	}
	check("loaded")
	assertRows(t, e, metaSpace)
	e.put(metaSpace, "applied", "1")
	e.flush()
	e.close()
	e = openEngineInDir(t, o, dir)
	check("opened again")
	e.put(revisionsSpace, "row-0000031", "new")
	e.apply(func(b *engine.Batch) { b.DeleteRange(revisionsSpace, keys[10], nil) })
	e.flush()
	if err := e.Defragment(0); err != nil {
		t.Fatal(err)
	}
	if got := scanRows(t, e, revisionsSpace, nil, nil); len(got) != 10+1 {
		t.Errorf("after changes: %d rows: %q", len(got), got)
	}
	assertValue(t, e, revisionsSpace, "row-0000031", "new")
}

func testBulkLoadWithNoRows(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	if err := e.BulkLoad(revisionsSpace, func(func(key, value []byte) error) error { return nil }); err != nil {
		t.Fatal(err)
	}
	assertRows(t, e, revisionsSpace)
	e.put(revisionsSpace, "a", "1")
	assertRows(t, e, revisionsSpace, "a=1")
}

// testBulkLoadReportsErrors checks that BulkLoad returns an error, whether the failure comes early or late, and does not
// hang.
func testBulkLoadReportsErrors(t *testing.T, o engine.Opener) {
	broken := errors.New("broken")
	keys, values := makeBulkLoadRows()
	for _, n := range []int{0, 1, len(keys)} {
		e := openEngineInTempDir(t, o)
		err := e.BulkLoad(revisionsSpace, func(put func(key, value []byte) error) error {
			for i := range n {
				if err := put(keys[i], values[i]); err != nil {
					return err
				}
			}
			return broken
		})
		if !errors.Is(err, broken) {
			t.Errorf("Load with a part that fails after %d rows: got %v", n, err)
		}
		e.close()
		e = openEngineInTempDir(t, o)
		err = e.BulkLoad(revisionsSpace, newLoadPartition(keys[:n], values), func(func(key, value []byte) error) error { return broken })
		if !errors.Is(err, broken) || strings.Contains(err.Error(), "another") {
			t.Errorf("the second part fails after %d rows: %v", n, err)
		}
		e.close()
	}
	for _, at := range []int{1, len(keys) / 2, len(keys) - 1} {
		e := openEngineInTempDir(t, o)
		bad := slices.Clone(keys)
		bad[at] = bad[at-1]
		if err := e.BulkLoad(revisionsSpace, newLoadPartition(bad, values)); err == nil {
			t.Errorf("Load accepted a duplicate key at row %d", at)
		}
		e.close()
		e = openEngineInTempDir(t, o)
		if err := e.BulkLoad(revisionsSpace, newLoadPartition(bad[:at], values), newLoadPartition(bad[at:], values)); err == nil {
			t.Errorf("Load accepted a key that is in two parts")
		}
		e.close()
	}
	e := openEngineInTempDir(t, o)
	e.close()
	if err := e.BulkLoad(revisionsSpace, func(put func(key, value []byte) error) error {
		return put(keys[0], values[0])
	}); !errors.Is(err, engine.ErrClosed) {
		t.Errorf("Load on a closed engine: got %v", err)
	}
	if err := openEngineInTempDir(t, o).BulkLoad(engine.SpaceCount, func(put func(key, value []byte) error) error {
		return put(keys[0], values[0])
	}); err == nil {
		t.Error("Load accepted an invalid space")
	}
}
