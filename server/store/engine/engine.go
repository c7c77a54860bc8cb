// Package engine defines the storage engine interface: ordered key spaces, atomic write batches and
// consistent snapshots.
//
// A batch is visible entirely or not at all, even after a crash. Batches become durable in the order in which
// they were applied. A batch is guaranteed to be durable only after Flush returns, because the Raft log
// serves as the write-ahead log. Packages mvcc, lease, auth and state read and write engines; package replica
// opens, flushes and replaces them. Every engine must pass the conformance tests in package enginetest.
package engine

import "errors"

// Space is one ordered key space of an engine, similar to a RocksDB column family. The numbers are part of
// the on-disk format.
type Space uint8

const (
	// MetaSpace holds a few small, mutable rows: the applied index, members, leases, users and alarms.
	MetaSpace Space = 0
	// RevisionsSpace holds the MVCC history: one row per revision of a key. Rows are added mostly in
	// ascending order and are never overwritten. Only compaction deletes them.
	RevisionsSpace Space = 1
	// SpaceCount is the number of Space values.
	SpaceCount = 2
)

// KeyPrefix is the four-byte, big-endian prefix of all row keys of a keyspace (one logical etcd key-value
// store). It allows one engine to hold the metadata of a Raft group and the rows of many keyspaces.
type KeyPrefix uint32

// ErrCorrupt is wrapped by errors about stored data that fails verification.
var ErrCorrupt = errors.New("engine: stored data is corrupt")

// ErrClosed is returned by calls on a closed engine.
var ErrClosed = errors.New("engine: closed")

// ErrNoSpace is wrapped by the error that Defragment returns when the volume has too little free space for
// defragmentation. The engine's data is unchanged in that case.
var ErrNoSpace = errors.New("not enough free disk space to defragment")

// Reader reads rows from an engine or a snapshot. Get and Scan see one consistent view of the data. All
// methods are safe for concurrent use.
type Reader interface {
	// Get returns the value of a key. The caller may retain the value but must not modify it.
	Get(s Space, key []byte) (value []byte, ok bool, err error)
	// GetMany sets values[i] to the value of keys[i], or to nil if the key does not exist; an empty value is
	// non-nil. The caller may retain the values but must not modify them. If mem is not nil, values may be
	// allocated from it and are valid only until it is reset. GetMany is fast for ascending keys, and fastest
	// for adjacent ones. Unless the Reader is a Snapshot, a call with more than 64 keys, or with widely
	// spaced ones, may read some keys before a concurrent batch and others after it.
	//
	// It returns the number of keys that it looked up. That is at least one, but fewer than len(keys) if it
	// would have to copy more than about MaxGetManyBytes.
	GetMany(s Space, keys, values [][]byte, mem *ScratchAllocator) (n int, err error)
	// Scan calls fn for the rows in [from, to) in ascending order, until fn returns false or an error. A nil
	// bound means unbounded. The slices are valid only during the call to fn.
	Scan(s Space, from, to []byte, fn func(key, value []byte) (more bool, err error)) error
}

// Snapshot is an immutable, point-in-time view of an engine. Until the snapshot is closed, the engine retains
// the rows that were deleted after the snapshot was taken.
type Snapshot interface {
	Reader
	Close() error
}

// SpaceUsage reports how many bytes an engine occupies, and how many of them hold live data.
type SpaceUsage struct {
	// TotalBytes is the engine's size on disk, or in memory for an in-memory engine. UsedBytes is the part of
	// TotalBytes that live rows occupy, which is roughly the size after Defragment.
	TotalBytes, UsedBytes int64
	// OverstatedBytes and UnderstatedBytes are the most by which UsedBytes can be wrong, because the engine does not
	// know how well the deleted rows in its files have compressed. Defragment removes that uncertainty.
	OverstatedBytes, UnderstatedBytes int64
	// QuotaExemptUnusedBytes is the maximum amount of allocated but unused space that does not count toward
	// the quota. The engine eventually reclaims such space without defragmentation.
	QuotaExemptUnusedBytes int64
}

// QuotaUsageBytes returns the size that counts toward the quota: UsedBytes plus any unused space beyond
// QuotaExemptUnusedBytes.
func (s SpaceUsage) QuotaUsageBytes() int64 {
	return s.TotalBytes - min(s.TotalBytes-s.UsedBytes, s.QuotaExemptUnusedBytes)
}

