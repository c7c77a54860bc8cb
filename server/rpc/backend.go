package rpc

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Backend is this member as the clients of one keyspace see it. All methods may run concurrently, and
// limit their own time. They return errors of state, lease, mvcc and replica, or the context's error.
type Backend interface {
	// Propose returns the result of a command after it was committed and applied. An error means that
	// the outcome is unknown.
	Propose(ctx context.Context, c state.Command) (r state.Result, term uint64, err error)
	// ProposeThen is like Propose, but does not wait. The receiver gets the outcome exactly once. The
	// caller provides w, and may give the proposal up with w.End.
	ProposeThen(w *replica.Waiter, c state.Command, receiver replica.Receiver) error
	// ReadBarrier returns when Keyspace has every write that any member has acknowledged before the
	// call.
	ReadBarrier(ctx context.Context) error
	// CanReadNow says whether ReadBarrier would return at once.
	CanReadNow() bool
	// Keyspace returns the current state. A snapshot from another member replaces it. So get it once
	// for each request, after the ReadBarrier.
	Keyspace() *state.Keyspace
	// Current tells whether Keyspace has everything that this member has ever acknowledged. After a
	// start, this takes a moment and needs a leader.
	Current() bool
	// BecomesCurrent returns a channel that is closed when Current becomes true.
	BecomesCurrent() <-chan struct{}
	Hub() *watch.Hub
	// Info returns what the catalogue says about the keyspace.
	Info() *state.KeyspaceInfo
	// Defragment gives unused space back to the operating system.
	Defragment() error
	Status() replica.Status
	// LogEnd returns the last entry of this member's own log, committed or not.
	LogEnd() (index, term uint64)
	// ChangeMembers returns the members when the change is applied here.
	ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error)
	MoveLeader(ctx context.Context, target uint64) error
	// MemberLevels asks all members which level they know, and FinishUpgrade brings the
	// cluster to the newest one.
	MemberLevels(ctx context.Context) []state.MemberLevel
	FinishUpgrade(ctx context.Context) (state.Level, error)
	// RenewLease and LeaseRemaining ask the leader. Leases expire by the leader's clock.
	RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error)
	LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error)
	// RenewLeaseAtOnce is like RenewLease, but never waits. ok is false if it would have to.
	RenewLeaseAtOnce(id lease.ID) (ttlSeconds int64, ok bool)
	// LeaderChanged returns a channel that is closed when the leader changes.
	LeaderChanged() <-chan struct{}
}

// Keyspaces manages all keyspaces except the default one, across all Raft groups. It is safe for
// concurrent use.
type Keyspaces interface {
	admin.Catalog
	// In returns the backend for a keyspace that is Ready.
	In(k *state.Keyspace) Backend
	// LastDeletion changes with each deletion of a keyspace. 0: there was none.
	LastDeletion() uint64
}
