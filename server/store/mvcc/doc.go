// Package mvcc is the multi-version key-value store of one keyspace, with etcd's semantics. Each command that
// changes something creates one revision. Range and History work at every revision that is not compacted, and
// HashKV returns the same hashes as etcd.
//
// # Storage
//
// The package owns the keyspace's rows in engine.RevisionsSpace; its compact revisions and large
// delete intents in engine.MetaSpace; and the in-memory key index (package keyindex). Open rebuilds the index from
// the rows, and OpenCheckpoint loads it from an index checkpoint.
//
// After the keyspace prefix, a row is identical to one in etcd's key bucket, so hashes match and rows can be
// copied in either direction:
//
//	key    prefix 4 | main 8 | '_' | sub 8 | 't' for a tombstone    big endian
//	value  mvccpb.KeyValue in protobuf; a tombstone holds the key only
//
// # Guarantees
//
// A revision becomes visible atomically when it is published. Readers wait neither for engine writes nor for
// each other. The same commands produce the same rows on every member.
//
// Compaction removes rows incrementally, without reading any, and no result depends on its progress. The
// exception is a compaction that first hashes the store: HashKV at the compact revision returns that hash once
// it is complete; see hash_cache.go. Large deletes write their tombstones incrementally too; see
// large_delete.go.
//
// # Concurrency
//
// Range, History, HashKV, Rev and CompactRev may be called from any goroutine. Writer and its methods,
// LargeDeleteStep and CompactStep must be called from a single apply goroutine, which can hand a BackgroundScan to
// another goroutine. The package does not read the clock. Only OpenCheckpoint starts a goroutine, and it
// waits for it to exit.
package mvcc

import (
	"errors"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

var (
	// ErrCompacted means that the revision is older than the compact revision.
	ErrCompacted = errors.New("mvcc: required revision has been compacted")
	// ErrFutureRev means that the store has not reached the revision yet.
	ErrFutureRev = errors.New("mvcc: required revision is a future revision")
	// ErrWouldBlock means that a non-blocking read cannot be served; see RangeOptions.NonBlockingMaxBytes.
	ErrWouldBlock = errors.New("mvcc: the read would block")
)

// firstRevision is the revision of a store without any writes.
const firstRevision = 1

// neverCompactedRev is the compact revision of a store that was never compacted, as
// etcd reports it.
const neverCompactedRev = -1

// RangeOptions configures a range read.
type RangeOptions struct {
	// Rev is the revision to read at. 0 or less means the latest revision.
	Rev int64
	// Limit is the maximum number of key-value pairs to return; 0 or less means no limit. It does not affect
	// the result's Count.
	Limit int64
	// SkipCount requests the result's NextKey, and leaves its Count undefined if there is one. A read at an old
	// revision can then stop at its limit instead of visiting the remaining keys to count them.
	SkipCount bool
	// CountOnly omits the key-value pairs.
	CountOnly bool
	// KeysOnly omits values and leases, as etcd does since 3.7.
	KeysOnly bool
	// ProtobufFieldTag, if nonzero, makes Store.Range return the key-value pairs already encoded, as a
	// repeated protobuf field with this tag. Each pair is encoded as the tag, a varint length and the
	// mvccpb.KeyValue. KeysOnly is then ignored.
	ProtobufFieldTag byte
	// EncodeBuffer is an optional empty buffer for the encoded result of a single-key read.
	EncodeBuffer []byte
	// NonBlockingMaxBytes, if positive, makes the read non-blocking. Such a read succeeds only for a single
	// key whose key-value pair is in memory and no larger than this limit. Anything else, including a
	// keys-only or count-only read, fails with ErrWouldBlock.
	NonBlockingMaxBytes int
	// ReserveBytes, if set, is called repeatedly during the read with the number of bytes added to the
	// result. Returning an error aborts the read. No lock is held during the call.
	ReserveBytes func(sizeBytes int) error
}

// RangeResult is the result of Range.
type RangeResult struct {
	// KVs is in ascending key order. Keys and values share memory with the engine and with watch events, and
	// must not be modified.
	KVs []*mvccpb.KeyValue
	// EncodedKVs holds the protobuf-encoded key-value pairs instead of KVs if RangeOptions.ProtobufFieldTag
	// was set.
	EncodedKVs []byte
	// MoreEncodedKVs holds the buffers that follow EncodedKVs if the result is too large for one buffer.
	MoreEncodedKVs [][]byte
	// Count is the number of keys in the range, including those beyond the limit.
	Count int64
	// NextKey is the first key beyond the limit if RangeOptions.SkipCount was set, or nil if there is none.
	NextKey []byte
	// Rev is the store's revision when the read began.
	Rev int64
}
