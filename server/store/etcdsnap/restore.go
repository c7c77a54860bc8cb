package etcdsnap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// SnapshotMetadata describes a snapshot file, as returned by ValidateForRestore.
type Contents struct {
	// Revision is the latest revision.
	Revision   int64
	Compaction mvcc.Compaction
	// RaftIndex and RaftTerm identify the last Raft entry that the file includes. They are 0 for files from
	// old etcd versions, which did not store them.
	Index, Term uint64
}

// Inspect describes what CopyTo would copy. It returns an error if CopyTo could not copy the file, or if bump
// is too large.
func (f *File) Inspect(bump uint64) (c Contents, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		if c, err = readContents(tx); err != nil {
			return err
		}
		if bump > uint64(math.MaxInt64-1-c.Revision) {
			return fmt.Errorf("--bump-revision=%d is not valid: the file's revision is %d, and the sum is too large", bump, c.Revision)
		}
		return nil
	})
	return c, err
}

// CheckpointWriter calls write with a new index checkpoint file, and returns once that file is durable.
type CheckpointWriter func(write func(io.WriterAt) error) error

// CopyToEngine loads a file that ValidateForRestore accepted into an empty engine: the keys and their
// history, the compaction state, the leases, the users and the roles. It returns the revision. It does not
// copy the members, their alarms, or the Raft index and term, which belong to another cluster; the caller
// writes new ones with package state.
//
// checkpoint receives the index checkpoint for that initial state, unless a compaction is unfinished.
//
// bump increases the revision by that amount and marks everything up to the new revision as compacted, as
// etcdutl does. Watchers and informers that have seen revisions newer than the file's then resynchronize,
// instead of seeing revisions go backwards.
func (f *File) CopyTo(ctx context.Context, into engine.Engine, prefix engine.Prefix, bump uint64, checkpoint CheckpointWriter) (rev int64, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		c := copier{engine: into, store: into.Apply, prefix: prefix, batch: engine.NewBatch(), loader: mvcc.NewLoader(prefix), checkpoint: checkpoint}
		defer c.checkpointWG.Wait()
		if c.contents, err = readContents(tx); err != nil {
			return err
		}
		if bump > 0 {
			c.contents.Revision += int64(bump)
			c.contents.Compaction.Scheduled = c.contents.Revision
		}
		sources, err := f.sources(tx, tx.Bucket(bucketKey), runtime.GOMAXPROCS(0))
		if err != nil {
			return err
		}
		if err := c.copyKeys(ctx, sources, bump > 0); err != nil {
			return err
		}
		if err := c.copyMetadata(tx); err != nil {
			return err
		}
		c.checkpointWG.Wait()
		if c.checkpointErr != nil {
			return c.checkpointErr
		}
		if f.keysWithMissingLease, err = c.detachMissingLeases(tx); err != nil {
			return fmt.Errorf("detach keys from missing leases: %w", err)
		}
		rev = c.loader.Rev(c.contents.Compaction)
		f.digest = digest(c.keysDigest.Load())
		return f.digest.addMetadata(tx, c.contents)
	})
	return rev, err
}

// KeysWithMissingLease returns the number of keys that the last CopyTo copied without their lease, because
// the lease is not in the file.
func (f *File) KeysWithMissingLease() int { return f.keysWithMissingLease }

func (f *File) view(read func(tx *bbolt.Tx) error) error {
	err := recoverFaults(func() error { return f.db.View(read) })
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return nil
}

func readContents(tx *bbolt.Tx) (Contents, error) {
	c, err := readMeta(tx)
	if err == nil {
		newest, _ := tx.Bucket(bucketKey).Cursor().Last()
		err = c.includeLatestRow(newest)
	}
	return c, err
}

// includeLatestRow raises c.Revision to the revision of the latest row's key. key is nil if there are no
// rows.
func (c *Contents) includeLatestRow(key []byte) error {
	if key == nil {
		return nil
	}
	rev, err := revisionMain(key)
	c.Revision = max(c.Revision, rev)
	return err
}

// readMetaBucket reads the SnapshotMetadata fields that are stored in the meta bucket.
func readMeta(tx *bbolt.Tx) (c Contents, err error) {
	meta := tx.Bucket(bucketMeta)
	c.Index, c.Term = metaUint64(meta.Get(metaIndex)), metaUint64(meta.Get(metaTerm))
	c.Compaction = mvcc.Compaction{Scheduled: -1, Finished: -1}
	if v := meta.Get(metaScheduled); v != nil {
		if c.Compaction.Scheduled, err = revisionMain(v); err != nil {
			return c, err
		}
	}
	if v := meta.Get(metaFinished); v != nil {
		if c.Compaction.Finished, err = revisionMain(v); err != nil {
			return c, err
		}
	}
	// etcd may have finished an older compaction without recording it.
	c.Compaction.Scheduled = max(c.Compaction.Scheduled, c.Compaction.Finished)
	// The rows of the newest revisions may have been compacted away.
	c.Revision = max(c.Compaction.Scheduled, 0)
	return c, nil
}

