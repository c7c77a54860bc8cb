package state

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
)

// Options configures a Machine.
type Options struct {
	Engine engine.Engine
	Group  GroupID
	// AuthTokens holds this member's simple auth tokens. It is passed in so that the tokens survive when a
	// Raft snapshot replaces the Machine. If it is nil, Open creates an empty set with etcd's default TTL.
	AuthTokens *auth.SimpleTokenStore
	// FirstGroupMachine returns the machine of the first Raft group, which stores member names and URLs, the
	// cluster version and the feature level. It is nil for the first group itself.
	FirstGroupMachine func() *Machine
	// LeaseObserver is notified of lease grants, renewals and revocations. It may be nil.
	LeaseObserver lease.Observer
	// IndexCheckpoint is an optional index checkpoint from WriteCheckpoint, possibly of an earlier state.
	// Only Open reads it.
	IndexCheckpoint io.Reader
	// OnCheckpointLoad is optional. Open calls it with the reason why IndexCheckpoint is unusable, or with
	// nil if the checkpoint was loaded.
	OnCheckpointLoad func(error)
	// ReadBudgetBytes is approximately how many bytes one Apply call may read to build the responses of its
	// commands. Further reads are left to the caller in CommandResult.DeferredReads. The default is
	// defaultReadBudgetBytes.
	ReadBudgetBytes int
	// MaxTombstonesPerBatch is approximately how many tombstones one batch writes for the range deletes and lease
	// revocations of a keyspace. BackgroundStep writes the tombstones of further deletes. Responses do not
	// depend on this limit. The default is defaultMaxTombstonesPerBatch.
	MaxTombstonesPerBatch int
	// HashCompactions makes each compaction hash its keyspace; see mvcc.Store.EnableCompactionHashes.
	HashCompactions bool
	// IndexMemory is optional and implements Keyspace.IndexMemory. It must be safe for concurrent use.
	IndexMemory func() IndexMemory
}

// CompactionStats counts finished compactions and the rows that they removed.
type CompactionStats struct {
	FinishedCount, RemovedRowCount uint64
}

// Machine is the state machine of one Raft group. Apply, BackgroundStep and Bootstrap must be called from one
// goroutine, the apply goroutine. Unless noted otherwise, the other methods may run concurrently and see the
// published state.
type Machine struct {
	// The embedded Keyspace is the Raft group's default keyspace.
	*Keyspace
	opts Options

	// defragmentMu serializes calls of Defragment.
	defragmentMu         sync.Mutex
	compactionDoneSignal compactionDoneSignal
	// catalog lists the non-default keyspaces for goroutines that read concurrently with Apply.
	catalog           keyspaceCatalog
	minPlacementIndex atomic.Uint64
	// preRestoreMaxRev is the highest revision that clients may have seen before the cluster was restored or
	// forced, or 0. It does not change while Raft is running.
	preRestoreMaxRev int64
	// catalogAppliedIndex is a Raft index at or after the latest creation or deletion of a keyspace.
	catalogAppliedIndex atomic.Uint64
	// publishedLastKeyspaceID is a copy of lastKeyspaceID that any goroutine may read.
	publishedLastKeyspaceID atomic.Uint32
	// hasKeyspacesToPurge is set while keyspaceIDsToPurge is not empty.
	hasKeyspacesToPurge atomic.Bool

	// keyspacesByID holds the non-default keyspaces. Only the apply goroutine may access this field and the
	// ones below.
	keyspacesByID map[KeyspaceID]*Keyspace
	// softDeletedByID holds the deleted keyspaces that can still be undeleted.
	softDeletedByID map[KeyspaceID]*Keyspace
	// importersByKeyspace holds the state of each import in progress.
	importersByKeyspace map[KeyspaceID]*keyspaceImporter
	// lastKeyspaceID is the last allocated keyspace ID.
	lastKeyspaceID KeyspaceID
	// keyspaceIDsToPurge lists the deleted keyspaces that still have rows in the engine.
	keyspaceIDsToPurge []KeyspaceID
	// purgeProgress tracks the removal of the rows of keyspaceIDsToPurge[0].
	purgeProgress keyspacePurgeProgress
	// backgroundWorkQueue lists the non-default keyspaces with unfinished compactions or large deletes.
	backgroundWorkQueue []*Keyspace
	// compactionStats sums up the compactions of all non-default keyspaces.
	compactionStats CompactionStats

	// reusedEngineBatch, batchState and applier are reused by each Apply call.
	reusedEngineBatch *engine.Batch
	batchState        batchState
	applier           applier
	// fatalErr is the engine error that interrupted a batch. The in-memory state may be partly updated, so
	// nothing more may be applied.
	fatalErr error
	// prevKVFilters returns a keyspace's filter for one batch. If it is nil, PrevKv is read for all keys.
	prevKVFilters func(KeyspaceID) PrevKVFilter
	// checkpointAppliedIndex is the applied index of the index checkpoint that Open loaded, or 0 if it loaded
	// none.
	checkpointAppliedIndex uint64
}

