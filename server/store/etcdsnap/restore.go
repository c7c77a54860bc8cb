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

// SnapshotMetadata holds the revision, compaction state, and Raft index and term of a snapshot file.
type SnapshotMetadata struct {
	// Revision is the latest MVCC revision in the snapshot.
	Revision   int64
	Compaction mvcc.CompactionState
	// RaftIndex and RaftTerm identify the last Raft entry that the file includes. They are 0 for files from
	// old etcd versions, which did not store them.
	RaftIndex, RaftTerm uint64
}

// ValidateForRestore checks that CopyToEngine can restore the file, and returns the file's metadata. bump is
// the amount that the restore will add to the revision; it is an error if the sum would overflow.
func (f *File) ValidateForRestore(bump uint64) (c SnapshotMetadata, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		if c, err = readSnapshotMetadata(tx); err != nil {
			return err
		}
		if bump > uint64(math.MaxInt64-1-c.Revision) {
			return fmt.Errorf("--bump-revision=%d is not valid: adding it to the file's revision %d would overflow", bump, c.Revision)
		}
		return nil
	})
	return c, err
}

// IndexCheckpointWriter stores an index checkpoint, the saved MVCC key index that speeds up a member's start.
// It creates the file, calls write to fill it, and returns once the file is durable.
type IndexCheckpointWriter func(write func(io.WriterAt) error) error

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
func (f *File) CopyToEngine(
	ctx context.Context, into engine.Engine, prefix engine.KeyPrefix, bump uint64, checkpoint IndexCheckpointWriter,
) (rev int64, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		c := engineImporter{
			engine: into, applyBatch: into.Apply, keyPrefix: prefix, batch: engine.NewBatch(),
			mvccLoader: mvcc.NewBulkLoadIndexer(prefix), checkpointWriter: checkpoint,
		}
		c.keepLeaseCheckpoints = f.keepLeaseCheckpoints
		defer c.checkpointWG.Wait()
		if c.metadata, err = readSnapshotMetadata(tx); err != nil {
			return err
		}
		if bump > 0 {
			c.metadata.Revision += int64(bump)
			c.metadata.Compaction.ScheduledRev = c.metadata.Revision
		}
		sources, err := f.splitBucketRows(tx, tx.Bucket(keyBucketName), runtime.GOMAXPROCS(0))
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
		if f.missingLeaseKeyCount, err = c.detachKeysFromMissingLeases(tx); err != nil {
			return fmt.Errorf("detach keys from missing leases: %w", err)
		}
		rev = c.mvccLoader.Rev(c.metadata.Compaction)
		f.copiedContentDigest = contentDigest(c.keysDigest.Load())
		f.copiedLeaseCheckpoints = c.copiedLeaseCheckpoints
		return f.copiedContentDigest.addMetadata(tx, c.metadata, f.keepLeaseCheckpoints)
	})
	return rev, err
}

// SetFeatureLevel sets the highest feature level that the rows from CopyToEngine and ExportRows may require. Below
// state.FeatureLevelLeaseCheckpoints, and by default, they omit the remaining TTLs of leases.
func (f *File) SetFeatureLevel(l state.FeatureLevel) {
	f.keepLeaseCheckpoints = l >= state.FeatureLevelLeaseCheckpoints
}

// CopiedFeatureLevel returns the feature level that the rows from the last CopyToEngine require.
func (f *File) CopiedFeatureLevel() state.FeatureLevel {
	if f.copiedLeaseCheckpoints {
		return state.FeatureLevelLeaseCheckpoints
	}
	return state.FeatureLevelInitial
}

// MissingLeaseKeyCount returns the number of keys that the last CopyToEngine copied without their lease, because
// the lease is not in the file.
func (f *File) MissingLeaseKeyCount() int { return f.missingLeaseKeyCount }

func (f *File) withReadTx(read func(tx *bbolt.Tx) error) error {
	err := runWithFaultRecovery(func() error { return f.db.View(read) })
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	return nil
}

