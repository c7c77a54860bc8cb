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
	// AuthTokens holds this member's simple tokens, which survive the replacement of a machine by a Raft
	// snapshot. If it is nil, Open creates an empty set with etcd's default TTL.
	AuthTokens *auth.SimpleTokenStore
	// FirstGroupMachine returns the machine of the first Raft group, which stores member names and URLs, the
	// cluster version and the feature level. It is nil for the first group itself.
	FirstGroupMachine func() *Machine
	// LeaseObserver is notified of lease grants, renewals and revocations. It may be nil.
	LeaseObserver lease.Observer
	// IndexCheckpoint is an optional index checkpoint from WriteCheckpoint, possibly of an earlier state.
	// Only Open reads it. If OnCheckpointLoad is set, Open calls it with the reason why the checkpoint is
	// unusable, or with nil if it was used.
	IndexCheckpoint  io.Reader
	OnCheckpointLoad func(error)
	// ReadBudgetBytes is approximately how much the commands of one batch may read for their responses.
	// Further reads are returned in CommandResult.DeferredReads. The default is defaultReadBudgetBytes.
	ReadBudgetBytes int
	// MaxTombstonesPerBatch is approximately how many tombstones one batch writes for the range deletes and lease
	// revocations of a keyspace. BackgroundStep writes the tombstones of further deletes. Responses do not
	// depend on this limit. The default is defaultMaxTombstonesPerBatch.
	MaxTombstonesPerBatch int
}

// CompactionStats counts finished compactions and the rows that they removed.
type CompactionStats struct {
	FinishedCount, RemovedRowCount uint64
}

// Machine is the state machine of one Raft group. Apply, BackgroundStep and Bootstrap must be called from one
// goroutine, the apply goroutine. Unless noted otherwise, the other methods may run concurrently and see the
// published state.
type Machine struct {
	// Keyspace is the default keyspace.
	*Keyspace
	opts Options

	// defragmentMu serializes calls of Defragment.
	defragmentMu     sync.Mutex
	compactionSignal compactionSignal
	// catalog is the readers' view of the non-default keyspaces.
	catalog           keyspaceCatalog
	minPlacementIndex atomic.Uint64
	// preRestoreMaxRev is the immutable value of PreRestoreMaxRev.
	preRestoreMaxRev int64
	// catalogAppliedIndex is the value of CatalogAppliedIndex. publishedLastKeyspaceID is the readers' copy of lastID.
	catalogAppliedIndex     atomic.Uint64
	publishedLastKeyspaceID atomic.Uint32
	// hasKeyspacesToPurge is set while purgeQueue is not empty.
	hasKeyspacesToPurge atomic.Bool

	// The apply goroutine owns all remaining fields.
	//
	// keyspacesByID holds the non-default keyspaces, softDeletedByID those that can be undeleted, and
	// importersByKeyspace the state of each import in progress. lastKeyspaceID is the last allocated keyspace
	// ID.
	keyspacesByID       map[KeyspaceID]*Keyspace
	softDeletedByID     map[KeyspaceID]*Keyspace
	importersByKeyspace map[KeyspaceID]*keyspaceImporter
	lastKeyspaceID      KeyspaceID
	// keyspaceIDsToPurge lists the deleted keyspaces that still have rows, and purgeProgress is the progress
	// on the first of them. backgroundWorkQueue lists the keyspaces with unfinished compactions or large
	// deletes. compactionStats sums up their compactions.
	keyspaceIDsToPurge  []KeyspaceID
	purgeProgress       keyspacePurgeProgress
	backgroundWorkQueue []*Keyspace
	compactionStats     CompactionStats

	// reusedEngineBatch, batchState and applier are reused by each Apply call.
	reusedEngineBatch *engine.Batch
	batchState        batchState
	applier           applier
	// fatalErr is the engine error that interrupted a batch. The in-memory state may be partly updated, so
	// nothing more may be applied.
	fatalErr error
	// canSkipPrevValues reports whether a keyspace's events may omit previous values. If it is nil, no
	// keyspace's may.
	canSkipPrevValues func(KeyspaceID) bool
	// checkpointAppliedIndex is the value of CheckpointAppliedIndex.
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
	o.IndexCheckpoint, o.OnCheckpointLoad = nil, nil
	if o.ReadBudgetBytes <= 0 {
		o.ReadBudgetBytes = defaultReadBudgetBytes
	}
	if o.MaxTombstonesPerBatch <= 0 {
		o.MaxTombstonesPerBatch = defaultMaxTombstonesPerBatch
	}
	if o.AuthTokens == nil {
		o.AuthTokens = auth.NewSimpleTokenStore(auth.DefaultTokenTTL, time.Now)
	}
	g := &groupState{engine: o.Engine, group: o.Group, firstGroupMachine: o.FirstGroupMachine}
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
	m.keyspacesByID, m.importersByKeyspace, m.catalog.keyspacesByName = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*keyspaceImporter{}, map[string]*Keyspace{}
	m.catalog.keyspacesByID, m.catalog.keyspacesByOriginalID = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*Keyspace{}
	m.softDeletedByID = map[KeyspaceID]*Keyspace{}
	m.lastKeyspaceID, m.keyspaceIDsToPurge, m.catalog.deletedByName = rows.lastKeyspaceID, rows.keyspaceIDsToPurge, rows.deletedByName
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
		if i.DeletedAtUnixMillis != 0 {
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

// publishCatalog makes the batch's catalog changes visible to readers.
func (m *Machine) publishCatalog(s *batchState) {
	if len(s.createdKeyspaces)+len(s.deletedKeyspaces)+len(s.softDeletedKeyspaces)+len(s.purgedKeyspaces) == 0 {
		return
	}
	m.catalogAppliedIndex.Store(s.entryIndex)
	for _, k := range s.createdKeyspaces {
		// Do not publish a keyspace that this batch undeleted and then deleted again. A reader could propose
		// NewPlaceKeyspaceCommand with the index of the deletion, and the keyspace's group would accept it.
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
	c, err := writeInitialState(m.engine, m.group, m.kv.Rev(), clusterID, members)
	if err != nil {
		return err
	}
	m.published.Store(&publishedGroupState{appliedIndex: BootstrapEntry.Index, appliedTerm: BootstrapEntry.Term, cluster: c})
	return nil
}

// SetSkipPrevValuesFunc selects the keyspaces whose events may omit previous values, which saves reading them. It
// must be called on the apply goroutine.
func (m *Machine) SetSkipPrevValuesFunc(skip func(KeyspaceID) bool) { m.canSkipPrevValues = skip }

// Options returns the options that the machine was opened with.
func (m *Machine) Options() Options { return m.opts }

// FlushCostBytes estimates how much Flush would write in addition to the batches applied since the last
// flush.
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