// Open loads the state of a Raft group from its engine. An empty engine yields a machine with applied index 0
// and no members.
func Open(o Options) (*Machine, error) {
	s, err := loadState(o.Engine, o.Group.Prefix())
	if err != nil {
		return nil, err
	}
	kv, checkpointIndex, err := openDefaultKeyStore(o, s)
	if err != nil {
		return nil, err
	}
	o.IndexCheckpoint = nil
	o.OnCheckpointLoad = nil
	if o.ReadBudgetBytes <= 0 {
		o.ReadBudgetBytes = defaultReadBudgetBytes
	}
	if o.MaxTombstonesPerBatch <= 0 {
		o.MaxTombstonesPerBatch = defaultMaxTombstonesPerBatch
	}
	if o.AuthTokens == nil {
		o.AuthTokens = auth.NewSimpleTokenStore(auth.DefaultTokenTTL, time.Now)
	}
	g := &groupState{engine: o.Engine, group: o.Group, firstGroupMachine: o.FirstGroupMachine, indexMemory: o.IndexMemory}
	g.published.Store(&publishedGroupState{appliedIndex: s.appliedIndex, appliedTerm: s.appliedTerm, cluster: &s.cluster})
	k, err := openKeyspace(o, g, DefaultKeyspace, s, kv, nil)
	if err != nil {
		return nil, err
	}
	k.tokens = o.AuthTokens
	m := &Machine{Keyspace: k, opts: o, reusedEngineBatch: engine.NewBatch(), checkpointAppliedIndex: checkpointIndex}
	if m.preRestoreMaxRev, err = readPreRestoreMaxRev(o.Engine, o.Group.Prefix()); err != nil {
		return nil, err
	}
	return m, m.openCatalog(&s.catalog)
}

// openCatalog opens the non-default keyspaces.
func (m *Machine) openCatalog(rows *catalogRows) error {
	m.keyspacesByID = map[KeyspaceID]*Keyspace{}
	m.importersByKeyspace = map[KeyspaceID]*keyspaceImporter{}
	m.catalog.keyspacesByName = map[string]*Keyspace{}
	m.catalog.keyspacesByID = map[KeyspaceID]*Keyspace{}
	m.catalog.keyspacesByOriginalID = map[KeyspaceID]*Keyspace{}
	m.softDeletedByID = map[KeyspaceID]*Keyspace{}
	m.lastKeyspaceID = rows.lastKeyspaceID
	m.keyspaceIDsToPurge = rows.keyspaceIDsToPurge
	m.catalog.deletedByName = rows.deletedByName
	for _, f := range rows.deletedByName {
		m.catalog.lastDeletionIndex = max(m.catalog.lastDeletionIndex, f.deletionRaftIndex)
	}
	m.hasKeyspacesToPurge.Store(len(m.keyspaceIDsToPurge) > 0)
	m.minPlacementIndex.Store(rows.minPlacementIndex)
	m.catalogAppliedIndex.Store(m.published.Load().appliedIndex)
	m.publishedLastKeyspaceID.Store(uint32(rows.lastKeyspaceID))
	for _, i := range rows.keyspaceInfos {
		k, err := m.openKeyspaceFromCatalog(i)
		if err != nil {
			return fmt.Errorf("open keyspace %q: %w", i.Name, err)
		}
		if i.Stage() == StageSoftDeleted {
			k.isDeleted.Store(true)
			m.softDeletedByID[i.ID] = k
			continue
		}
		m.keyspacesByID[i.ID] = k
		m.catalog.put(k)
	}
	m.catalog.softDeletedByID = maps.Clone(m.softDeletedByID)
	return nil
}

