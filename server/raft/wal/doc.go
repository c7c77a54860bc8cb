// Package wal implements the write-ahead log that all Raft groups of a member share, and provides each
// group's entries, terms and hard state for raft.Storage. It ignores files with other names than those below.
// Once Append has returned nil, its writes survive any crash. Open recovers exactly those writes, plus either
// all or none of the Append that was in progress. Corruption is reported, and never repaired by guessing. The
// package starts no goroutines, and uses the clock only to report latencies.
//
// Append, TryAppend, Adapt, Compact and the methods of Group are safe for concurrent use. Groups that append at the
// same time share one write and one fsync. Nothing else may run concurrently with Close.
//
// # Files
//
// A segment's name is its sequence number as 20 decimal digits, followed by ".log". Live segments have
// consecutive numbers, and only the last one is written to. A file named "spare-*.log" has no valid content:
// it is a reclaimed segment waiting for reuse, or a new segment that is not ready yet. A segment starts with
// a header, which is made durable before the file gets its segment name:
//
//	offset size  all integers little-endian
//	     0    8  magic "MSRAFTLG"
//	     8    4  format version, 1
//	    12    4  zero
//	    16    8  sequence number
//	    24    8  epoch: the log's salt (upper half), sequence number (lower half)
//	    32    8  number of the first append in this segment
//	    40   20  zero
//	    60    4  CRC32C of bytes 0 to 59 (the same in all future versions)
//	    64       records
//
// Records are aligned to 8 bytes:
//
//	 0    4  CRC32C of the segment's epoch (8 bytes), then of bytes 4 to
//	         the end of the payload
//	 4    4  length of the payload
//	 8    1  type
//	 9    1  flags: 1 last record of its append, 2 payload has a hard state
//	10    2  zero
//	12    4  group
//	16    8  append number
//	24       payload, then zeros up to a multiple of 8 (not verified)
//
// If flag 2 is set, the payload starts with the hard state (term, vote, commit: 8 bytes each). The rest
// depends on the type:
//
//	1 entries     first index 8, count 4, zero 4, then for each entry: term 8,
//	              length of data 4, type 1, flags 1 (1: type set, 2: data not
//	              nil), zero 2, data
//	2 hard state  nothing else
//	3 reset       index 8, term 8: discard all entries, and restart the log after index
//	4 compact     index 8, term 8: entries up to index are no longer needed
//	5 checkpoint  index 8, term 8 of the last compacted entry, last index 8:
//	              the group's state before this segment
//	6 sync mark   nothing; group 0: everything before it was synced
//
// The bytes after the last record are zeros, or the old records of a recycled file. Old records never pass
// verification: two epochs of one log differ only in their lower 32 bits, and CRC32 detects every difference
// that fits into 32 bits. Their append numbers are also outdated. The salt is random, so a client cannot
// embed a valid record in a value.
//
// # Appends
//
// An append is one write of one or more records to one segment, followed by one fsync. Its last record has
// flag 1. Appends are numbered consecutively across segments, and append n+1 is written only after append n
// was synced. An append that does not fit goes into a new segment. One that is larger than a segment extends
// its segment, and that file is not reused. The first append in a segment starts with a checkpoint of every
// known group, so that older segments can be removed.
//
// A change of only the commit index is not written immediately. It is visible to readers at once, and is
// written with the group's next record or by Close. After a crash, Raft relearns it from the leader, and it
// is never lower than the compacted index.
//
// # Recovery
//
// Segments are replayed in order, and an append is applied only if it is complete. Let n be the first
// incomplete append in the last segment. The rest of the file is searched for a valid record of this epoch
// with a number above n. If there is one, n was synced and has since been corrupted, and Open returns
// ErrCorrupt. If there is none, n was never acknowledged to its caller and is a torn tail. Its valid records
// are zeroed, so that they cannot mix with later writes. The last complete append is rewritten and synced,
// because its own fsync may have failed. Any other inconsistency in any segment is ErrCorrupt: an invalid
// header, a gap in the sequence of segments or appends, a record that contradicts the preceding state, or
// missing entries that were not compacted.
//
// Open and Close write a sync mark, which is an append without content. Every synced Append is also followed
// by a sync mark. That mark is not synced, but the operating system writes it even if the process is killed.
// The next Append overwrites it; if that Append goes into a new segment, the mark stays and is ignored. As a
// result, only corruption of the last append before a power failure can be mistaken for a torn tail.
//
// # Seals
//
// Once a new segment is durable, and before any record is written to it, the previous segment is sealed: a
// sync mark is written after its last append and synced. The seal's append number is 2 above that of the new
// segment's first append. Replay stops at this unexpected number, so a seal has no effect while the next
// segment exists. If that segment is lost, the sealed one is the last, the search described above finds the
// seal, and Open returns ErrCorrupt. Seals are optional, and Open seals every segment but the last. The loss
// of the only segment leaves an empty log, which the caller must compare with its state.
//
// # Failure
//
// After a failed write or fsync, the contents of the disk are unknown: Linux drops the pages that it could
// not write, and reports success the next time. The log is then poisoned, and every later Append, Compact and
// Close returns the same error. An Append that violates Raft's rules also poisons the log.
//
// # Space
//
// A new file is zero-filled once, a step ahead of the records, so that later syncs need not allocate blocks.
// Compact reclaims whole segments: at the next Append that writes to disk, oldest first, and not while a
// reader is using them. The size of at most two segments is kept for reuse. Open removes these spares, because
// the volume may be full. The segment size may change at any time; see Log.Adapt.
//
// Each append is padded with zeros to the end of a page, so that it never waits for a read.
package wal