// MaxGetManyBytes is the approximate limit on the total size of the values that one GetMany call copies.
const MaxGetManyBytes = 4 << 20

// MaxBoundedScanBytes is the approximate limit on the total size of the rows that one ScanBounded call reads.
const MaxBoundedScanBytes = 512 << 10

// LoadPartition supplies BulkLoad with the rows of one key range, by calling put for each row in ascending
// order. put does not retain the key or value. If put returns an error, which may mean that another partition
// has failed, the function must return. Partitions may run concurrently, on goroutines that exit before
// BulkLoad returns.
type LoadPartition func(put func(key, value []byte) error) error

// Engine is an open storage engine. Its Reader sees all batches for which Apply has returned. All methods are
// safe for concurrent use, with two exceptions: each of Apply, BulkLoad, Flush and Defragment allows only one
// caller at a time, and nothing else may run during Close.
type Engine interface {
	Reader
	// Apply writes a batch atomically. It does not retain the batch's memory.
	Apply(b *Batch) error
	// ScanBounded is like Scan, but does a limited amount of work per call, so that callers can process a
	// large range in steps. It stops after examining about maxRows rows or MaxBoundedScanBytes bytes, and
	// returns the key to resume from, or nil at the end. Deleted rows count toward maxRows if the engine has
	// to skip over them. The slices are valid only during the call to fn.
	ScanBounded(s Space, from, to []byte, maxRows int, fn func(key, value []byte) error) (next []byte, err error)
	// BulkLoad loads the rows of a space that has never held any. All keys of a partition must be greater than
	// all keys of the previous one, and keys out of order are an error. The rows are visible when BulkLoad
	// returns, and become durable like a batch. After an error, the engine may hold some of the rows and must
	// not be used.
	BulkLoad(s Space, parts ...LoadPartition) error
	// Snapshot returns a view of all applied batches. It neither waits for nor blocks writers, and its cost
	// does not depend on the size of the data.
	Snapshot() (Snapshot, error)
	// Flush makes durable every batch for which Apply returned before the call. It does not block writers.
	Flush() error
	// FlushOverheadBytes estimates how many bytes of unchanged data the next Flush would write again. It is 0
	// for an engine that flushes only new writes. For an engine that rewrites all rows, it is at most the
	// size of the last snapshot file.
	FlushOverheadBytes() int64
	// InMemory reports whether the engine keeps its rows in memory, in which case caching them is pointless.
	InMemory() bool
	// Size returns the engine's space usage. It is cheap enough to call on every request. rowBytes is the
	// total size of the live rows in RevisionsSpace, which the caller must supply because an engine that
	// deletes lazily cannot tell live rows from deleted ones.
	Size(rowBytes int64) SpaceUsage
	// Defragment returns unused space to the operating system, without blocking reads or writes. rowBytes is
	// the total size of the live rows in RevisionsSpace. The error wraps ErrNoSpace if the volume has too
	// little free space.
	Defragment(rowBytes int64) error
	// ScrubFile verifies the checksums of one of the files from which the engine reads rows: the one with the
	// highest number less than below. Newer files have higher numbers. It returns the file's number, even if
	// the file is corrupt or unreadable, or 0 if there is no such file. It calls pause after each read, and
	// stops if pause returns an error. It does not block other calls, and may run during Close.
	ScrubFile(below uint64, pause func(readBytes int) error) (number uint64, err error)
	// ExportFiles flushes the engine and returns its files, without blocking other calls. It may run during Flush.
	// The error wraps errors.ErrUnsupported if the Opener has no FileFormat.
	ExportFiles() (FileExport, error)
	Close() error
}

// Opener opens engines of one kind.
type Opener interface {
	// Name returns the engine's name, as used in flags and in the MARKER file that records which engine a
	// data directory uses.
	Name() string
	// Open opens the engine in dir, or creates an empty engine if dir is empty or missing. The opened engine
	// contains all batches that were flushed, and possibly some of the batches applied directly after them.
	// Everything that it contains is durable.
	Open(dir string) (Engine, error)
	// FileFormat identifies the format of the files that ExportFiles returns and Open reads, or is empty if the
	// engine cannot export files.
	FileFormat() string
	// VerifyFile verifies the checksums in a copy of an exported file, except for those that Open verifies.
	VerifyFile(path string) error
}
