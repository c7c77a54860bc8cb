package state

import (
	"context"
	"errors"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

const (
	// defaultMaxTombstonesPerBatch is the default of Options.MaxTombstonesPerBatch. Writing this many
	// tombstones takes a few milliseconds.
	defaultMaxTombstonesPerBatch = 4096
	// PendingDeleteRetryInterval is the delay before retrying a read that failed with mvcc.ErrDeletePending.
	PendingDeleteRetryInterval = 10 * time.Millisecond
)

// RetryWhileDeletePending calls read repeatedly while it fails with mvcc.ErrDeletePending, that is, until a large
// delete has written its tombstones. The apply goroutine must keep calling BackgroundStep in the meantime.
func (k *Keyspace) RetryWhileDeletePending(ctx context.Context, read func() error) error {
	for {
		if err := read(); !errors.Is(err, mvcc.ErrDeletePending) {
			return err
		}
		// The large delete never finishes if the keyspace is deleted or the engine is closed, so stop
		// retrying in both cases.
		if k.IsDeleted() {
			return ErrKeyspaceNotFound
		}
		// This read only detects whether the storage engine has been closed; the value is not used.
		if _, _, err := k.engine.Get(engine.MetaSpace, rowKey(k.keyPrefix, appliedIndexRowName)); err != nil {
			return err
		}
		select {
		case <-time.After(PendingDeleteRetryInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// FinishLargeDeletes writes all tombstones that large deletes have left to the background. It is for callers
// that use Apply without BackgroundStep.
func (m *Machine) FinishLargeDeletes() error {
	for _, k := range slices.Concat([]*Keyspace{m.Keyspace}, m.Keyspaces(), m.SoftDeletedKeyspaces()) {
		for k.HasKeyStore() && k.KV().HasPendingDeletes() {
			if err := k.KV().LargeDeleteStep(defaultMaxTombstonesPerBatch); err != nil {
				return err
			}
			if k.id != DefaultKeyspace {
				k.setRowBytes(k.KV().RowBytes())
			}
		}
	}
	return nil
}

// LeaseKeys returns the sorted keys of a lease. Unlike lease.Registry.AttachedKeys, it omits keys that are
// already deleted but whose tombstones are still being written in the background.
func (k *Keyspace) LeaseKeys(id lease.ID) [][]byte {
	if !k.KV().HasPendingDeletes() {
		return k.leases.AttachedKeys(id)
	}
	return slices.DeleteFunc(k.leases.AttachedKeys(id), func(key []byte) bool { return !k.isKeyAttachedToLease(key, id) })
}

// isKeyAttachedToLease reports whether key exists and is attached to the lease.
func (k *Keyspace) isKeyAttachedToLease(key []byte, id lease.ID) bool {
	return k.KV().LeaseOf(key) == int64(id)
}
