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

// detachMissingLeases removes the leases that are not in the file from the copied keys, and returns the
// number of affected keys.
func (c *copier) detachMissingLeases(tx *bbolt.Tx) (keys int, err error) {
	missing := c.missingLeases(tx)
	if len(missing) == 0 {
		return 0, nil
	}
	rows, err := c.keysWithLeases(missing)
	if err != nil {
		return 0, err
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if err := c.detachLease(rows[key]); err != nil {
			return 0, fmt.Errorf("key %q: %w", key, err)
		}
		if err := c.flushIfFull(); err != nil {
			return 0, err
		}
	}
	if err := c.flush(); err != nil {
		return 0, err
	}
	return len(rows), c.rewriteCheckpoint()
}

func (c *copier) missingLeases(tx *bbolt.Tx) map[int64]bool {
	b, missing := tx.Bucket(bucketLease), map[int64]bool{}
	for id := range c.loader.Attached() {
		if b == nil || b.Get(leaseKey(lease.ID(id))) == nil {
			missing[id] = true
		}
	}
	return missing
}

// keysWithLeases returns the live keys that are attached to one of the leases, each with the engine key of
// its latest row.
func (c *copier) keysWithLeases(leases map[int64]bool) (map[string][]byte, error) {
	attached := map[string][]byte{}
	return attached, c.eachRow(func(key, row []byte) error {
		var kv mvccpb.KeyValue
		if err := proto.Unmarshal(row, &kv); err != nil {
			return fmt.Errorf("row %x: %w: %w", key, err, engine.ErrCorrupt)
		}
		if tombstone := len(key) > len(c.prefix.Key())+revisionBytes; tombstone || !leases[kv.Lease] {
			delete(attached, string(kv.Key))
		} else {
			attached[string(kv.Key)] = bytes.Clone(key)
		}
		return nil
	})
}

func (c *copier) eachRow(fn func(key, row []byte) error) error {
	prefix := c.prefix.Key()
	return c.engine.Scan(engine.Revisions, prefix, engine.PrefixEnd(prefix), func(key, row []byte) (bool, error) {
		err := fn(key, row)
		return err == nil, err
	})
}

// detachLease rewrites a row without its lease.
func (c *copier) detachLease(key []byte) error {
	row, ok, err := c.engine.Get(engine.Revisions, key)
	if err != nil || !ok {
		return fmt.Errorf("read row %x: %w", key, err)
	}
	if row, err = withoutLease(row); err == nil {
		c.batch.Put(engine.Revisions, key, row)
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

// rewriteCheckpoint regenerates the index checkpoint and the stored total row size after rows have changed.
func (c *copier) rewriteCheckpoint() error {
	c.loader = mvcc.NewLoader(c.prefix)
	part := c.loader.Part()
	if err := c.eachRow(part.Add); err != nil {
		return err
	}
	part.End()
	c.loader.StageSize(c.batch, c.contents.Compaction)
	if err := c.flush(); err != nil {
		return err
	}
	c.writeCheckpoint()
	return c.checkpointErr
}
