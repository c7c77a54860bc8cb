package serverflags

import (
	"log/slog"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

// EngineFlag is the name of the flag that selects the storage engine.
const EngineFlag = "storage-engine"

// RegisterEngine defines --storage-engine in fs.
func RegisterEngine(fs *pflag.FlagSet, value *string) {
	usage := "Storage engine: rocksdb (on disk) or memory."
	if !rocksdb.Built {
		usage += " This binary was built without RocksDB."
	}
	fs.Var(Enum(value, config.EngineRocksDB, config.EngineMemory), EngineFlag, usage)
}

// WarnIfMemoryFallback logs a warning if the memory engine is used only because the binary was built without
// RocksDB.
func WarnIfMemoryFallback(l *slog.Logger, fs *pflag.FlagSet) {
	if !rocksdb.Built && !fs.Changed(EngineFlag) {
		l.Warn("this binary was built without RocksDB, so all data is kept in memory; "+rocksdb.InstallHint, EngineFlag, config.EngineMemory)
	}
}
