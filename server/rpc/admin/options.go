package admin

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"

	"google.golang.org/protobuf/proto"
)

// Options holds the dependencies and limits of the services.
type Options struct {
	DefaultServer DefaultKeyspaceServer
	// Backend is the replica of the default keyspace.
	Backend Backend
	// Catalog manages the keyspaces. It may be nil if the options are used only for the Upgrades service.
	Catalog KeyspaceCatalog
	// QuotaBytes is the storage quota of the member. A negative value disables the quota.
	QuotaBytes int64
	// MaxMessageBytes is the size of the largest message that a client may send.
	MaxMessageBytes int
	// MaxTxnOps is the maximum number of operations in one branch of a transaction.
	MaxTxnOps int
	// IsAutoCompacted reports whether the member compacts a keyspace automatically. It may be nil.
	IsAutoCompacted func(*state.KeyspaceInfo) bool
	// Intake receives the snapshots of imports, restores and replicas.
	Intake *intake.Intake
}

// DefaultKeyspaceServer is the API server of the default keyspace, which hosts the services. It is safe for concurrent
// use. Unless noted otherwise, its errors are gRPC status errors.
type DefaultKeyspaceServer interface {
	// IdentifyCaller returns the caller's identity. Its error is not a gRPC status error; convert it with
	// rpcerr.ToGRPC.
	IdentifyCaller(ctx context.Context) (auth.Identity, error)
	// RequireAdmin returns an error unless the caller is a cluster administrator.
	RequireAdmin(ctx context.Context) error
	// RequiresAdminCA reports whether --admin-trusted-ca-file is set and the RPC in ctx is one that only
	// cluster administrators may call.
	RequiresAdminCA(ctx context.Context) bool
	// WithIdentityCache returns a context that caches the caller's identity, so that a long-running RPC stays
	// authenticated after its auth token expires.
	WithIdentityCache(ctx context.Context) context.Context
	// CheckPasswordHash rejects a password hash that would be too expensive to verify.
	CheckPasswordHash(user string, hash []byte) error
	// CheckNoSpaceAlarm rejects a request that adds data while a NOSPACE alarm is active.
	CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error

	// KeyspaceForRead returns the default keyspace. Unless serializable is set, the read is linearizable.
	KeyspaceForRead(ctx context.Context, serializable bool) (*state.Keyspace, error)
	// ResponseFromProposalResult converts the result of Backend.Propose into the client's response, and counts a failed
	// proposal in the metrics.
	ResponseFromProposalResult(result state.CommandResult, err error) (proto.Message, error)
	// ActivityCounter returns a counter that grows with every client message and every applied Raft entry. An
	// import slows down while the counter grows, because those requests queue behind its entries.
	ActivityCounter() uint64

	// TenantServerFor returns the API server of a keyspace, which must be ready to serve requests.
	TenantServerFor(k *state.Keyspace) TenantServer
	// ResolveTenantServer returns the API server of the named keyspace. It catches up with the leader before it
	// reports that the keyspace does not exist.
	ResolveTenantServer(ctx context.Context, name string) (TenantServer, error)
}

// TenantServer is the API server of a keyspace other than the default one. It is safe for concurrent use, and
// its errors are gRPC status errors.
type TenantServer interface {
	Backend() Backend
	// QuotaBytes returns the effective quota of the keyspace, which is negative if there is none.
	QuotaBytes() int64
	// IsBelowQuota reports whether the keyspace can accept more data.
	IsBelowQuota() bool
	// RequireAdmin returns an error unless the keyspace accepts the caller's certificate and the caller
	// has full permissions in the keyspace.
	RequireAdmin(ctx context.Context) error
	// RestoreLock returns a semaphore with one slot, which is held while the tenant restores the keyspace
	// through this member.
	RestoreLock() chan struct{}
	// ExportSnapshot streams a snapshot of the keyspace. It may wait for other exports, and calls recheck after
	// that wait to authorize the caller again.
	ExportSnapshot(ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error) error
}

