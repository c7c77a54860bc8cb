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
	// maxDeletedKeys is the default of Options.MaxTombstonesPerBatch. Writing this many tombstones takes a
	// few milliseconds.
	maxDeletedKeys = 4096
	// DeleteRetryInterval is the delay before retrying a read that failed with mvcc.ErrDeletePending.
	DeleteRetryInterval = 10 * time.Millisecond
)

// RetryWhileDeleting calls read until it no longer fails with mvcc.ErrDeletePending. The apply goroutine must
// keep calling BackgroundStep in the meantime.
func (k *Keyspace) RetryWhileDeleting(ctx context.Context, read func() error) error {
	for {
		if err := read(); !errors.Is(err, mvcc.ErrDeletePending) {
			return err
		}
		// The large delete never finishes if the keyspace is deleted or the engine is closed, so stop
		// retrying in both cases.
		if k.IsDeleted() {
			return ErrKeyspaceNotFound
		}
		if _, _, err := k.engine.Get(engine.Meta, rowKey(k.prefix, rowApplied)); err != nil { // reading any row detects a closed engine
			return err
		}
		select {
		case <-time.After(DeleteRetryInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// FinishDeletes writes all outstanding tombstones of large deletes. It is for callers that use Apply without
// BackgroundStep.
func (m *Machine) FinishDeletes() error {
	for _, k := range slices.Concat([]*Keyspace{m.Keyspace}, m.Keyspaces(), m.SoftDeleted()) {
		for k.HasKeys() && k.kv.HasPendingDeletes() {
			if err := k.kv.DeleteStep(maxDeletedKeys); err != nil {
				return err
			}
			if k.id != DefaultKeyspace {
				k.setRowBytes(k.kv.RowBytes())
			}
		}
	}
	return nil
}

// LeaseKeys returns the sorted keys of a lease. Unlike the registry, it omits keys of a large delete whose
// tombstones are not written yet.
func (k *Keyspace) LeaseKeys(id lease.ID) [][]byte {
	if !k.kv.HasPendingDeletes() {
		return k.leases.Keys(id)
	}
	return slices.DeleteFunc(k.leases.Keys(id), func(key []byte) bool { return !k.hasLease(key, id) })
}

// hasLease reports whether key exists and is attached to the lease.
func (k *Keyspace) hasLease(key []byte, id lease.ID) bool { return k.kv.LeaseOf(key) == int64(id) }
