//go:build rocksdb

package rocksdb

import (
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/enginetest"
)

func TestContract(t *testing.T) {
	enginetest.Run(t, func(*testing.T) engine.Opener { return Opener{} })
}

func TestSoakContract(t *testing.T) {
	prereq.Soak(t)
	enginetest.RunSoak(t, func(*testing.T) engine.Opener { return Opener{} })
}

// TestDurabilityWithTinyBuffers makes RocksDB flush and compact all the time. Even then, a
// crash must leave a prefix of the batches.
func TestDurabilityWithTinyBuffers(t *testing.T) { enginetest.RunDurability(t, withTinyBuffers) }

func TestSoakDurabilityWithTinyBuffers(t *testing.T) {
	prereq.Soak(t)
	enginetest.RunSoak(t, withTinyBuffers)
}

func withTinyBuffers(*testing.T) engine.Opener {
	o := DefaultOptions()
	o.WriteBufferBytes = 64 << 10
	o.BlockCacheBytes = 1 << 20
	o.Level0FileNumCompactionTrigger = 2
	return Opener{Options: o}
}

func BenchmarkRocksDB(b *testing.B) {
	enginetest.RunBenchmarks(b, Opener{})
}
