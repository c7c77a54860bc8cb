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
	// Tokens holds this member's simple tokens, which survive the replacement of a machine by a Raft
	// snapshot. If it is nil, Open creates an empty set with etcd's default TTL.
	Tokens *auth.Tokens
	// FirstGroupMachine returns the machine of the first Raft group, which stores member names and URLs, the
	// cluster version and the feature level. It is nil for the first group itself.
	FirstGroupMachine func() *Machine
	// Leases is notified of lease grants, renewals and revocations. It may be nil.
	Leases lease.Observer
	// IndexCheckpoint is an optional index checkpoint from WriteCheckpoint, possibly of an earlier state.
	// Only Open reads it. If OnCheckpoint is set, Open calls it with the reason why the checkpoint is
	// unusable, or with nil if it was used.
	Checkpoint   io.Reader
	OnCheckpoint func(error)
	// ReadBudgetBytes is approximately how much the commands of one batch may read for their responses.
	// Further reads are returned in CommandResult.DeferredReads. The default is defaultReadBudgetBytes.
	ReadBudgetBytes int
	// MaxDeletedKeys is approximately how many tombstones one batch writes for the range deletes and lease
	// revocations of a keyspace. BackgroundStep writes the tombstones of further deletes. Responses do not
	// depend on this limit. The default is maxDeletedKeys.
	MaxDeletedKeys int
}

// SweepStats counts finished compactions and the rows that they removed.
type SweepStats struct {
	Sweeps, Rows uint64
}

// Machine is the state machine of one Raft group. Apply, BackgroundStep and Bootstrap must be called from one
// goroutine, the apply goroutine. Unless noted otherwise, the other methods may run concurrently and see the
// published state.
type Machine struct {
	// Keyspace is the default keyspace.
	*Keyspace
	opts Options

	// defragmenting serializes calls of Defragment.
	defragmenting sync.Mutex
	compacting    compactionSignal
	// catalog is the readers' view of the non-default keyspaces.
	catalog        catalog
	placementFence atomic.Uint64
	// lowestRev is the immutable value of LowestRev.
	lowestRev int64
	// catalogIndex is the value of CatalogIndex. publishedLastID is the readers' copy of lastID.
	catalogIndex    atomic.Uint64
	publishedLastID atomic.Uint32
	// isPurging is set while purgeQueue is not empty.
	isPurging atomic.Bool

	// The apply goroutine owns all remaining fields.
	//
	// keyspacesByID holds the non-default keyspaces, softDeletedByID those that can be undeleted, and
	// importersByKeyspace the state of each import in progress. lastKeyspaceID is the last allocated keyspace
	// ID.
	byID        map[KeyspaceID]*Keyspace
	softDeleted map[KeyspaceID]*Keyspace
	importing   map[KeyspaceID]*importer
	lastID      KeyspaceID
	// keyspaceIDsToPurge lists the deleted keyspaces that still have rows, and purgeProgress is the progress
	// on the first of them. backgroundWorkQueue lists the keyspaces with unfinished compactions or large
	// deletes. compactionStats sums up their compactions.
	purgeQueue []KeyspaceID
	purging    purgeProgress
	workQueue  []*Keyspace
	sweepStats SweepStats

	// reusedEngineBatch, batchState and applier are reused by each Apply call.
	batch      *engine.Batch
	batchState batchState
	applier    applier
	// failed is the engine error that interrupted a batch. The in-memory state may be partly updated, so
	// nothing more may be applied.
	failed error
	// skipPrevValues reports whether a keyspace's events may omit previous values. If it is nil, no
	// keyspace's may.
	skipPrevValues func(KeyspaceID) bool
	// checkpointIndex is the value of CheckpointIndex.
	checkpointIndex uint64
}

// Open loads the state of a Raft group from its engine. An empty engine yields a machine with applied index 0
// and no members.
func Open(o Options) (*Machine, error) {
	s, err := loadState(o.Engine, o.Group.Prefix())
	if err != nil {
		return nil, err
	}
	kv, checkpointIndex, err := openKeys(o, s)
	if err != nil {
		return nil, err
	}
	o.Checkpoint, o.OnCheckpoint = nil, nil
	if o.ReadBudgetBytes <= 0 {
		o.ReadBudgetBytes = defaultReadBudgetBytes
	}
	if o.MaxDeletedKeys <= 0 {
		o.MaxDeletedKeys = maxDeletedKeys
	}
	if o.Tokens == nil {
		o.Tokens = auth.NewTokens(auth.DefaultTokenTTL, time.Now)
	}
	g := &groupState{engine: o.Engine, group: o.Group, firstGroup: o.FirstGroupMachine}
	g.published.Store(&published{index: s.index, term: s.term, cluster: &s.cluster})
	k, err := openKeyspace(o, g, DefaultKeyspace, s, kv, nil)
	if err != nil {
		return nil, err
	}
	k.tokens = o.Tokens
	m := &Machine{Keyspace: k, opts: o, batch: engine.NewBatch(), checkpointIndex: checkpointIndex}
	if m.lowestRev, err = readLowestRev(o.Engine, o.Group.Prefix()); err != nil {
		return nil, err
	}
	return m, m.openCatalog(&s.catalog)
}

