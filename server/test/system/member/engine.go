package member

import (
	"flag"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

var onlyEngine = flag.String("member.engine", "", "the one storage engine to test; all of this build when not given")

// Engines are the storage engines that this build has, or the wanted one.
func Engines() []string {
	if *onlyEngine != "" {
		return []string{*onlyEngine}
	}
	if rocksdb.Built {
		return []string{config.EngineRocksDB, config.EngineMemory}
	}
	return []string{config.EngineMemory}
}

// EachEngine runs a test for each engine, at the same time: most tests wait for
// members more than they work.
func EachEngine(t *testing.T, test func(t *testing.T, engine string)) {
	for _, e := range Engines() {
		t.Run(e, func(t *testing.T) {
			t.Parallel()
			test(t, e)
		})
	}
}
