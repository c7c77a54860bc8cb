//go:build rocksdb

package rocksdb

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
)

// loadLarge bulk-loads the given number of 1 MiB rows from one partition, which then returns the error end.
func loadLarge(e engine.Engine, rows int, end error) error {
	value := bytes.Repeat([]byte("value"), 1<<20/5)
	return e.BulkLoad(engine.RevisionsSpace, func(put func(key, value []byte) error) error {
		for i := range rows {
			if err := put(fmt.Appendf(nil, "%04d", i), value); err != nil {
				return err
			}
		}
		return end
	})
}

// Rows that fill several files are all present after reopening. After an error, the load's files are removed,
// even one that is still being written.
func TestSoakLoadOfSeveralFiles(t *testing.T) {
	prereq.Soak(t)
	const rows = 150
	for _, end := range []error{nil, errors.New("broken")} {
		dir := filepath.Join(t.TempDir(), "1")
		e := openRocks(t, DefaultOptions(), dir)
		if err := loadLarge(e, rows, end); !errors.Is(err, end) {
			t.Fatalf("the load ends with %v, want %v", err, end)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		if left, err := filepath.Glob(filepath.Join(dir, "load-*")); err != nil || len(left) > 0 {
			t.Errorf("%v is left: %v", left, err)
		}
		tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		if err != nil || end == nil && len(tables) < 3 {
			t.Errorf("the tables are %v: %v", tables, err)
		}
		n := 0
		err = openRocks(t, DefaultOptions(), dir).Scan(engine.RevisionsSpace, nil, nil, func(_, value []byte) (bool, error) {
			n++
			return len(value) > 1<<19, nil
		})
		if want := map[bool]int{true: rows}[end == nil]; err != nil || n != want {
			t.Errorf("there are %d rows, want %d: %v", n, want, err)
		}
	}
}
