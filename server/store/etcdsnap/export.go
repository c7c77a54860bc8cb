package etcdsnap

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// exportChunkBytes is the approximate size of the rows that ExportRows passes to put in one call.
const exportChunkBytes = 32 << 10

// ExportRows passes the snapshot's data to put in chunks, instead of loading it into an engine as
// CopyToEngine does. put receives the key revisions in order, and batches with the other data (leases, users,
// roles and compaction state), encoded for a keyspace with the given prefix. put must not retain its
// arguments.
func (f *File) ExportRows(prefix engine.KeyPrefix, put func(revisions []mvcc.Row, others *engine.Batch) error) error {
	return f.withReadTx(func(tx *bbolt.Tx) error {
		c := engineImporter{keyPrefix: prefix, batch: engine.NewBatch(), applyBatch: func(b *engine.Batch) error { return put(nil, b) }}
		c.keepLeaseCheckpoints = f.keepLeaseCheckpoints
		var err error
		if c.metadata, err = readSnapshotMetadata(tx); err != nil {
			return err
		}
		c.metadata.Compaction.WriteToBatch(c.batch, prefix)
		if err := c.copyAuth(tx); err != nil {
			return err
		}
		if err := c.copyLeases(tx); err != nil {
			return err
		}
		if err := c.flushBatch(); err != nil {
			return err
		}
		detach, err := f.rowsWithMissingLease(tx)
		if err != nil {
			return err
		}
		f.missingLeaseKeyCount = len(detach)
		return exportKeys(tx, detach, exportChunkBytes, put)
	})
}

// ReadLeasesAndAuth returns the snapshot's leases, users and roles.
func (f *File) ReadLeasesAndAuth() (d KeyspaceData, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		return errors.Join(d.readAuth(tx), f.forEachBucketRow(tx, leaseBucketName, func(k, v []byte) error {
			l, err := parseLease(k, v)
			d.Leases = append(d.Leases, l)
			return err
		}))
	})
	return d, err
}

// ExportRevisions passes the snapshot's key revisions to put, unchanged and in order, in chunks of about
// chunkBytes. put must not retain the rows.
func (f *File) ExportRevisions(chunkBytes int, put func([]mvcc.Row) error) error {
	return f.withReadTx(func(tx *bbolt.Tx) error {
		return exportKeys(tx, nil, chunkBytes, func(rows []mvcc.Row, _ *engine.Batch) error { return put(rows) })
	})
}

// exportKeys passes all rows of etcd's key bucket to put, in chunks. It clears the lease ID of each row whose
// bucket key is in detach.
func exportKeys(tx *bbolt.Tx, detach map[string]bool, chunkBytes int, put func([]mvcc.Row, *engine.Batch) error) error {
	var part []mvcc.Row
	size := 0
	none := engine.NewBatch()
	err := tx.Bucket(keyBucketName).ForEach(func(k, v []byte) error {
		if detach[string(k)] {
			var err error
			if v, err = withoutLease(v); err != nil {
				return fmt.Errorf("revision %x: %w", k, err)
			}
		}
		part = append(part, mvcc.Row{Key: k, Value: v})
		if size += len(k) + len(v); size < chunkBytes {
			return nil
		}
		err := put(part, none)
		part = part[:0]
		size = 0
		return err
	})
	if err != nil || len(part) == 0 {
		return err
	}
	return put(part, none)
}

// rowsWithMissingLease finds the live keys whose lease is not in the file. For each, it returns the encoded
// revision under which the key's latest value is stored in etcd's key bucket.
func (f *File) rowsWithMissingLease(tx *bbolt.Tx) (map[string]bool, error) {
	leases := tx.Bucket(leaseBucketName)
	attached := map[string][]byte{}
	err := tx.Bucket(keyBucketName).ForEach(func(k, v []byte) error {
		if err := f.maybePause(len(k) + len(v)); err != nil {
			return err
		}
		var kv mvccpb.KeyValue
		if err := mvcc.DecodeRow(v, &kv); err != nil {
			return fmt.Errorf("revision %x: %w", k, err)
		}
		if isLeaseMissing(leases, lease.ID(kv.Lease)) {
			attached[string(kv.Key)] = bytes.Clone(k)
		} else if len(attached) > 0 {
			delete(attached, string(kv.Key)) // a later revision has overwritten or deleted the key
		}
		return nil
	})
	rows := make(map[string]bool, len(attached))
	for _, row := range attached {
		rows[string(row)] = true
	}
	return rows, err
}

// isLeaseMissing reports whether id refers to a lease that is not in the lease bucket, which may be nil.
func isLeaseMissing(leases *bbolt.Bucket, id lease.ID) bool {
	if id == 0 {
		return false
	}
	return leases == nil || leases.Get(leaseKey(id)) == nil
}
