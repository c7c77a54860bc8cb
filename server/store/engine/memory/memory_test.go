package memory

import (
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/enginetest"
	"metastore.io/metastore/server/sys/disk"
)

func TestContract(t *testing.T) {
	enginetest.Run(t, func(*testing.T) engine.Opener { return Opener{FS: disk.OS()} })
}

func TestSoakContract(t *testing.T) {
	prereq.Soak(t)
	enginetest.RunSoak(t, func(*testing.T) engine.Opener { return Opener{FS: disk.OS()} })
}

func BenchmarkMemory(b *testing.B) {
	enginetest.RunBenchmarks(b, Opener{})
}
