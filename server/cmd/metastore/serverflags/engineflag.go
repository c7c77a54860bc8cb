package serverflags

import (
	"log/slog"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

const EngineFlag = "storage-engine"

func RegisterEngine(fs *pflag.FlagSet, value *string) {
	usage := "rocksdb, which keeps the data on disk, or memory."
	if !rocksdb.Built {
		usage += " This program was built without RocksDB."
	}
	fs.Var(Enum(value, config.EngineRocksDB, config.EngineMemory), EngineFlag, usage)
}

// warnOfMemory warns when memory is the engine only because this program has no other.
func WarnIfMemoryFallback(l *slog.Logger, fs *pflag.FlagSet) {
	if !rocksdb.Built && !fs.Changed(EngineFlag) {
		l.Warn("this program was built without RocksDB, so all data are kept in memory; "+rocksdb.HowToGet, EngineFlag, config.EngineMemory)
	}
}