// openCatalog opens the non-default keyspaces.
func (m *Machine) openCatalog(rows *catalogRows) error {
	m.byID, m.importing, m.catalog.names = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*importer{}, map[string]*Keyspace{}
	m.catalog.ids, m.catalog.origins = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*Keyspace{}
	m.softDeleted = map[KeyspaceID]*Keyspace{}
	m.lastID, m.purgeQueue, m.catalog.deletedNames = rows.lastID, rows.purgeQueue, rows.deletedNames
	for _, f := range rows.deletedNames {
		m.catalog.lastDeletion = max(m.catalog.lastDeletion, f.deleteIndex)
	}
	m.isPurging.Store(len(m.purgeQueue) > 0)
	m.placementFence.Store(rows.placementFence)
	m.catalogIndex.Store(m.published.Load().index)
	m.publishedLastID.Store(uint32(rows.lastID))
	for _, i := range rows.infos {
		k, err := m.openFromCatalog(i)
		if err != nil {
			return fmt.Errorf("open keyspace %q: %w", i.Name, err)
		}
		if i.DeletedAt != 0 {
			k.deleted.Store(true)
			m.softDeleted[i.ID] = k
			continue
		}
		m.byID[i.ID] = k
		m.catalog.put(k)
	}
	m.catalog.softDeleted = maps.Clone(m.softDeleted)
	return nil
}

// publishCatalog makes the batch's catalog changes visible to readers.
func (m *Machine) publishCatalog(s *batchState) {
	if len(s.created)+len(s.deleted)+len(s.softDeleted)+len(s.purged) == 0 {
		return
	}
	m.catalogIndex.Store(s.index)
	for _, k := range s.created {
		// Do not publish a keyspace that this batch undeleted and then deleted again. A reader could propose
		// PlaceKeyspace with the index of the deletion, and the keyspace's group would accept it.
		if k.undeleteIndex == 0 || m.byID[k.id] == k {
			m.catalog.put(k)
		}
	}
	m.catalog.setSoftDeleted(m.softDeleted)
	for _, k := range slices.Concat(s.deleted, s.softDeleted) {
		k.deleted.Store(true)
		m.catalog.remove(k)
	}
	for _, k := range slices.Concat(s.deleted, s.purged) {
		k.setRowBytes(0)
		m.purgeQueue = append(m.purgeQueue, k.id)
		m.isPurging.Store(true)
	}
	m.publishedLastID.Store(uint32(m.lastID))
}

// Bootstrap durably writes the initial state of a new cluster to an empty engine: the members, and
// BootstrapEntry as the applied entry.
func (m *Machine) Bootstrap(clusterID uint64, members []Member) error {
	if m.published.Load().index != 0 {
		return ErrNotEmpty
	}
	c, err := writeInitialState(m.engine, m.group, m.kv.Rev(), clusterID, members)
	if err != nil {
		return err
	}
	m.published.Store(&published{index: BootstrapEntry.Index, term: BootstrapEntry.Term, cluster: c})
	return nil
}

// SkipPrevValues selects the keyspaces whose events may omit previous values, which saves reading them. It
// must be called on the apply goroutine.
func (m *Machine) SkipPrevValues(skip func(KeyspaceID) bool) { m.skipPrevValues = skip }

// Options returns the options that the machine was opened with.
func (m *Machine) Options() Options { return m.opts }

// FlushCostBytes estimates how much Flush would write in addition to the batches applied since the last
// flush.
func (m *Machine) FlushCostBytes() int64 { return m.engine.FlushCostBytes() }

// Flush makes the state durable up to the index that it returns. It may run concurrently with Apply. The WAL
// must keep all later entries (invariant 4 in ARCHITECTURE.md).
func (m *Machine) Flush() (durableIndex uint64, err error) {
	index, _ := m.Applied()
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
