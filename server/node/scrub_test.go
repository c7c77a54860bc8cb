package node

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

func TestScrubFindsCorruptionInAnyGroupAndSparesTheOnlyVoter(t *testing.T) {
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
	_, corrupt := n.enginesByGroup()[2].ScrubFile(math.MaxUint64, func(int) error { return nil })
	if !errors.Is(corrupt, engine.ErrCorrupt) {
		t.Fatalf("the scrub found %v", corrupt)
	}
	n.onLatentCorruption(corrupt)
	wantNeeded(t, n)
	if err := errors.Join(n.firstGroupDriver.Err(), n.dataDir.RequireNoRecordedCorruption()); err != nil {
		t.Fatalf("the only voter was stopped: %v", err)
	}
}

func TestScrubStopsCorruptMemberThatHasPeers(t *testing.T) {
	t.Parallel()
	configs := threeFastConfigs(t)
	n := startReady(t, configs...)[0]
	n.onLatentCorruption(errCorruptTable)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := errors.Join(n.Wait(ctx), n.Stop(t.Context())); !exit.IsDataCorrupt(err) {
		t.Fatalf("the member exits with %v", err)
	}
	wantStaysDown(t, configs[0], "000012.sst")
}
