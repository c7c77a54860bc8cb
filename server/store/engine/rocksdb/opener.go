// Package rocksdb implements the storage engine on RocksDB, for data sets larger than memory. RocksDB's own
// WAL is disabled, because the Raft log takes its place. All column families are flushed atomically, so that
// both spaces are at the same batch after a crash. This requires every flush to start between two batches.
// RocksDB guarantees that except for manual compactions, for which Writers in shim.cc enforces it. Only
// packages storage and check open this engine.
//
// The package needs cgo and RocksDB 7.8 or later. Build it with the rocksdb tag and the flags from
// hack/build/rocksdb.sh. Without the tag, Open returns an error.
package rocksdb

import "log/slog"

// Opener opens RocksDB engines.
type Opener struct {
	// Options tunes the engine. The zero value selects DefaultOptions.
	Options Options
	// VolumeBytes is the size of the volume, or 0 if it is unknown. On a small volume, compactions rewrite
	// less at a time, because they need as much free space as they rewrite.
	VolumeBytes int64
	// Logger receives the engine's log messages, including RocksDB's warnings. If it is nil, they are
	// discarded.
	Logger *slog.Logger
	// Budget divides the block cache, memtable memory and compaction space among all engines that are opened
	// with it. If it is nil, this engine does not share them.
	Budget *SharedBudget
	// OnLatentCorruption is called from RocksDB's threads whenever a compaction finds corruption. The engine then
	// accepts writes for as long as it can without that compaction. If it is nil, all later writes fail.
	OnLatentCorruption func(error)
}

// Name returns the engine's name, as used in flags and in the data directory's MARKER file.
func (o Opener) Name() string { return "rocksdb" }

// withDefaults returns a copy of the Opener with defaults for unset fields, and an error if the options are
// invalid.
func (o Opener) withDefaults() (Opener, error) {
	if o.Options == (Options{}) {
		o.Options = DefaultOptions()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o, o.Options.Validate()
}

// NonModifyingOpener opens a database and verifies all its files, without modifying its directory. Unlike in
// RocksDB's read-only mode, the engine accepts writes, so Raft log entries can be applied to it. The writes
// go to a copy in ScratchDir, which has symlinks in place of the immutable SST files.
type NonModifyingOpener struct {
	Opener
	// ScratchDir is the directory that receives all writes. The caller must remove it. RocksDB's
	// error messages may name it instead of the database's directory.
	ScratchDir string
}

// InstallHint tells users of a binary without RocksDB how to get one with it.
const InstallHint = "to get RocksDB, install the package of a release, " +
	"or install RocksDB's development files (Debian: librocksdb-dev) and run make build"
