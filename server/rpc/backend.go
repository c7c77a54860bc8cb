package rpc

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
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

// Keyspaces are all keyspaces of the cluster except for the default one, in all groups. All methods may
// run concurrently.
type Keyspaces interface {
	// Find returns the keyspace with a name; nil: this member does not know it. Keyspaces returns all
	// that this member knows. A keyspace can be used only if it is Ready.
	Find(name string) *state.Keyspace
	Keyspaces() []*state.Keyspace
	// InfoOf returns what the catalogue says about a keyspace.
	InfoOf(k *state.Keyspace) *state.KeyspaceInfo
	// Origin returns the first ID that a keyspace had. It stays the same when the keyspace moves.
	Origin(id state.KeyspaceID) state.KeyspaceID
	// In returns the backend for a keyspace that is Ready.
	In(k *state.Keyspace) Backend
	// Await returns when this member knows all changes that were made to a keyspace before the call.
	Await(ctx context.Context, name string) error
	// Create makes a keyspace. The member chooses the ID and the group.
	Create(ctx context.Context, by auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error)
	// Delete deletes a keyspace for good.
	Delete(ctx context.Context, by auth.Identity, id state.KeyspaceID) error
	// Retire deletes a keyspace so that Revive can bring it back until the returned time. If the time is
	// zero, the keyspace cannot come back.
	Retire(ctx context.Context, by auth.Identity, id state.KeyspaceID) (until time.Time, err error)
	Revive(ctx context.Context, by auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error)
	// Purge ends the time in which a deleted keyspace can come back.
	Purge(ctx context.Context, id state.KeyspaceID) error
	// Retired returns the deleted keyspaces that can come back, the first deleted one first.
	Retired() []replica.RetiredKeyspace
	// LastDeletion changes with each deletion of a keyspace. 0: there was none.
	LastDeletion() uint64
	// BeginImport has to be called before Create for a keyspace that this member fills. If the keyspace
	// is not complete when end is called, it is deleted soon.
	BeginImport(name string) (end func())
	// BeginRestore makes the keyspace that is to replace the one with a name. ProposeFor fills it, and
	// FinishRestore puts it in place. AbandonRestore gives it up, and the other one is as it was.
	BeginRestore(ctx context.Context, by auth.Identity, name string) (*state.Keyspace, error)
	FinishRestore(ctx context.Context, by auth.Identity, k *state.Keyspace) error
	AbandonRestore(ctx context.Context, k *state.Keyspace) error
	// Move returns when the keyspace is in the group.
	Move(ctx context.Context, by auth.Identity, name string, to state.GroupID) error
	// ProposeFor proposes a command that fills or opens a keyspace, and waits until it is applied.
	ProposeFor(ctx context.Context, by auth.Identity, k *state.Keyspace, c state.Command) error

	// AddGroup adds a group that can be used when the call returns.
	AddGroup(ctx context.Context, by auth.Identity) (replica.GroupStatus, error)
	GroupStatus() []replica.GroupStatus
}
