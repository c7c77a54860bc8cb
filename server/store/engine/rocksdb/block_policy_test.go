//go:build rocksdb

package rocksdb

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

// Each large row has its own SST block, while small rows share blocks of sstBlockBytes.
func TestLargeRowsHaveTheirOwnBlocks(t *testing.T) {
	const rows = 160
	for valueBytes, want := range map[int]int{1 << 10: rows << 10 / sstBlockBytes, 5 << 10: rows} {
		e, b := openRocks(t, DefaultOptions(), t.TempDir()), engine.NewBatch()
		for i := range rows {
			b.Put(engine.RevisionsSpace, fmt.Appendf(nil, "%06d", i), make([]byte, valueBytes))
		}
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		if err := e.Flush(); err != nil {
			t.Fatal(err)
		}
		properties := e.db.GetPropertyCF("rocksdb.aggregated-table-properties", e.columnFamilies[1+engine.RevisionsSpace])
		if m := regexp.MustCompile(`# data blocks=(\d+)`).FindStringSubmatch(properties); m == nil || m[1] != strconv.Itoa(want) {
			t.Errorf("rows of %d bytes: want %d blocks, got %s", valueBytes, want, properties)
		}
	}
}
