package member

import (
	"flag"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

var engineFlag = flag.String("member.engine", "", "storage engine to test (default: all engines in this build)")

// StorageEngines returns the storage engines in this build, or only the one selected with -member.engine.
func StorageEngines() []string {
	if *engineFlag != "" {
		return []string{*engineFlag}
	}
	if rocksdb.IsCompiledIn {
		return []string{config.EngineRocksDB, config.EngineMemory}
	}
	return []string{config.EngineMemory}
}

// RunForEachEngine runs test as a subtest for each engine. The subtests run in parallel, because they mostly wait
// for members.
func RunForEachEngine(t *testing.T, test func(t *testing.T, engine string)) {
	for _, e := range StorageEngines() {
		t.Run(e, func(t *testing.T) {
			t.Parallel()
			test(t, e)
		})
	}
}
