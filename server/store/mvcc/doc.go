// Package mvcc stores the keys of one keyspace and their history in an engine, with etcd's
// semantics. Each command that changes something makes one revision. Reads and history work at
// every revision that is not compacted, and HashKV gives the same hashes as etcd.
//
// It owns the keyspace's rows in the space Revisions, its compaction markers and the
// notes of its size and of large deletes in Meta, and the index of the keys in memory (package keyindex).
// Open rebuilds the index from the rows, OpenImage reads it from a file.
//
// Readers see a revision once it is published, and then all of it. They do not wait
// for the engine's writes or for each other. The same commands leave the same rows on
// every member. Compaction removes rows in steps, and no answer depends on how many are
// gone already. The exception is HashKV at the compact revision: once the compaction
// has hashed all rows, it returns the hash from before the compaction. A large delete
// writes its rows in steps, too (deletion.go).
//
// Range, History, HashKV, Rev and CompactRev may be called on any goroutine. Writer, its
// methods, DeleteStep and CompactStep belong to the goroutine that applies; a Reading is work that
// this goroutine leaves to another one. The package reads no clock. Only OpenImage
// starts a goroutine, and waits for its end.
//
// After the prefix of the keyspace, a row is the same as in etcd's own database, so
// that hashes are equal and rows can be copied either way:
//
//	key    prefix 4 | main 8 | '_' | sub 8 | 't' for a tombstone    big endian
//	value  mvccpb.KeyValue in protobuf; a tombstone holds the key only
package mvcc

import (
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

var (
	// ErrCompacted says that the revision is older than the last compaction.
	ErrCompacted = errors.New("mvcc: required revision has been compacted")
	// ErrFutureRev says that the revision has not been reached.
	ErrFutureRev = errors.New("mvcc: required revision is a future revision")
	// ErrWouldWait says that a read may take long, see RangeOptions.NowBytes.
	ErrWouldWait = errors.New("mvcc: the read may take long")
)

// firstRevision is the revision of a store that was never written.
const firstRevision = 1

// notCompacted is the compact revision of a store that was never compacted, as
// etcd reports it.
const notCompacted = -1

// RangeOptions say what Range reads.
type RangeOptions struct {
	// Rev is the revision to read at; 0 or less is the newest.
	Rev int64
	// Limit is how many pairs are returned at most; 0 or less is all of them. The
	// result's Count still counts all pairs.
	Limit int64
	// Uncounted says that nobody needs Count. A read at an old revision then ends at
	// its limit, since it would have to visit the other keys only to count them.
	Uncounted bool
	// CountOnly leaves out the pairs.
	CountOnly bool
	// KeysOnly leaves out values and leases, as etcd does since 3.7.
	KeysOnly bool
	// EncodeTag, if it is not 0, asks for the pairs of a published range in protobuf, as
	// a repeated field with this tag: for each pair the tag, the length as a varint and
	// the pair. KeysOnly is ignored then.
	EncodeTag byte
	// EncodeTo is empty memory for the encoded pair of a single key. It may be nil.
	EncodeTo []byte
	// NowBytes, if it is above 0, is for callers that must not wait. The read fails with ErrWouldWait, unless
	// it is for the whole pair of one key, and that pair is in memory and has at most so many bytes.
	NowBytes int
	// Grow, if it is set, is called repeatedly during the read with the number of bytes
	// that were added to the result. Its error ends the read. No lock is held meanwhile.
	Grow func(sizeBytes int) error
}

// RangeResult is the result of Range.
type RangeResult struct {
	// KVs are in ascending order of the keys. The bytes of Key and Value are
	// shared with the engine and with events and must not be changed.
	KVs []*mvccpb.KeyValue
	// Encoded has the pairs if EncodeTag was set; KVs is empty then. A large answer goes on
	// in the pieces of More.
	Encoded []byte
	More    [][]byte
	// Count is how many pairs the range has, including those beyond the limit.
	Count int64
	// Rev is the store's revision when the read began.
	Rev int64
}
