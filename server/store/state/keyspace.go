package state

import (
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// KeyspaceID identifies a keyspace and is the key prefix of its rows. IDs are never reused.
type KeyspaceID uint32

// DefaultKeyspace exists in every Raft group from the start. Its rows use the group's prefix.
const DefaultKeyspace KeyspaceID = 0

// Keyspace is a virtual etcd store within a Raft group, with its own keys, revisions, leases, users, roles
// and alarms. It shares the membership and the Raft log with the group's other keyspaces. All methods may run
// concurrently with Apply and see the published state.
type Keyspace struct {
	*groupState
	id KeyspaceID
	// keyPrefix is the key prefix of the keyspace's rows.
	keyPrefix engine.KeyPrefix
	// kv changes only when a replica loads a snapshot of its source.
	kv     atomic.Pointer[mvcc.Store]
	leases *lease.Registry
	// replicaImporter indexes the rows of that snapshot. Only the apply goroutine may access it.
	replicaImporter *mvcc.Importer
	// permissionChecksByLease caches, for each lease with many keys, whether recent callers may write all of
	// its keys. Only the apply goroutine may access it.
	permissionChecksByLease map[lease.ID][]leasePermissionCheck
	tokens                  *auth.SimpleTokenStore
	// metadata is what readers see. A batch that changes it replaces the value before the new applied index
	// becomes visible.
	metadata     atomic.Pointer[keyspaceMetadata]
	catalogEntry atomic.Pointer[KeyspaceInfo]
	// isDeleted is set once the keyspace is deleted or soft-deleted.
	isDeleted atomic.Bool
	// compactionPauseCount counts the active PauseCompaction calls.
	compactionPauseCount atomic.Int32
	// compactionHolds tracks the readers that temporarily keep compactions from removing old revisions; see
	// HoldCompactionForReader.
	compactionHolds compactionHolds
	// accountedRowBytes is the size of this keyspace's rows, as last added to the total in
	// groupState.nonDefaultKeyspaceBytes. Only the apply goroutine may access it.
	accountedRowBytes int64
	// applierIndex is the position of the keyspace's applier in batchState.keyspaceAppliers. It is valid only
	// if the current batch has commands for the keyspace. Only the apply goroutine may access it.
	applierIndex int
	// inBackgroundQueue is set while the keyspace is in Machine.backgroundWorkQueue. Only the apply goroutine
	// may access it.
	inBackgroundQueue bool
	// rowsWrittenAtLastTurn is KV().RowsWritten() at the keyspace's previous turn for background work. Only the
	// apply goroutine may access it.
	rowsWrittenAtLastTurn int64
	// softDeleteIndex is the Raft index at which the keyspace was soft-deleted, or 0 if that has not happened
	// since startup. Until the deletion is visible to readers, only the apply goroutine may access it.
	softDeleteIndex uint64
	// undeleteIndex is the Raft index at which the keyspace was undeleted, or 0 if that has not happened
	// since startup. It is immutable.
	undeleteIndex uint64
}

// keyspaceMetadata is the immutable auth state, alarm list and replication state of a keyspace.
type keyspaceMetadata struct {
	auth   *auth.State
	alarms alarmList
	// replication is nil if this Raft group does not serve the keyspace.
	replication *Replication
}

// groupState is shared by all keyspaces of a Raft group.
type groupState struct {
	engine engine.Engine
	group  GroupID
	// firstGroupMachine returns the state machine of FirstGroup, and is nil in that group; see
	// Options.FirstGroupMachine.
	firstGroupMachine func() *Machine
	// indexMemory is Options.IndexMemory.
	indexMemory func() IndexMemory

	// published holds the applied index and the membership that are visible to readers. It is updated only
	// after a batch's writes are visible, so a reader that sees an applied index also sees the effects of
	// that entry.
	published atomic.Pointer[publishedGroupState]
	// hasNoSpaceAlarm is set while the default keyspace has the NOSPACE alarm.
	hasNoSpaceAlarm atomic.Bool
	// sharedWriterMemory holds the reusable buffers that the MVCC writers of all non-default keyspaces share.
	sharedWriterMemory mvcc.WriterMemory
	// nonDefaultKeyspaceBytes is the total row size of all non-default keyspaces.
	nonDefaultKeyspaceBytes atomic.Int64
}

// publishedGroupState is the immutable group-level state that readers see.
type publishedGroupState struct {
	appliedIndex, appliedTerm uint64
	cluster                   *cluster
}

// openKeyspace assembles a keyspace from its MVCC store kv and its decoded metadata s. It loads the users and
// roles, and also the leases unless the caller passes them.
func openKeyspace(o Options, g *groupState, id KeyspaceID, s *storedState, kv *mvcc.Store, leases *lease.Registry) (*Keyspace, error) {
	k := &Keyspace{groupState: g, id: id, keyPrefix: keyspaceRowPrefix(g.group, id), leases: leases}
	var err error
	if leases == nil {
		if k.leases, err = openLeases(g.engine, k.keyPrefix, kv); err != nil {
			return nil, err
		}
	}
	k.setKeyStore(kv, o)
	if o.LeaseObserver != nil {
		k.leases.SetObserver(o.LeaseObserver)
	}
	users, err := auth.Open(g.engine, k.keyPrefix)
	if err != nil {
		return nil, fmt.Errorf("load users and roles: %w", err)
	}
	k.setMetadata(&keyspaceMetadata{auth: users, alarms: s.alarms, replication: s.replication})
	return k, nil
}

func (k *Keyspace) setKeyStore(kv *mvcc.Store, o Options) {
	leases := k.leases
	kv.OnLeaseDetach(func(id int64, key []byte) { leases.DetachKey(lease.ID(id), key) })
	if o.HashCompactions {
		kv.EnableCompactionHashes()
	}
	k.kv.Store(kv)
}

func (k *Keyspace) setMetadata(o *keyspaceMetadata) {
	k.metadata.Store(o)
	if k.id == DefaultKeyspace {
		k.hasNoSpaceAlarm.Store(o.alarms.hasType(pb.AlarmType_NOSPACE))
	}
}

// keyspaceRowPrefix returns the key prefix of a keyspace's rows.
func keyspaceRowPrefix(g GroupID, id KeyspaceID) engine.KeyPrefix {
	if id == DefaultKeyspace {
		return g.Prefix()
	}
	return engine.KeyPrefix(id)
}

// openLeases loads the leases and attaches their keys. A key whose lease is missing indicates corruption,
// because a put verifies its lease in the same batch that writes the key.
func openLeases(e engine.Engine, prefix engine.KeyPrefix, kv *mvcc.Store) (*lease.Registry, error) {
	leases, err := lease.Open(e, prefix)
	if err != nil {
		return nil, fmt.Errorf("open leases: %w", err)
	}
	kv.ForEachLeasedKey(func(id int64, key []byte) {
		if aerr := leases.AttachKey(lease.ID(id), key); aerr != nil && err == nil {
			err = fmt.Errorf("key %q is attached to lease %x: %w: %w", key, id, aerr, engine.ErrCorrupt)
		}
	})
	return leases, err
}

// ID returns the keyspace's ID.
func (k *Keyspace) ID() KeyspaceID { return k.id }

// IsDeleted reports whether the keyspace was deleted or soft-deleted, in which case its rows may be missing.
func (k *Keyspace) IsDeleted() bool { return k.isDeleted.Load() }

// NewDeletedKeyspaceStub returns a stand-in for a deleted keyspace, for callers that have not yet noticed the deletion.
// It has the same users and no leases, and reads of its keys fail.
func (k *Keyspace) NewDeletedKeyspaceStub() *Keyspace {
	r := &Keyspace{
		groupState: k.groupState, id: k.id, keyPrefix: k.keyPrefix, leases: lease.NewEmptyRegistry(k.keyPrefix), tokens: k.tokens,
	}
	r.kv.Store(k.KV().RetiredCopy())
	r.metadata.Store(k.metadata.Load())
	r.catalogEntry.Store(k.Info())
	r.isDeleted.Store(true)
	return r
}

// KV returns the keyspace's MVCC store.
func (k *Keyspace) KV() *mvcc.Store { return k.kv.Load() }

// Leases returns the lease registry. Use LeaseKeys to list the keys of a lease.
func (k *Keyspace) Leases() *lease.Registry { return k.leases }

// Auth returns the current users and roles.
func (k *Keyspace) Auth() *auth.State { return k.metadata.Load().auth }

// Tokens returns the simple tokens known to this member.
func (k *Keyspace) Tokens() *auth.SimpleTokenStore { return k.tokens }

// Alarms returns all active alarms.
func (k *Keyspace) Alarms() []*pb.AlarmMember {
	return k.metadata.Load().alarms.listByType(pb.AlarmType_NONE)
}

// Size returns the size of the whole engine for the default keyspace, and the size of its own rows for any
// other keyspace.
func (k *Keyspace) Size() engine.SpaceUsage {
	if k.id != DefaultKeyspace {
		n := k.KV().RowBytes()
		return engine.SpaceUsage{TotalBytes: n, UsedBytes: n}
	}
	return k.engine.Size(k.totalRowBytes())
}

// totalRowBytes returns the total row size of all keyspaces. k must be the default keyspace.
func (k *Keyspace) totalRowBytes() int64 { return k.KV().RowBytes() + k.nonDefaultKeyspaceBytes.Load() }
