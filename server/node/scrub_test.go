package node

import (
	"errors"
	"math"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

func TestScrubOfAnyGroupStopsCorruptMember(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Skip("only RocksDB is scrubbed")
	}
	c := singleMemberConfig(config.EngineRocksDB, t.TempDir())
	n := startReady(t, c)[0]
	addGroups(t, n, 2)
	if err := n.Stop(t.Context()); err != nil { // flushes the engines
		t.Fatal(err)
	}
	n = startReady(t, c)[0]
	tables, err := filepath.Glob(filepath.Join(c.DataDir, "engine-2", "*", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("group 2 has the files %v, %v", tables, err)
	}
	newest := tables[len(tables)-1]
	flipBit(t, newest, 8*10)
	if _, err := n.enginesByGroup()[2].ScrubFile(math.MaxUint64, func(int) error { return nil }); err == nil {
		t.Fatal("the scrub found nothing")
	}
	if err := errors.Join(n.Wait(t.Context()), n.Stop(t.Context())); !exit.IsDataCorrupt(err) {
		t.Fatalf("the member exits with %v", err)
	}
	flipBit(t, newest, 8*10) // Only the record is left to stop a start.
	wantStaysDown(t, c, newest)
}
