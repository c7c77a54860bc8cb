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

var errViewChangedBetweenScans = errors.New("the rows do not match the layout that was computed for them")

// Streamer generates an etcd snapshot (a bbolt database) from an immutable view of a member's state, without
// writing it to disk.
//
// There are two passes, because the size of the database and its meta pages must be sent first: NewStreamer
// computes the layout, and Stream generates the pages. The first pass takes the sizes of the rows from the key index
// where it can, and scans the view otherwise. A temporary file would save that pass, but it is uncompressed, and so
// can be several times as large as the store and its quota.
//
// A Streamer is not safe for concurrent use.
type Streamer struct {
	stateSnapshot    *state.Snapshot
	pacer            *pace.Pacer
	metadataRows     []bucketRow
	layout           databaseLayout
	snapshotMetadata SnapshotMetadata
}

// NewStreamer computes the size and page layout of the snapshot of view. view must stay open until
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
	sum := sha256.New()
	remaining := s.SizeBytes()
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
	if errors.Is(err, errViewChangedBetweenScans) {
		s.stateSnapshot.RowSizes.MarkIncorrect()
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
	pause := func() error { return s.pacer.Pause(ctx) }
	from := s.newDatabaseRows(pause)
	from.forEachKey = func(fn func(key, row []byte) error) error {
		return s.forEachRowSize(pause, func(key, row []byte) error {
			newest = append(newest[:0], key...)
			return fn(key, row)
		})
	}
	if s.layout, err = from.writeBuckets(newBoltTreeWriter(pageSizeBytes, true)); err != nil {
		return err
	}
	return s.snapshotMetadata.advanceRevisionToLastKey(newest)
}

// forEachRowSize calls fn for each row of the key bucket. Only the length of row is valid.
func (s *Streamer) forEachRowSize(pause func() error, fn func(key, row []byte) error) error {
	view := s.stateSnapshot
	prefix := s.stateSnapshot.Prefix.NewKey()
	next := slices.Clone(prefix)
	var blank []byte
	err := view.RowSizes.ForEach(view, pause, func(key []byte, valueBytes int) error {
		next = append(append(next[:0], key...), 0)
		blank = slices.Grow(blank, valueBytes)
		return fn(key[len(prefix):], blank[:valueBytes])
	})
	if err != nil {
		return err
	}
	return s.scanRows(next, pause, fn)
}

// scanRows calls fn for the rows of the key bucket, starting at the engine key from.
func (s *Streamer) scanRows(from []byte, afterChunk func() error, fn func(key, row []byte) error) error {
	r := chunkedScanReader{s.stateSnapshot, afterChunk}
	prefix := s.stateSnapshot.Prefix.NewKey()
	return r.Scan(engine.RevisionsSpace, from, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
		err := fn(key[len(prefix):], row)
		return err == nil, err
	})
}

// newDatabaseRows returns iterators over the rows to write to the snapshot. The iterators call afterChunk each
// time they have read about scanChunkBytes.
func (s *Streamer) newDatabaseRows(afterChunk func() error) databaseRows {
	r := chunkedScanReader{s.stateSnapshot, afterChunk}
	prefix := s.stateSnapshot.Prefix.NewKey()
	return databaseRows{
		metadataRows: s.metadataRows,
		forEachLease: func(fn func(lease.Lease) error) error { return lease.ForEachStoredLease(r, s.stateSnapshot.Prefix, fn) },
		forEachKey:   func(fn func(key, row []byte) error) error { return s.scanRows(prefix, afterChunk, fn) },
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