// publishCatalog makes the keyspace creations and deletions of a batch visible to readers.
func (m *Machine) publishCatalog(s *batchState) {
	if len(s.createdKeyspaces)+len(s.deletedKeyspaces)+len(s.softDeletedKeyspaces)+len(s.purgedKeyspaces) == 0 {
		return
	}
	m.catalogAppliedIndex.Store(s.entryIndex)
	for _, k := range s.createdKeyspaces {
		// Do not publish a keyspace that this batch has undeleted and then deleted again. A reader that
		// briefly saw it as live could propose NewPlaceKeyspaceCommand, which would wrongly undelete the
		// keyspace in the Raft group that stores its data.
		if k.undeleteIndex == 0 || m.keyspacesByID[k.id] == k {
			m.catalog.put(k)
		}
	}
	m.catalog.setSoftDeleted(m.softDeletedByID)
	for _, k := range slices.Concat(s.deletedKeyspaces, s.softDeletedKeyspaces) {
		k.isDeleted.Store(true)
		m.catalog.remove(k)
	}
	for _, k := range slices.Concat(s.deletedKeyspaces, s.purgedKeyspaces) {
		k.setRowBytes(0)
		m.keyspaceIDsToPurge = append(m.keyspaceIDsToPurge, k.id)
		m.hasKeyspacesToPurge.Store(true)
	}
	m.publishedLastKeyspaceID.Store(uint32(m.lastKeyspaceID))
}

// Bootstrap durably writes the initial state of a new cluster to an empty engine: the members, and
// BootstrapEntry as the applied entry.
func (m *Machine) Bootstrap(clusterID uint64, members []Member) error {
	if m.published.Load().appliedIndex != 0 {
		return ErrEngineNotEmpty
	}
	c, err := writeInitialState(m.engine, m.group, m.KV().Rev(), clusterID, members)
	if err != nil {
		return err
	}
	m.published.Store(&publishedGroupState{appliedIndex: BootstrapEntry.Index, appliedTerm: BootstrapEntry.Term, cluster: c})
	return nil
}

// PrevKVFilter reports whether the watch events of a key need PrevKv. A nil filter selects no key.
type PrevKVFilter func(key []byte) bool

// SetPrevKVFilters sets the function that returns a keyspace's filter for one batch, which saves reading the
// previous values of other keys. It must be called on the apply goroutine.
func (m *Machine) SetPrevKVFilters(filters func(KeyspaceID) PrevKVFilter) { m.prevKVFilters = filters }

// Options returns the options that the machine was opened with.
func (m *Machine) Options() Options { return m.opts }

// FlushCostBytes estimates the overhead of calling Flush now: the bytes that it would write beyond the data
// applied since the last flush.
func (m *Machine) FlushCostBytes() int64 { return m.engine.FlushOverheadBytes() }

// Flush makes the state durable up to the index that it returns. It may run concurrently with Apply. The WAL
// must keep all later entries (invariant 4 in ARCHITECTURE.md).
func (m *Machine) Flush() (durableIndex uint64, err error) {
	index, _ := m.AppliedIndexAndTerm()
	if err := m.engine.Flush(); err != nil {
		return 0, fmt.Errorf("flush up to index %d: %w", index, err)
	}
	return index, nil
}

// Close closes the engine. It must not run concurrently with any other method.
func (m *Machine) Close() error {
	if err := m.engine.Close(); err != nil && !errors.Is(err, engine.ErrClosed) {
		return fmt.Errorf("close engine: %w", err)
	}
	return nil
}