// Backend is the local replica of one keyspace. It is a subset of service.Backend, which documents the
// methods.
type Backend interface {
	Propose(ctx context.Context, c state.Command) (r state.CommandResult, term uint64, err error)
	ReadBarrier(ctx context.Context) error
	Keyspace() *state.Keyspace
	Hub() *watch.Hub
	Info() *state.KeyspaceInfo
	Status() raftgroup.Status
	MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels
	FinishUpgrade(ctx context.Context) (state.FeatureLevel, error)
}

// KeyspaceCatalog manages all keyspaces except the default one, across all Raft groups. It is safe for concurrent
// use.
type KeyspaceCatalog interface {
	// FindKeyspace returns the named keyspace, or nil if this member does not know it. The keyspace can serve
	// requests only if its IsServable method returns true.
	FindKeyspace(name string) *state.Keyspace
	// Keyspaces returns all keyspaces that this member knows, including those that cannot serve requests.
	Keyspaces() []*state.Keyspace
	// CatalogEntry returns the keyspace's record in the cluster-wide catalog, which holds its ID, name and
	// settings.
	CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo
	// OriginalKeyspaceID returns the ID with which a keyspace was created. Unlike the current ID, it does not
	// change when the keyspace moves to another Raft group.
	OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID
	// AwaitKeyspace blocks until this member has applied all changes made to the named keyspace before the call.
	AwaitKeyspace(ctx context.Context, name string) error
	// CreateKeyspace creates a keyspace. The member chooses the ID and the Raft group.
	CreateKeyspace(ctx context.Context, identity auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error)
	// DeleteKeyspace deletes a keyspace permanently.
	DeleteKeyspace(ctx context.Context, identity auth.Identity, id state.KeyspaceID) error
	// SoftDeleteKeyspace deletes a keyspace but keeps its data, so that UndeleteKeyspace can bring it back
	// until the returned time. A zero time means that the keyspace cannot be undeleted.
	SoftDeleteKeyspace(ctx context.Context, identity auth.Identity, id state.KeyspaceID) (until time.Time, err error)
	UndeleteKeyspace(ctx context.Context, identity auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error)
	// PurgeKeyspace permanently deletes a soft-deleted keyspace.
	PurgeKeyspace(ctx context.Context, id state.KeyspaceID) error
	// SoftDeletedKeyspaces returns the soft-deleted keyspaces in the order of their deletion.
	SoftDeletedKeyspaces() []raftgroup.SoftDeletedKeyspace
	// LastDeletion returns the ID and the last known revision of the keyspace that was last deleted under a name, or
	// zeros if there is no record of one.
	LastDeletion(name string) (id state.KeyspaceID, rev int64)
	// BeginImport marks an import of the named keyspace as running on this member, and must be called before
	// CreateKeyspace. Calling end removes the mark; if the import is incomplete by then, the cluster soon
	// deletes the keyspace.
	BeginImport(name string) (end func())
	// BeginRestore creates a staging keyspace that will replace the named one. ProposeImport loads the data
	// into it.
	BeginRestore(ctx context.Context, identity auth.Identity, name string) (*state.Keyspace, error)
	// FinishRestore replaces the original keyspace with the staging keyspace k.
	FinishRestore(ctx context.Context, identity auth.Identity, k *state.Keyspace) error
	// AbortRestore discards the staging keyspace k and leaves the original unchanged.
	AbortRestore(ctx context.Context, k *state.Keyspace) error
	// MoveKeyspace moves a keyspace to the target group and returns when the move is complete.
	MoveKeyspace(ctx context.Context, identity auth.Identity, name string, to state.GroupID) error
	// ProposeImport proposes a command that adds rows to an imported keyspace or finishes the import, and
	// waits until it is applied.
	ProposeImport(ctx context.Context, identity auth.Identity, k *state.Keyspace, c state.Command) error

	// AddGroup adds a Raft group and returns when it is ready for use.
	AddGroup(ctx context.Context, identity auth.Identity) (raftgroup.GroupStatus, error)
	GroupStatus() []raftgroup.GroupStatus
}
