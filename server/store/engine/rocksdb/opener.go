// Package rocksdb is the engine that keeps its rows in RocksDB, for states larger than memory.
// RocksDB's own write-ahead log is off, since the raft log takes its place. All column families
// are flushed in one atomic step, so that after a crash both spaces are at the same batch. For
// that, each flush has to begin between two batches. RocksDB ensures this itself, except for
// manual compactions; there, Writers in shim.cc ensures it. Only the packages storage and check open this
// engine.
//
// It needs cgo and RocksDB 7.8 or newer, and is built with the tag rocksdb and the flags of
// hack/build/rocksdb.sh. Without the tag, Open returns an error that says so.
package rocksdb

import "log/slog"

// Opener opens RocksDB engines.
type Opener struct {
	// The zero value of Options stands for DefaultOptions.
	Options Options
	// VolumeBytes is the size of the volume, 0 if it is unknown. On a small volume,
	// compactions rewrite less at a time, since they need as much room as they rewrite.
	VolumeBytes int64
	// Logger may be nil.
	Logger *slog.Logger
	// Budget is shared by all engines that are opened with it. With nil, the engine has
	// everything for itself.
	Budget *Budget
}

// Name is the engine's name in flags and markers.
func (o Opener) Name() string { return "rocksdb" }

// withDefaults sets the defaults and validates the options.
func (o Opener) withDefaults() (Opener, error) {
	if o.Options == (Options{}) {
		o.Options = DefaultOptions()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, o.Options.Validate()
}

// Inspector opens databases that must not change, and verifies all their files. The engine
// can still be written to, so that the entries of the raft log can be applied. RocksDB's
// read-only mode would not allow that. All writes go to the folder Scratch. It has
// links to the table files, which RocksDB never changes, and copies of the small files.
type Inspector struct {
	Opener
	// Scratch is a folder of the caller. Error texts may name it instead of the folder
	// that holds the database.
	Scratch string
}

// HowToGet is the advice for users of a program that was built without RocksDB.
const HowToGet = "to get RocksDB, install the package of a release, " +
	"or install RocksDB's development files (Debian: librocksdb-dev) and run make build"