func readSnapshotMetadata(tx *bbolt.Tx) (SnapshotMetadata, error) {
	c, err := readMetaBucket(tx)
	if err == nil {
		newest, _ := tx.Bucket(keyBucketName).Cursor().Last()
		err = c.advanceRevisionToLastKey(newest)
	}
	return c, err
}

// advanceRevisionToLastKey sets c.Revision to the revision encoded in key, if that is higher. key is the last
// key of etcd's key bucket, or nil if the bucket is empty.
func (c *SnapshotMetadata) advanceRevisionToLastKey(key []byte) error {
	if key == nil {
		return nil
	}
	rev, err := parseMainRevision(key)
	c.Revision = max(c.Revision, rev)
	return err
}

// readMetaBucket reads the SnapshotMetadata fields that are stored in the meta bucket.
func readMetaBucket(tx *bbolt.Tx) (c SnapshotMetadata, err error) {
	meta := tx.Bucket(metaBucketName)
	c.RaftIndex = decodeUint64OrZero(meta.Get(consistentIndexKey))
	c.RaftTerm = decodeUint64OrZero(meta.Get(raftTermKey))
	c.Compaction = mvcc.CompactionState{ScheduledRev: -1, FinishedRev: -1}
	if v := meta.Get(scheduledCompactRevKey); v != nil {
		if c.Compaction.ScheduledRev, err = parseMainRevision(v); err != nil {
			return c, err
		}
	}
	if v := meta.Get(finishedCompactRevKey); v != nil {
		if c.Compaction.FinishedRev, err = parseMainRevision(v); err != nil {
			return c, err
		}
	}
	// A finished compaction must also have been scheduled, so never let ScheduledRev be behind FinishedRev,
	// whatever etcd recorded.
	c.Compaction.ScheduledRev = max(c.Compaction.ScheduledRev, c.Compaction.FinishedRev)
	// Start from the compact revision. The store's revision is never lower, even if compaction has removed
	// the rows of the latest revisions.
	c.Revision = max(c.Compaction.ScheduledRev, 0)
	return c, nil
}

// decodeUint64OrZero decodes an integer from the meta bucket. It returns 0 if the value is missing.
func decodeUint64OrZero(v []byte) uint64 {
	if len(v) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// engineImporter copies a snapshot file into a storage engine: first the key revisions, and then the leases,
// users, roles and compaction state.
type engineImporter struct {
	engine engine.Engine
	// applyBatch writes a batch of metadata rows, such as leases and users. Key revisions are bulk-loaded
	// separately.
	applyBatch       func(*engine.Batch) error
	keyPrefix        engine.KeyPrefix
	metadata         SnapshotMetadata
	batch            *engine.Batch
	mvccLoader       *mvcc.BulkLoadIndexer
	checkpointWriter IndexCheckpointWriter
	// checkpointWG tracks the goroutine that writes the index checkpoint (the saved MVCC key index) after all
	// rows have been read.
	checkpointWG sync.WaitGroup
	// checkpointErr is the result of writing the index checkpoint. It is valid once checkpointWG is done.
	checkpointErr error
	// keysDigest accumulates the contentDigest of etcd's key bucket. Each goroutine that copies a range of
	// the bucket adds the digest of its rows.
	keysDigest atomic.Uint64
	// keepLeaseCheckpoints is set if the remaining TTLs of leases are copied, and copiedLeaseCheckpoints once one was.
	keepLeaseCheckpoints, copiedLeaseCheckpoints bool
}

// flushBatchIfFull writes the batch if it has reached maxCopyBatchBytes.
func (c *engineImporter) flushBatchIfFull() error {
	if c.batch.SizeBytes()+c.batch.Len()*rowOverheadBytes < maxCopyBatchBytes {
		return nil
	}
	return c.flushBatch()
}

func (c *engineImporter) flushBatch() error {
	if err := c.applyBatch(c.batch); err != nil {
		return fmt.Errorf("write rows to the storage engine: %w", err)
	}
	c.batch.Reset()
	return nil
}

// rowsPerContextCheck is how many rows are copied between checks of the context.
const rowsPerContextCheck = 10_000

// copyKeys copies the keys and their history into the engine, using all CPUs. If the restore uses
// --bump-revision, it also writes a placeholder row with an empty key at the new revision, as etcdutl does.
func (c *engineImporter) copyKeys(ctx context.Context, sources []rowIterator, bumped bool) error {
	if bumped {
		sources = append(sources, func(fn func(k, v []byte) error) error {
			return fn(appendRevision(nil, c.metadata.Revision), nil)
		})
	}
	var remaining atomic.Int64
	remaining.Store(int64(len(sources)))
	parts := make([]engine.LoadPartition, len(sources))
	for i, rows := range sources {
		sorted := c.mvccLoader.AddPart()
		parts[i] = func(put func(key, value []byte) error) error {
			err := runWithFaultRecovery(func() error { return c.copyPartition(ctx, rows, sorted, put) })
			if err == nil && remaining.Add(-1) == 0 {
				// All rows have been read, so write the index checkpoint while the engine makes the last rows
				// durable.
				c.checkpointWG.Go(c.writeIndexCheckpoint)
			}
			return err
		}
	}
	if err := c.engine.BulkLoad(engine.RevisionsSpace, parts...); err != nil {
		return fmt.Errorf("load keys into the storage engine: %w", err)
	}
	return nil
}

func (c *engineImporter) copyPartition(
	ctx context.Context, rows rowIterator, sorted *mvcc.BulkLoadPart, put func(key, value []byte) error,
) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	key := c.keyPrefix.NewKey()
	n := 0
	prefix := len(key)
	var sum contentDigest
	err := rows(func(k, v []byte) error {
		if n++; n%rowsPerContextCheck == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		sum.addRow(keyBucketName, k, v)
		key = append(key[:prefix], k...)
		if err := sorted.AddRow(key, v); err != nil {
			return err
		}
		return put(key, v)
	})
	sorted.Finish()
	c.keysDigest.Add(uint64(sum))
	return err
}

