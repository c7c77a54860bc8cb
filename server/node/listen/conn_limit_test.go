package listen

import (
	"testing"

	"metastore.io/metastore/server/node/config"
)

func TestClientsLeaveDescriptorsForRocksDB(t *testing.T) {
	for _, c := range []struct {
		engine                          string
		maxOpenFiles, descriptors, want int
	}{
		{config.EngineMemory, 1024, 1024, 874},
		{config.EngineRocksDB, 1024, 1024, 656},
		{config.EngineRocksDB, 1024, 65536, 57194},
		{config.EngineRocksDB, -1, 65536, 49040},
	} {
		cfg := config.Config{StorageEngine: c.engine}
		cfg.RocksDBOptions.MaxOpenFiles = c.maxOpenFiles
		if got := maxClientConnections(&cfg, c.descriptors); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
