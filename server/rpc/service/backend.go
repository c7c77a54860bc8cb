package service

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Backend is this member's replica of one keyspace. All methods are safe for concurrent use and enforce their
// own timeouts. They return errors from state, lease, mvcc and replica, or the context's error.
type Backend interface {
	// Propose proposes a command through Raft and returns its result once it is committed and applied. After
	// an error, it is unknown whether the command takes effect.
	Propose(ctx context.Context, c state.Command) (r state.CommandResult, term uint64, err error)
	// ProposeAsync is the asynchronous form of Propose. It passes the outcome to receiver exactly once. The
	// caller allocates w, and can stop waiting for the proposal by calling w.Cancel.
	ProposeAsync(w *raftgroup.ProposalWaiter, c state.Command, receiver raftgroup.ReplyReceiver) error
	// ReadBarrier blocks until Keyspace contains every write that any member acknowledged before the call.
	ReadBarrier(ctx context.Context) error
	// CanReadNow reports whether ReadBarrier would return immediately.
	CanReadNow() bool
	// Keyspace returns the keyspace's current state machine. Installing a Raft snapshot replaces the state
	// machine, so call Keyspace once per request, after ReadBarrier.
	Keyspace() *state.Keyspace
	// IsCaughtUp reports whether Keyspace contains every write that this member has ever acknowledged. After
	// a restart, it is false until the member has heard from a leader and applied those writes again.
	IsCaughtUp() bool
	// CaughtUp returns a channel that is closed when IsCaughtUp becomes true.
	CaughtUp() <-chan struct{}
	Hub() *watch.Hub
	// Info returns the keyspace's catalog entry, which holds its ID, name and settings.
	Info() *state.KeyspaceInfo
	// Defragment releases unused space to the operating system.
	Defragment() error
	Status() raftgroup.Status
	// LastLogPosition returns the index and term of the last entry in this member's Raft log, committed or not.
	LastLogPosition() (index, term uint64)
	// ChangeMembers proposes a membership change and returns the member list once this member has applied it.
	ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error)
	MoveLeader(ctx context.Context, target uint64) error
	// MemberFeatureLevels asks every member for the highest feature level that it supports.
	MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels
	// FinishUpgrade raises the cluster to the newest feature level.
	FinishUpgrade(ctx context.Context) (state.FeatureLevel, error)
	// RenewLeases renews leases, and returns their TTLs, with 0 for a lease that does not exist. It is forwarded to the
	// leader, whose clock decides when leases expire.
	RenewLeases(ctx context.Context, ids []lease.ID) (ttlSeconds []int64, err error)
	// LeaseRemaining returns the time until a lease expires. It is forwarded to the leader too.
	LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error)
	// TryRenewLease is the non-blocking form of RenewLeases. ok is false if the renewal would block.
	TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool)
	// LeaderChanged returns a channel that is closed when the leader or Status.ServingState changes.
	LeaderChanged() <-chan struct{}
}

// Limits says how much of the member a keyspace may use. It is safe for concurrent use. A negative limit means none.
type Limits interface {
	QuotaBytes() int64
	// DefersNoSpaceAlarm reports whether a request over the quota is rejected without raising the alarm.
	DefersNoSpaceAlarm() bool
	// BudgetID returns the ID under which the memory budgets track the keyspace.
	BudgetID() uint32
	// MaxScannedKeys limits the keys that the ranges of a write transaction cover.
	MaxScannedKeys() int64
	// MaxAuthStoreBytes limits the size of all users and roles.
	MaxAuthStoreBytes() int
	// PasswordHashSlots returns how many of the member's concurrent password hashes may be the keyspace's.
	PasswordHashSlots(ofMember int) int
	// SnapshotSemaphore limits the concurrent snapshots of the caller in ctx.
	SnapshotSemaphore(ctx context.Context) chan struct{}
	// AdmitWatcher reports whether the caller may create another watcher.
	AdmitWatcher(ctx context.Context) bool
	// Throttles reports whether rate limits apply to the caller.
	Throttles(ctx context.Context) bool
	// ThrottleStream waits until the next chunk of a response may be sent, and ChargeStream accounts for it.
	ThrottleStream(ctx context.Context) error
	ChargeStream(ctx context.Context, sentBytes int)
}

// ClusterView is what a keyspace's clients see of the member and of other keyspaces. It is safe for concurrent use.
type ClusterView interface {
	// SetStatusHeaders and ExtendStatus add to a Status response.
	SetStatusHeaders(ctx context.Context)
	ExtendStatus(resp *pb.StatusResponse)
	// RewriteMembers changes the member list for the caller in ctx.
	RewriteMembers(ctx context.Context, members []*pb.Member)
	// BeginDefragment reports a defragmentation to the health service, until end is called.
	BeginDefragment() (end func())
	// TopKeyspace returns the only keyspace whose load the caller may sample, or "" for all.
	TopKeyspace(ctx context.Context) string
	// ChangeFeedSources returns own and the other keyspaces whose changes its administrator receives. It first
	// waits until this member has applied all acknowledged writes to the others.
	ChangeFeedSources(ctx context.Context, own *state.Keyspace) ([]changefeed.KeyspaceSource, error)
	// OtherKeyspaces returns the sizes and quotas of the other visible keyspaces.
	OtherKeyspaces() []*metastorepb.KeyspaceUsage
}
