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
	// maxDeletedKeys is the default of Options.MaxDeletedKeys. Their rows take a few milliseconds.
	maxDeletedKeys = 4096
	// DeletePause is the time between two tries of a read that has failed with mvcc.ErrDeleting.
	DeletePause = 10 * time.Millisecond
)

// RetryWhileDeleting calls read until it no longer fails with mvcc.ErrDeleting. Another goroutine has
// to call Step meanwhile.
func (k *Keyspace) RetryWhileDeleting(ctx context.Context, read func() error) error {
	for {
		if err := read(); !errors.Is(err, mvcc.ErrDeleting) {
			return err
		}
		// If the keyspace is deleted or the engine is closed, the delete never ends.
		if k.Gone() {
			return ErrKeyspaceNotFound
		}
		if _, _, err := k.engine.Get(engine.Meta, rowKey(k.prefix, rowApplied)); err != nil { // any row will do
			return err
		}
		select {
		case <-time.After(DeletePause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// FinishDeletes writes all rows that large deletes lack. It is for callers of Apply that do not call Step.
func (m *Machine) FinishDeletes() error {
	for _, k := range slices.Concat([]*Keyspace{m.Keyspace}, m.Keyspaces(), m.Retired()) {
		for k.HasKeys() && k.kv.Deleting() {
			if err := k.kv.DeleteStep(maxDeletedKeys); err != nil {
				return err
			}
			if k.id != DefaultKeyspace {
				k.count(k.kv.RowBytes())
			}
		}
	}
	return nil
}

// LeaseKeys returns the keys of a lease, sorted. The registry may have more: the keys of a large delete
// stay there until their rows are written.
func (k *Keyspace) LeaseKeys(id lease.ID) [][]byte {
	if !k.kv.Deleting() {
		return k.leases.Keys(id)
	}
	return slices.DeleteFunc(k.leases.Keys(id), func(key []byte) bool { return !k.hasLease(key, id) })
}

// hasLease tells whether a key is there, and has this lease.
func (k *Keyspace) hasLease(key []byte, id lease.ID) bool { return k.kv.LeaseOf(key) == int64(id) }
