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

// Backend is this member's replica of one keyspace. All methods are safe for concurrent use and enforce their
// own timeouts. They return errors from state, lease, mvcc and replica, or the context's error.
type Backend interface {
	// Propose returns the result of a command once it is committed and applied. After an error, it is unknown
	// whether the command takes effect.
	Propose(ctx context.Context, c state.Command) (r state.CommandResult, term uint64, err error)
	// ProposeAsync is the asynchronous form of Propose. receiver gets the outcome exactly once. The caller
	// allocates w and can abandon the proposal with w.Cancel.
	ProposeAsync(w *replica.ProposalWaiter, c state.Command, receiver replica.ReplyReceiver) error
	// ReadBarrier blocks until Keyspace contains every write that any member acknowledged before the call.
	ReadBarrier(ctx context.Context) error
	// CanReadNow reports whether ReadBarrier would return immediately.
	CanReadNow() bool
	// Keyspace returns the current state. Installing a Raft snapshot replaces the state, so call Keyspace
	// once per request, after ReadBarrier.
	Keyspace() *state.Keyspace
	// IsCaughtUp reports whether Keyspace contains every write that this member has ever acknowledged. After a
	// restart, that takes a moment and requires a leader.
	IsCaughtUp() bool
	// CaughtUp returns a channel that is closed when IsCaughtUp becomes true.
	CaughtUp() <-chan struct{}
	Hub() *watch.Hub
	// Info returns the keyspace's catalog entry.
	Info() *state.KeyspaceInfo
	// Defragment releases unused space to the operating system.
	Defragment() error
	Status() replica.Status
	// LastLogPosition returns the index and term of the last entry in this member's Raft log, committed or not.
	LastLogPosition() (index, term uint64)
	// ChangeMembers proposes a membership change and returns the member list once this member has applied it.
	ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error)
	MoveLeader(ctx context.Context, target uint64) error
	// MemberFeatureLevels asks every member for the highest feature level it supports. FinishUpgrade raises the
	// cluster to the newest feature level.
	MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels
	FinishUpgrade(ctx context.Context) (state.FeatureLevel, error)
	// RenewLease and LeaseRemaining are forwarded to the leader, whose clock decides when leases expire.
	RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error)
	LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error)
	// TryRenewLease is the non-blocking form of RenewLease. ok is false if the renewal would block.
	TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool)
	// LeaderChanged returns a channel that is closed when the leader changes.
	LeaderChanged() <-chan struct{}
}

// Keyspaces manages all keyspaces except the default one, across all Raft groups. It is safe for
// concurrent use.
type Keyspaces interface {
	admin.KeyspaceCatalog
	// BackendFor returns the backend for a keyspace that is Ready.
	BackendFor(k *state.Keyspace) Backend
	// LastDeletion returns a value that changes whenever a keyspace is deleted, or 0 if none ever was.
	LastDeletion() uint64
}