// writeIndexCheckpoint saves the MVCC key index, which speeds up the member's first start.
//
// Generating the checkpoint also collects the lease IDs for findMissingLeaseIDs. It is therefore generated
// and discarded even when it is not saved, which is the case if the caller wants none or a compaction is
// unfinished.
func (c *engineImporter) writeIndexCheckpoint() {
	checkpoint := c.checkpointWriter
	if to := c.metadata.Compaction; checkpoint == nil || to.ScheduledRev != to.FinishedRev {
		checkpoint = func(write func(io.WriterAt) error) error { return write(discardWriterAt{}) }
	}
	c.checkpointErr = checkpoint(func(w io.WriterAt) error {
		return c.mvccLoader.WriteCheckpoint(w, state.BootstrapEntry, c.metadata.Compaction)
	})
	if errors.Is(c.checkpointErr, mvcc.ErrKeyHistoryTooLarge) {
		c.checkpointErr = nil
	}
}

// discardWriterAt discards everything that is written to it.
type discardWriterAt struct{}

func (discardWriterAt) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// copyMetadata copies the compaction state, the leases, the users and the roles into the engine.
func (c *engineImporter) copyMetadata(tx *bbolt.Tx) error {
	c.metadata.Compaction.WriteToBatch(c.batch, c.keyPrefix)
	for _, rows := range []func(*bbolt.Tx) error{c.copyLeases, c.copyAuth} {
		if err := rows(tx); err != nil {
			return err
		}
	}
	return c.flushBatch()
}

func (c *engineImporter) copyLeases(tx *bbolt.Tx) error {
	b := tx.Bucket(leaseBucketName)
	if b == nil {
		return nil
	}
	return b.ForEach(func(k, v []byte) error {
		l, err := parseLease(k, v)
		if err != nil {
			return err
		}
		if !c.keepLeaseCheckpoints {
			l.RemainingTTLSeconds = 0
		}
		c.copiedLeaseCheckpoints = c.copiedLeaseCheckpoints || l.RemainingTTLSeconds != 0
		l.WriteToBatch(c.batch, c.keyPrefix)
		return c.flushBatchIfFull()
	})
}
