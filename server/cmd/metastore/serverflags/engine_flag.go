package serverflags

import (
	"log/slog"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

// StorageEngineFlag is the name of the flag that selects the storage engine.
const StorageEngineFlag = "storage-engine"

// RegisterStorageEngineFlag defines --storage-engine in fs.
func RegisterStorageEngineFlag(fs *pflag.FlagSet, value *string) {
	usage := "Storage engine: rocksdb (on disk) or memory."
	if !rocksdb.IsCompiledIn {
		usage += " This binary was built without RocksDB."
	}
	fs.Var(NewEnumValue(value, config.EngineRocksDB, config.EngineMemory), StorageEngineFlag, usage)
}

// WarnIfFallingBackToMemoryEngine logs a warning if the memory engine is used only because the binary was built without
// RocksDB.
func WarnIfFallingBackToMemoryEngine(l *slog.Logger, fs *pflag.FlagSet) {
	if !rocksdb.IsCompiledIn && !fs.Changed(StorageEngineFlag) {
		l.Warn("this binary was built without RocksDB, so all data is kept in memory; "+rocksdb.InstallHint,
			StorageEngineFlag, config.EngineMemory)
	}
}
