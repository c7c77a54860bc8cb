package etcdsnap

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// MaxStreamChunkBytes is the maximum size of the chunks that Streamer.Stream sends. A chunk leaves space for
// the other fields of its response, because a grpc-go client clears a 1 MiB buffer for each message that exceeds
// 32 KiB.
const MaxStreamChunkBytes = 32<<10 - 128

// scanChunkBytes is roughly how much data is read from the store before the generated pages are written out
// and the work may pause. It limits the memory needed to write a snapshot.
const scanChunkBytes = 512 << 10

var errViewChangedBetweenScans = errors.New("the data changed between two scans of the same read-only snapshot")

// Streamer generates an etcd snapshot (a bbolt database) from an immutable view of a member's state, without
// writing it to disk.
//
// The view is scanned twice, because the size of the database and its meta pages must be sent first:
// NewStreamer computes the layout, and Stream generates the pages. A temporary file would save one scan, but
// it is uncompressed, and so can be several times as large as the store and its quota.
//
// A Streamer is not safe for concurrent use.
type Streamer struct {
	stateSnapshot    *state.Snapshot
	pacer            *pace.Pacer
	metadataRows     []bucketRow
	layout           databaseLayout
	snapshotMetadata SnapshotMetadata
}

// NewStreamer scans view to compute the size and page layout of its snapshot. view must stay open until
// Stream has returned. NewStreamer and Stream yield to client requests. The error is
// mvcc.ErrDeletePending if the view was taken while a large range delete was still writing its tombstones.
func NewStreamer(ctx context.Context, view *state.Snapshot) (*Streamer, error) {
	if err := mvcc.CheckNoPendingLargeDeletes(view, view.Prefix); err != nil {
		return nil, err
	}
	s := &Streamer{stateSnapshot: view, pacer: pace.New()}
	if err := s.computeLayout(ctx); err != nil {
		return nil, fmt.Errorf("prepare snapshot: %w", err)
	}
	return s, nil
}

// Metadata returns the revision, compaction state and Raft position of the snapshot, as
// File.ValidateForRestore would report them.
func (s *Streamer) Metadata() SnapshotMetadata { return s.snapshotMetadata }

// SizeBytes returns the size of the database, excluding the SHA-256 hash.
func (s *Streamer) SizeBytes() int64 { return int64(s.layout.pageCount) * pageSizeBytes }

// Stream calls send for each chunk of the database, with the number of bytes that remain after it, and
// finally for the database's SHA-256 hash. send must not retain the chunk. send may block for a long time,
// because no storage engine scan is open while it runs.
func (s *Streamer) Stream(ctx context.Context, send func(chunk []byte, remaining int64) error) error {
	sum, remaining := sha256.New(), s.SizeBytes()
	w := newBoltTreeWriter(pageSizeBytes, false)
	w.emittedPages = s.layout.encodeMetaPages(pageSizeBytes)
	flush := func() error {
		if int64(len(w.emittedPages)) > remaining {
			return errViewChangedBetweenScans
		}
		sum.Write(w.emittedPages) // this call never returns an error
		for chunk := range slices.Chunk(w.emittedPages, MaxStreamChunkBytes) {
			remaining -= int64(len(chunk))
			if err := send(chunk, remaining); err != nil {
				return err
			}
		}
		w.emittedPages = w.emittedPages[:0]
		return s.pacer.Pause(ctx)
	}
	written, err := s.newDatabaseRows(flush).writeBuckets(w)
	if err == nil && written != s.layout {
		err = errViewChangedBetweenScans
	}
	if err == nil {
		err = flush()
	}
	if err != nil {
		return fmt.Errorf("stream snapshot: %w", err)
	}
	return send(sum.Sum(nil), 0)
}

func (s *Streamer) computeLayout(ctx context.Context) error {
	for _, rows := range []func(*state.Snapshot) ([]bucketRow, error){metaBucketRows, clusterBucketRows, authBucketRows} {
		puts, err := rows(s.stateSnapshot)
		if err != nil {
			return err
		}
		s.metadataRows = append(s.metadataRows, puts...)
	}
	c, err := mvcc.ReadCompactionState(s.stateSnapshot, s.stateSnapshot.Prefix)
	if err != nil {
		return err
	}
	c.ScheduledRev = max(c.ScheduledRev, c.FinishedRev)
	s.snapshotMetadata = SnapshotMetadata{
		Revision: max(c.ScheduledRev, 0), Compaction: c, RaftIndex: s.stateSnapshot.Index, RaftTerm: s.stateSnapshot.Term,
	}

	var newest []byte
	from := s.newDatabaseRows(func() error { return s.pacer.Pause(ctx) })
	keys := from.forEachKey
	from.forEachKey = func(fn func(key, row []byte) error) error {
		return keys(func(key, row []byte) error {
			newest = append(newest[:0], key...)
			return fn(key, row)
		})
	}
	if s.layout, err = from.writeBuckets(newBoltTreeWriter(pageSizeBytes, true)); err != nil {
		return err
	}
	return s.snapshotMetadata.advanceRevisionToLastKey(newest)
}

// newDatabaseRows returns iterators over the rows to write to the snapshot. The iterators call afterChunk each
// time they have read about scanChunkBytes.
func (s *Streamer) newDatabaseRows(afterChunk func() error) databaseRows {
	r, prefix := chunkedScanReader{s.stateSnapshot, afterChunk}, s.stateSnapshot.Prefix.NewKey()
	return databaseRows{
		metadataRows: s.metadataRows,
		forEachLease: func(fn func(lease.Lease) error) error { return lease.ForEachStoredLease(r, s.stateSnapshot.Prefix, fn) },
		forEachKey: func(fn func(key, row []byte) error) error {
			return r.Scan(engine.RevisionsSpace, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
				err := fn(key[len(prefix):], row)
				return err == nil, err
			})
		},
	}
}

// chunkedScanReader splits each scan into shorter scans of about scanChunkBytes, and calls afterChunk between
// them. afterChunk may block on a client. That must not happen during a scan, because an open RocksDB scan
// pins obsolete SST files and blocks closing the engine.
type chunkedScanReader struct {
	engine.Reader
	afterChunk func() error
}

func (r chunkedScanReader) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	for {
		var next []byte
		read := 0
		err := r.Reader.Scan(s, from, to, func(key, value []byte) (bool, error) {
			more, err := fn(key, value)
			if read += pageElementBytes + len(key) + len(value); more && read >= scanChunkBytes {
				next = slices.Concat(key, []byte{0})
				return false, err
			}
			return more, err
		})
		if err != nil || next == nil {
			return err
		}
		if err := r.afterChunk(); err != nil {
			return err
		}
		from = next
	}
}
