package member

import (
	"flag"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

var engineFlag = flag.String("member.engine", "", "storage engine to test (default: all engines in this build)")

// Engines returns the storage engines in this build, or only the one selected with -member.engine.
func Engines() []string {
	if *engineFlag != "" {
		return []string{*engineFlag}
	}
	if rocksdb.IsCompiledIn {
		return []string{config.EngineRocksDB, config.EngineMemory}
	}
	return []string{config.EngineMemory}
}

// EachEngine runs test as a subtest for each engine. The subtests run in parallel, because they mostly wait
// for members.
func EachEngine(t *testing.T, test func(t *testing.T, engine string)) {
	for _, e := range Engines() {
		t.Run(e, func(t *testing.T) {
			t.Parallel()
			test(t, e)
		})
	}
}
