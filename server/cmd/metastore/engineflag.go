package main

import (
	"log/slog"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

const engineFlag = "storage-engine"

func registerEngine(fs *pflag.FlagSet, value *string) {
	usage := "rocksdb, which keeps the data on disk, or memory."
	if !rocksdb.Built {
		usage += " This program was built without RocksDB."
	}
	fs.Var(choice{value, []string{config.EngineRocksDB, config.EngineMemory}}, engineFlag, usage)
}

// warnOfMemory warns when memory is the engine only because this program has no other.
func warnOfMemory(l *slog.Logger, fs *pflag.FlagSet) {
	if !rocksdb.Built && !fs.Changed(engineFlag) {
		l.Warn("this program was built without RocksDB, so all data are kept in memory; "+rocksdb.HowToGet, engineFlag, config.EngineMemory)
	}
}
