package admin

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"

	"google.golang.org/protobuf/proto"
)

// Options holds the dependencies and limits of the services.
type Options struct {
	Host Host
	// Backend is the replica of the default keyspace.
	Backend Backend
	// Catalog may be nil for the Upgrades service.
	Catalog Catalog
	// QuotaBytes is the storage quota of the member. A negative value disables the quota.
	QuotaBytes int64
	// MaxMessageBytes is the size of the largest message that a client may send.
	MaxMessageBytes int
	// SnapshotDir holds uploaded snapshots during their import. If it is empty, the system's temporary
	// directory is used.
	SnapshotDir string
}

// Host is the API server of the default keyspace, which hosts the services. It is safe for concurrent
// use. Unless noted otherwise, its errors are gRPC status errors.
type Host interface {
	// Identify returns the caller's identity. Its error still needs rpcerr.ToGRPC.
	Identify(ctx context.Context) (auth.Identity, error)
	// RequireAdmin returns an error unless the caller is a cluster administrator.
	RequireAdmin(ctx context.Context) error
	// RequiresAdminCA reports whether the RPC is subject to --admin-trusted-ca-file.
	RequiresAdminCA(ctx context.Context) bool
	// WithCallerCache returns a context in which the caller stays identified after its token expires.
	WithCallerCache(ctx context.Context) context.Context
	// CheckPasswordHash rejects a password hash that would be too expensive to verify.
	CheckPasswordHash(user string, hash []byte) error
	// CheckNoSpaceAlarm rejects a request that adds data while a NOSPACE alarm is active.
	CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error

	// ReadState returns the default keyspace. Unless serializable is set, the read is linearizable.
	ReadState(ctx context.Context, serializable bool) (*state.Keyspace, error)
	// ProposalResponse converts the result of Backend.Propose into a response, and counts failures.
	ProposalResponse(result state.Result, err error) (proto.Message, error)
	// Activity returns a counter that grows while the member serves requests. Imports are paced by it.
	Activity() uint64

	// Tenant returns the API server of a keyspace that is Ready.
	Tenant(k *state.Keyspace) Tenant
	// AwaitTenant returns the API server of the named keyspace. It catches up with the leader before it
	// reports that the keyspace does not exist.
	AwaitTenant(ctx context.Context, name string) (Tenant, error)
}

// Tenant is the API server of a keyspace other than the default one. It is safe for concurrent use, and
// its errors are gRPC status errors.
type Tenant interface {
	Backend() Backend
	// QuotaBytes returns the effective quota of the keyspace, which is negative if there is none.
	QuotaBytes() int64
	// BelowQuota reports whether the keyspace can accept more data.
	BelowQuota() bool
	// RequireAdmin returns an error unless the keyspace accepts the caller's certificate and the caller
	// has full permissions in the keyspace.
	RequireAdmin(ctx context.Context) error
	// RestoreLock returns a semaphore with one slot, which is held while the tenant restores the keyspace
	// through this member.
	RestoreLock() chan struct{}
	// Export streams a snapshot of the keyspace. It may wait for other exports, and calls recheck after
	// that wait to authorize the caller again.
	Export(ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error) error
}

// Backend is the local replica of one keyspace. It is a subset of rpc.Backend, which documents the
// methods.
type Backend interface {
	Propose(ctx context.Context, c state.Command) (r state.Result, term uint64, err error)
	ReadBarrier(ctx context.Context) error
	Keyspace() *state.Keyspace
	Hub() *watch.Hub
	Info() *state.KeyspaceInfo
	Status() replica.Status
	MemberLevels(ctx context.Context) []state.MemberLevel
	FinishUpgrade(ctx context.Context) (state.Level, error)
}

// Catalog manages all keyspaces except the default one, across all Raft groups. It is safe for concurrent
// use.
type Catalog interface {
	// Find returns the named keyspace, or nil if this member does not know it. Keyspaces returns all
	// keyspaces that this member knows. Only a keyspace that is Ready can serve requests.
	Find(name string) *state.Keyspace
	Keyspaces() []*state.Keyspace
	// InfoOf returns the keyspace's catalog entry.
	InfoOf(k *state.Keyspace) *state.KeyspaceInfo
	// Origin returns the original ID of a keyspace, which does not change when the keyspace moves.
	Origin(id state.KeyspaceID) state.KeyspaceID
	// AwaitKeyspace blocks until this member has applied all changes made to the named keyspace before the call.
	AwaitKeyspace(ctx context.Context, name string) error
	// Create creates a keyspace. The member chooses the ID and the Raft group.
	Create(ctx context.Context, identity auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error)
	// Delete deletes a keyspace permanently.
	Delete(ctx context.Context, identity auth.Identity, id state.KeyspaceID) error
	// SoftDelete soft-deletes a keyspace, so that Undelete can undelete it until the returned time. A zero time
	// means that the keyspace cannot be undeleted.
	SoftDelete(ctx context.Context, identity auth.Identity, id state.KeyspaceID) (until time.Time, err error)
	Undelete(ctx context.Context, identity auth.Identity, id state.KeyspaceID, name string) (*state.Keyspace, error)
	// Purge permanently deletes a soft-deleted keyspace.
	Purge(ctx context.Context, id state.KeyspaceID) error
	// SoftDeleted returns the soft-deleted keyspaces in the order of their deletion.
	SoftDeleted() []replica.SoftDeletedKeyspace
	// BeginImport must be called before Create for a keyspace that this member imports. If the import is
	// incomplete when end is called, the cluster soon deletes the keyspace.
	BeginImport(name string) (end func())
	// BeginRestore creates a staging keyspace that will replace the named one. ProposeImport loads it, and
	// FinishRestore swaps it in. AbortRestore discards it and leaves the original unchanged.
	BeginRestore(ctx context.Context, identity auth.Identity, name string) (*state.Keyspace, error)
	FinishRestore(ctx context.Context, identity auth.Identity, k *state.Keyspace) error
	AbortRestore(ctx context.Context, k *state.Keyspace) error
	// Move moves a keyspace to the target group and returns when the move is complete.
	Move(ctx context.Context, identity auth.Identity, name string, to state.GroupID) error
	// ProposeImport proposes a command that loads or opens an imported keyspace, and waits until it is applied.
	ProposeImport(ctx context.Context, identity auth.Identity, k *state.Keyspace, c state.Command) error

	// AddGroup adds a Raft group and returns when it is ready for use.
	AddGroup(ctx context.Context, identity auth.Identity) (replica.GroupStatus, error)
	GroupStatus() []replica.GroupStatus
}
