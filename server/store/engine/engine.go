// Package engine is the contract of a storage engine: ordered key spaces, atomic batches
// and consistent snapshots.
//
// A batch is visible as a whole or not at all, also after a crash. Batches become durable
// in the order in which they were applied. No batch is sure to be durable before Flush
// returns, since the raft log is the write-ahead log. Packages mvcc, lease, auth and state
// read and write engines; replica opens, flushes and replaces them. Every engine passes
// the tests of enginetest.
package engine

import "errors"

// Space is one ordered key space of an engine. The numbers are part of the
// on-disk format.
type Space uint8

const (
	// Meta holds few and small rows that are overwritten: applied index, members, leases,
	// users, alarms.
	Meta Space = 0
	// Revisions holds a row for each revision of a key. Rows are added mostly in ascending
	// order, and never overwritten. Only compaction deletes them.
	Revisions Space = 1
	// SpaceCount is the number of spaces.
	SpaceCount = 2
)

// Prefix is what the keys of all rows of a keyspace begin with: four bytes, big endian. With it,
// one engine can hold the rows of a Raft group and of many keyspaces.
type Prefix uint32

// ErrCorrupt is wrapped by errors about stored bytes that do not verify.
var ErrCorrupt = errors.New("engine: stored data does not verify")

// ErrClosed is returned by calls on a closed engine.
var ErrClosed = errors.New("engine: closed")

// ErrNoRoom is wrapped by the error of a Defragment that has changed nothing, because it would
// have filled the volume.
var ErrNoRoom = errors.New("no room for a defragmentation")

// Reader reads one consistent view. All methods may run concurrently.
type Reader interface {
	// Get returns the value of a key. The value may be kept but not changed.
	Get(s Space, key []byte) (value []byte, ok bool, err error)
	// GetMany sets values[i] to the value of keys[i], or to nil if there is none; an empty
	// value is not nil. Values may be kept but not changed. With mem, they may lie there
	// and are valid only until its Reset. GetMany is fast if the keys ascend, and fastest
	// if the engine has no others between them.
	//
	// It returns how many keys it has looked up. That is at least one, but not all if it
	// would have to copy more than about ManyBytes.
	GetMany(s Space, keys, values [][]byte, mem *Scratch) (n int, err error)
	// Scan calls fn for the rows from <= key < to in ascending order until fn returns
	// false or an error. A nil from or to is unbounded. The slices are valid only during
	// the call of fn.
	Scan(s Space, from, to []byte, fn func(key, value []byte) (more bool, err error)) error
}

// Snapshot is a view that does not change. Until Close, the engine keeps the rows that were
// deleted since.
type Snapshot interface {
	Reader
	Close() error
}

// Size is the size of an engine.
type Size struct {
	// TotalBytes is the size on disk, or in memory if the rows are kept there. UsedBytes is
	// the part with live rows, and about the size after a Defragment.
	TotalBytes, UsedBytes int64
	// SpareBytes is how much unused space the engine may hold for a while. It gives that
	// back by itself, but later.
	SpareBytes int64
}

// CountedBytes is the size that counts towards the quota: UsedBytes, and the unused space
// beyond SpareBytes.
func (s Size) CountedBytes() int64 {
	return s.TotalBytes - min(s.TotalBytes-s.UsedBytes, s.SpareBytes)
}

// ManyBytes is how many bytes of values a GetMany copies before it ends.
const ManyBytes = 4 << 20

// StepBytes is how many bytes of rows a ScanStep reads before it ends.
const StepBytes = 512 << 10

// Part calls put for each of its rows, in ascending order. put keeps neither key nor value.
// When put returns an error, Part has to return; another part may have failed. Parts may
// run concurrently, on goroutines that end before Load returns.
type Part func(put func(key, value []byte) error) error

// Engine is an open engine. Its Reader sees all batches for which Apply has returned. All
// methods may run concurrently, with two exceptions: Apply, Load, Flush and Defragment have
// one caller each at a time, and nothing else runs during Close.
type Engine interface {
	Reader
	// Apply writes a batch atomically. It does not keep the batch's memory.
	Apply(b *Batch) error
	// ScanStep is a Scan of the newest rows for work that is done in small steps. It ends when it
	// has looked at about maxRows rows or StepBytes bytes, and returns the key to go on with, nil
	// at the end. Deleted rows count if the engine has to step over them. The slices are valid
	// only during the call of fn.
	ScanStep(s Space, from, to []byte, maxRows int, fn func(key, value []byte) error) (next []byte, err error)
	// Load fills an empty engine with the rows of a space. They come in parts; all keys of a
	// part are greater than all keys of the part before. The rows are visible when Load has
	// returned, and become durable like a batch. Keys that do not ascend are an error. After
	// an error the engine may hold some of the rows and must not be used.
	Load(s Space, parts ...Part) error
	// Snapshot returns a view of all applied batches. It does not wait for writers or hold
	// them up, and takes the same time whatever the size of the data.
	Snapshot() (Snapshot, error)
	// Flush makes durable every batch for which Apply had returned before the call. Writers
	// do not wait for it.
	Flush() error
	// FlushCostBytes estimates how much Flush writes beyond the batches since the last Flush. It
	// is 0 for an engine that writes only those. For one that writes all rows, it is the size of
	// the last dump.
	FlushCostBytes() int64
	// InMemory tells whether the engine keeps its rows in memory, so that a cache of them
	// would gain nothing.
	InMemory() bool
	// Size returns the size. It is cheap enough for every request. rowBytes is the length
	// of all keys and values of Revisions. The caller counts them, since an engine that
	// removes deleted rows later cannot tell.
	Size(rowBytes int64) Size
	// Defragment gives unused space back to the operating system. Reads and writes go on
	// meanwhile. rowBytes is as for Size. The error wraps ErrNoRoom if the volume has no
	// room for it.
	Defragment(rowBytes int64) error
	Close() error
}

// Opener opens engines of a certain kind.
type Opener interface {
	// Name is the engine's name in flags and markers.
	Name() string
	// Open opens the engine in a folder, or creates an empty one if the folder is empty or
	// missing. The engine holds at least the batches that were flushed, and perhaps the
	// next ones after them. All that it holds is durable.
	Open(dir string) (Engine, error)
}