// metaUint64 decodes an integer from the meta bucket. It returns 0 if the value is missing.
func metaUint64(v []byte) uint64 {
	if len(v) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// copier loads an engine, first with the keys and then with the metadata.
type copier struct {
	engine engine.Engine
	// store writes a batch of rows other than key revisions.
	store      func(*engine.Batch) error
	prefix     engine.Prefix
	contents   Contents
	batch      *engine.Batch
	loader     *mvcc.Loader
	checkpoint CheckpointWriter
	// checkpointWG tracks the goroutine that writes the index checkpoint after all rows have been read.
	// checkpointErr is its result.
	checkpointWG  sync.WaitGroup
	checkpointErr error
	// keysDigest is the sum of the digests of all parts of the key bucket.
	keysDigest atomic.Uint64
}

// flushIfFull writes the batch if it has reached batchBytes.
func (c *copier) flushIfFull() error {
	if c.batch.SizeBytes()+c.batch.Len()*rowOverheadBytes < batchBytes {
		return nil
	}
	return c.flush()
}

func (c *copier) flush() error {
	if err := c.store(c.batch); err != nil {
		return fmt.Errorf("store rows: %w", err)
	}
	c.batch.Reset()
	return nil
}

// cancelCheckRows is how many rows are copied between checks of the context.
const cancelCheckRows = 10_000

// copyKeys copies the keys and their history, using all CPUs. With a revision bump, it adds an empty row at
// the new revision, as etcdutl does. That row belongs to the empty key, which clients cannot use.
func (c *copier) copyKeys(ctx context.Context, sources []rowSource, bumped bool) error {
	if bumped {
		sources = append(sources, func(fn func(k, v []byte) error) error {
			return fn(appendRevision(nil, c.contents.Revision), nil)
		})
	}
	var remaining atomic.Int64
	remaining.Store(int64(len(sources)))
	parts := make([]engine.Part, len(sources))
	for i, rows := range sources {
		sorted := c.loader.Part()
		parts[i] = func(put func(key, value []byte) error) error {
			err := recoverFaults(func() error { return c.copyPart(ctx, rows, sorted, put) })
			if err == nil && remaining.Add(-1) == 0 {
				c.checkpointWG.Go(c.writeCheckpoint) // concurrently with the engine making the last rows durable
			}
			return err
		}
	}
	if err := c.engine.Load(engine.Revisions, parts...); err != nil {
		return fmt.Errorf("store keys: %w", err)
	}
	return nil
}

func (c *copier) copyPart(ctx context.Context, rows rowSource, sorted *mvcc.LoaderPart, put func(key, value []byte) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	key, n := c.prefix.Key(), 0
	prefix := len(key)
	var sum digest
	err := rows(func(k, v []byte) error {
		if n++; n%cancelCheckRows == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		sum.add(bucketKey, k, v)
		key = append(key[:prefix], k...)
		if err := sorted.Add(key, v); err != nil {
			return err
		}
		return put(key, v)
	})
	sorted.End()
	c.keysDigest.Add(uint64(sum))
	return err
}

// writeCheckpoint writes the index checkpoint. Even if none is wanted, it reads all keys, because
// missingLeases needs the leases that it finds. A missing checkpoint only slows down the first start.
func (c *copier) writeCheckpoint() {
	checkpoint := c.checkpoint
	if to := c.contents.Compaction; checkpoint == nil || to.Scheduled != to.Finished {
		checkpoint = func(write func(io.WriterAt) error) error { return write(discardWriterAt{}) }
	}
	c.checkpointErr = checkpoint(func(w io.WriterAt) error {
		return c.loader.WriteCheckpoint(w, state.BootstrapEntry, c.contents.Compaction)
	})
	if errors.Is(c.checkpointErr, mvcc.ErrKeyHistoryTooLarge) {
		c.checkpointErr = nil
	}
}

// discardWriterAt discards everything that is written to it.
type discardWriterAt struct{}

func (discardWriterAt) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// copyMetadata copies everything except the keys.
func (c *copier) copyMetadata(tx *bbolt.Tx) error {
	c.contents.Compaction.Stage(c.batch, c.prefix)
	c.loader.StageSize(c.batch, c.contents.Compaction)
	for _, rows := range []func(*bbolt.Tx) error{c.copyLeases, c.copyAuth} {
		if err := rows(tx); err != nil {
			return err
		}
	}
	return c.flush()
}

func (c *copier) copyLeases(tx *bbolt.Tx) error {
	b := tx.Bucket(bucketLease)
	if b == nil {
		return nil
	}
	return b.ForEach(func(k, v []byte) error {
		l, err := parseLease(k, v)
		if err != nil {
			return err
		}
		l.Stage(c.batch, c.prefix)
		return c.flushIfFull()
	})
}
