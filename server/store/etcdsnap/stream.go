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

// ChunkBytes is the maximum size of a chunk of Stream, as in etcd.
const ChunkBytes = 32 << 10

// stepBytes is roughly how much is read between two writes or pauses. It limits the memory of a writer.
const stepBytes = 512 << 10

var errViewChanged = errors.New("the rows of an immutable view changed between two scans")

// Streamer generates a database from an immutable view of the state, without storing it anywhere.
//
// The view is scanned twice, because the size of the database and its meta pages must be sent first:
// NewStreamer computes the layout, and Stream generates the pages. A temporary file would save one scan, but
// it is uncompressed, and so can be several times as large as the store and its quota.
//
// A Streamer is not safe for concurrent use.
type Snapshot struct {
	view     *state.Snapshot
	pacer    *pace.Pacer
	metadata []bucketRow
	layout   layout
	contents Contents
}

// NewStreamer computes the layout of the database for a view, which must stay open until Stream has returned.
// pacer throttles NewStreamer and Stream, and may be nil. The error is mvcc.ErrDeletePending if a large range
// delete has not yet written all its rows to the view.
func Prepare(ctx context.Context, view *state.Snapshot, pacer *pace.Pacer) (*Snapshot, error) {
	if err := mvcc.CheckDeletesWritten(view, view.Prefix); err != nil {
		return nil, err
	}
	s := &Snapshot{view: view, pacer: pacer}
	if err := s.prepare(ctx); err != nil {
		return nil, fmt.Errorf("prepare snapshot: %w", err)
	}
	return s, nil
}

// Metadata returns what ValidateForRestore would report for the database.
func (s *Snapshot) Contents() Contents { return s.contents }

// SizeBytes returns the size of the database, excluding the SHA-256 hash.
func (s *Snapshot) SizeBytes() int64 { return int64(s.layout.pages) * pageBytes }

// Stream calls send for each chunk of the database with the number of bytes that remain after it,
// and then for the SHA-256. send must not keep the chunk. It may block: no scan of the engine is
// open while it runs.
func (s *Snapshot) Stream(ctx context.Context, send func(chunk []byte, remaining int64) error) error {
	sum, remaining := sha256.New(), s.SizeBytes()
	w := newTreeWriter(pageBytes, false)
	w.out = s.layout.encodeMeta(pageBytes)
	flush := func() error {
		if int64(len(w.out)) > remaining {
			return errViewChanged
		}
		sum.Write(w.out) // never fails
		for chunk := range slices.Chunk(w.out, ChunkBytes) {
			remaining -= int64(len(chunk))
			if err := send(chunk, remaining); err != nil {
				return err
			}
		}
		w.out = w.out[:0]
		return s.pacer.Pause(ctx)
	}
	written, err := s.source(flush).write(w)
	if err == nil && written != s.layout {
		err = errViewChanged
	}
	if err == nil {
		err = flush()
	}
	if err != nil {
		return fmt.Errorf("stream snapshot: %w", err)
	}
	return send(sum.Sum(nil), 0)
}

func (s *Snapshot) prepare(ctx context.Context) error {
	for _, rows := range []func(*state.Snapshot) ([]bucketRow, error){metaRows, clusterRows, authRows} {
		puts, err := rows(s.view)
		if err != nil {
			return err
		}
		s.metadata = append(s.metadata, puts...)
	}
	c, err := mvcc.ReadCompaction(s.view, s.view.Prefix)
	if err != nil {
		return err
	}
	c.Scheduled = max(c.Scheduled, c.Finished)
	s.contents = Contents{Revision: max(c.Scheduled, 0), Compaction: c, Index: s.view.Index, Term: s.view.Term}

	var newest []byte
	from := s.source(func() error { return s.pacer.Pause(ctx) })
	keys := from.keys
	from.keys = func(fn func(key, row []byte) error) error {
		return keys(func(key, row []byte) error {
			newest = append(newest[:0], key...)
			return fn(key, row)
		})
	}
	if s.layout, err = from.write(newTreeWriter(pageBytes, true)); err != nil {
		return err
	}
	return s.contents.includeLatestRow(newest)
}

// source returns the rows of the view. It calls afterStep after every step of a scan.
func (s *Snapshot) source(afterStep func() error) source {
	r, prefix := steppedReader{s.view, afterStep}, s.view.Prefix.Key()
	return source{
		metadata: s.metadata,
		leases:   func(fn func(lease.Lease) error) error { return lease.Scan(r, s.view.Prefix, fn) },
		keys: func(fn func(key, row []byte) error) error {
			return r.Scan(engine.Revisions, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
				err := fn(key[len(prefix):], row)
				return err == nil, err
			})
		},
	}
}

// steppedReader splits each scan of an immutable view into scans of about stepBytes, and calls afterStep
// while none of them is open. An open RocksDB scan keeps replaced SST files on disk and blocks closing the
// engine, so it must never wait for a client.
type steppedReader struct {
	engine.Reader
	afterStep func() error
}

func (r steppedReader) Scan(s engine.Space, from, to []byte, fn func(key, value []byte) (bool, error)) error {
	for {
		var next []byte
		read := 0
		err := r.Reader.Scan(s, from, to, func(key, value []byte) (bool, error) {
			more, err := fn(key, value)
			if read += elementBytes + len(key) + len(value); more && read >= stepBytes {
				next = slices.Concat(key, []byte{0})
				return false, err
			}
			return more, err
		})
		if err != nil || next == nil {
			return err
		}
		if err := r.afterStep(); err != nil {
			return err
		}
		from = next
	}
}
