package etcdsnap

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// In an etcd database, a key may refer to a lease that does not exist. etcd serves such a key: it never
// expires, and TimeToLive reports that the lease was not found. MetaStore writes a key and its lease in the
// same batch, and a member refuses to start if a lease is missing. Such a key is therefore copied without its
// lease.

// detachKeysFromMissingLeases finds the copied keys whose lease is not in the snapshot file and rewrites them without
// a lease. It returns the number of such keys.
func (c *engineImporter) detachKeysFromMissingLeases(tx *bbolt.Tx) (keys int, err error) {
	missing := c.findMissingLeaseIDs(tx)
	if len(missing) == 0 {
		return 0, nil
	}
	rows, err := c.keysWithLeases(missing)
	if err != nil {
		return 0, err
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if err := c.detachKeyFromLease(rows[key]); err != nil {
			return 0, fmt.Errorf("key %q: %w", key, err)
		}
		if err := c.flushBatchIfFull(); err != nil {
			return 0, err
		}
	}
	if err := c.flushBatch(); err != nil {
		return 0, err
	}
	return len(rows), c.rewriteIndexCheckpoint()
}

func (c *engineImporter) findMissingLeaseIDs(tx *bbolt.Tx) map[int64]bool {
	b := tx.Bucket(leaseBucketName)
	missing := map[int64]bool{}
	for id := range c.mvccLoader.SampleKeyByLease() {
		if b == nil || b.Get(leaseKey(lease.ID(id))) == nil {
			missing[id] = true
		}
	}
	return missing
}

// keysWithLeases finds the live keys that are attached to one of the given leases. It maps each such key to
// the storage engine key of its latest revision.
func (c *engineImporter) keysWithLeases(leases map[int64]bool) (map[string][]byte, error) {
	attached := map[string][]byte{}
	return attached, c.forEachCopiedRow(func(key, row []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(row, &kv); err != nil {
			return fmt.Errorf("row %x: %w: %w", key, err, engine.ErrCorrupt)
		}
		if tombstone := len(key) > len(c.keyPrefix.NewKey())+encodedRevisionBytes; tombstone || !leases[kv.Lease] {
			delete(attached, string(kv.Key))
		} else {
			attached[string(kv.Key)] = bytes.Clone(key)
		}
		return nil
	})
}

func (c *engineImporter) forEachCopiedRow(fn func(key, row []byte) error) error {
	prefix := c.keyPrefix.NewKey()
	return c.engine.Scan(engine.RevisionsSpace, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
		err := fn(key, row)
		return err == nil, err
	})
}

// detachKeyFromLease clears the lease ID of the row with the given engine key, and adds the updated row to
// the batch.
func (c *engineImporter) detachKeyFromLease(key []byte) error {
	row, ok, err := c.engine.Get(engine.RevisionsSpace, key)
	if err != nil || !ok {
		return fmt.Errorf("read row %x: %w", key, err)
	}
	if row, err = withoutLease(row); err == nil {
		c.batch.Put(engine.RevisionsSpace, key, row)
	}
	return err
}

func withoutLease(row []byte) ([]byte, error) {
	var kv mvccpb.KeyValue
	if err := proto.Unmarshal(row, &kv); err != nil {
		return nil, err
	}
	kv.Lease = 0
	return proto.Marshal(&kv)
}

// rewriteIndexCheckpoint regenerates the index checkpoint (the saved MVCC key index), which is out of date
// after keys have been detached from their leases.
func (c *engineImporter) rewriteIndexCheckpoint() error {
	c.mvccLoader = mvcc.NewBulkLoadIndexer(c.keyPrefix)
	part := c.mvccLoader.AddPart()
	if err := c.forEachCopiedRow(part.AddRow); err != nil {
		return err
	}
	part.Finish()
	c.writeIndexCheckpoint()
	return c.checkpointErr
}
