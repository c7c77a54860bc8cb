package intake

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/server/store/copyspace"
)

// admitRetryInterval is how often a snapshot that waits for others checks the quota again.
const admitRetryInterval = 100 * time.Millisecond

// Admit reserves the quota for a replica's load, which discards oldBytes of rows and then writes newBytes. Unlike an
// import, a load cannot be undone, so its size is checked in advance. If it fits only without the loads that were
// admitted before, Admit waits for their outcome.
func (s *Snapshot) Admit(ctx context.Context, oldBytes, newBytes int64) error {
	if newBytes <= oldBytes {
		s.operation = copyspace.ReplicaResync // the load takes no space from soft-deleted keyspaces
	}
	in := s.intake
	space := s.intake.opts.Space
	for {
		reserved := in.reservedBytes.Load()
		others := max(in.opts.Size().UsedBytes-oldBytes, 0)
		limit := space.DataLimitBytes(s.operation)
		switch {
		case others+newBytes >= limit && others+newBytes < space.QuotaBytes:
			return fmt.Errorf("its %d bytes of keys and history exceed the %d bytes of the members' quota that it may "+
				"fill while soft-deleted keyspaces exist, of which %d are in use; "+
				"raise the members' quota, delete data, or purge deleted keyspaces", newBytes, limit, others)
		case others+newBytes >= limit:
			return fmt.Errorf("its %d bytes of keys and history exceed the members' quota, "+
				"of which %d of %d bytes are in use", newBytes, others, space.QuotaBytes)
		case others+newBytes+reserved < limit && in.reservedBytes.CompareAndSwap(reserved, reserved+newBytes):
			s.reservedBytes = newBytes
			return nil
		}
		select {
		case <-time.After(admitRetryInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// LoadRows calls write, which stores rowBytes of an admitted snapshot, unless the member has run out of space since.
// It then returns state.ErrNoSpaceForKeyspaceCopy.
func (s *Snapshot) LoadRows(rowBytes int64, write func() error) error {
	in := s.intake
	// The rows that the load has discarded may not be reclaimed yet, so only live rows count.
	if err := in.opts.Space.Check(s.operation, in.opts.Size().UsedBytes); err != nil {
		return err
	}
	rowBytes = min(rowBytes, s.reservedBytes)
	s.reservedBytes -= rowBytes
	defer in.reservedBytes.Add(-rowBytes)
	return write()
}

// HasQuotaFor reports whether the member's size is still below the limit of the operation.
func (in *Intake) HasQuotaFor(op copyspace.Operation) bool {
	return in.opts.Size().QuotaUsageBytes() < in.opts.Space.DataLimitBytes(op)
}
