package raftgroup

import (
	"context"
	"fmt"
	"time"
)

const (
	walPollInterval = 5 * time.Millisecond
	maxWALWait      = 7 * time.Second
)

// LogView is what AwaitWAL needs of a group. It is safe for concurrent use.
type LogView interface {
	Status() Status
	LastLogPosition() (index, term uint64)
}

// AwaitWAL returns once this member's WAL has reached the entries that it had applied before the call. A health check
// needs that besides a linearizable read, which succeeds even while the member's disk is of no use for a quorum.
func AwaitWAL(ctx context.Context, g LogView) error {
	ctx, cancel := context.WithTimeout(ctx, maxWALWait)
	defer cancel()
	applied := g.Status().AppliedIndex
	for {
		if last, _ := g.LastLogPosition(); last >= applied {
			return nil
		}
		select {
		case <-time.After(walPollInterval):
		case <-ctx.Done():
			return fmt.Errorf("wait for the WAL's fsync: %w", ctx.Err())
		}
	}
}
