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

// Options say what a machine works on.
type Options struct {
	Engine engine.Engine
	Group  GroupID
	// Tokens are this member's simple tokens, which outlive a machine that a
	// snapshot replaces. When nil, some are made with etcd's time to live.
	Tokens *auth.Tokens
	// Home is the machine of the first group, which knows the members' names and URLs and the
	// version and level of the cluster. It is nil in the first group itself.
	Home func() *Machine
	// Leases is told what happens to leases; it may be nil.
	Leases lease.Observer
	// Image is what WriteImage wrote, maybe for an earlier state; nil for none. Only Open reads
	// it. OnImage, if it is set, is told why the image was of no use, or nil if it was used.
	Image   io.Reader
	OnImage func(error)
	// MaxAnswersBytes is about how much the commands of one batch read for their answers. Result.Unread
	// has the rest. The default is maxAnswersBytes.
	MaxAnswersBytes int
	// MaxDeletedKeys is about how many keys a batch deletes with their rows, in the ranges and leases of
	// one keyspace. Step writes the rows of further deletes. No answer depends on it. The default is
	// maxDeletedKeys.
	MaxDeletedKeys int
}

// Swept counts the finished compactions and the rows that were removed.
type Swept struct {
	Sweeps, Rows uint64
}

// Machine is the state machine of one group. Apply, Step and Bootstrap belong
// to one goroutine; everything else may run concurrently with it and sees
// published state.
type Machine struct {
	// Keyspace is the default keyspace.
	*Keyspace
	o Options

	// defragmenting is held during a call of the engine's Defragment.
	defragmenting sync.Mutex
	sweeping      sweeping
	// catalog has the other keyspaces for readers.
	catalog     catalog
	displacedAt atomic.Uint64
	// lowestRev is LowestRev. It never changes.
	lowestRev int64
	// catalogAt and newest are what CatalogAt and Deleted need.
	catalogAt atomic.Uint64
	newest    atomic.Uint32
	// isPurging is what Purging returns.
	isPurging atomic.Bool

	// The goroutine of Apply owns the rest. byID has the other keyspaces, and filling the
	// ones among them that are being filled. retired has deleted ones that can come back. lastID is
	// the newest ID that was given.
	byID    map[KeyspaceID]*Keyspace
	retired map[KeyspaceID]*Keyspace
	filling map[KeyspaceID]*filling
	lastID  KeyspaceID
	// gone has deleted keyspaces that still have rows, and purging is the progress with the
	// first of them. unsettled has the keyspaces of byID whose compactions or large deletes are
	// not finished; swept counts what the compactions have removed.
	gone      []KeyspaceID
	purging   purge
	unsettled []*Keyspace
	swept     Swept

	// batch, step and applier are reused by Apply.
	batch   *engine.Batch
	step    step
	applier applier
	// failed is set when the engine failed after something was staged in memory: nothing
	// may be applied on top of that.
	failed error
	// skipPrevValues tells for which keyspaces the next events are made without previous
	// values; nil: for none.
	skipPrevValues func(KeyspaceID) bool
	// imaged: see Imaged.
	imaged uint64
}

// Open reads the state of a group from its engine. An empty engine gives a
// machine with applied index 0 and no members.
func Open(o Options) (*Machine, error) {
	s, err := load(o.Engine, o.Group.Prefix())
	if err != nil {
		return nil, err
	}
	kv, imaged, err := openKeys(o, s)
	if err != nil {
		return nil, err
	}
	o.Image, o.OnImage = nil, nil
	if o.MaxAnswersBytes <= 0 {
		o.MaxAnswersBytes = maxAnswersBytes
	}
	if o.MaxDeletedKeys <= 0 {
		o.MaxDeletedKeys = maxDeletedKeys
	}
	if o.Tokens == nil {
		o.Tokens = auth.NewTokens(auth.DefaultTokenTTL, time.Now)
	}
	g := &shared{engine: o.Engine, group: o.Group, home: o.Home}
	g.published.Store(&published{index: s.index, term: s.term, cluster: &s.cluster})
	k, err := openKeyspace(o, g, DefaultKeyspace, s, kv, nil)
	if err != nil {
		return nil, err
	}
	k.tokens = o.Tokens
	m := &Machine{Keyspace: k, o: o, batch: engine.NewBatch(), imaged: imaged}
	if m.lowestRev, err = readLowestRev(o.Engine, o.Group.Prefix()); err != nil {
		return nil, err
	}
	return m, m.openCatalog(&s.catalog)
}

// openCatalog opens the other keyspaces.
func (m *Machine) openCatalog(rows *catalogRows) error {
	m.byID, m.filling, m.catalog.names = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*filling{}, map[string]*Keyspace{}
	m.catalog.ids, m.catalog.origins = map[KeyspaceID]*Keyspace{}, map[KeyspaceID]*Keyspace{}
	m.retired = map[KeyspaceID]*Keyspace{}
	m.lastID, m.gone, m.catalog.former = rows.last, rows.gone, rows.former
	for _, f := range rows.former {
		m.catalog.lastDeletion = max(m.catalog.lastDeletion, f.deletedAt)
	}
	m.isPurging.Store(len(m.gone) > 0)
	m.displacedAt.Store(rows.displacedAt)
	m.catalogAt.Store(m.published.Load().index)
	m.newest.Store(uint32(rows.last))
	for _, i := range rows.infos {
		k, err := m.openOther(i)
		if err != nil {
			return fmt.Errorf("open the keyspace %q: %w", i.Name, err)
		}
		if i.DeletedAt != 0 {
			k.gone.Store(true)
			m.retired[i.ID] = k
			continue
		}
		m.byID[i.ID] = k
		m.catalog.put(k)
	}
	m.catalog.retired = maps.Clone(m.retired)
	return nil
}

// publishCatalog shows created and deleted keyspaces to readers.
func (m *Machine) publishCatalog(s *step) {
	if len(s.created)+len(s.deleted)+len(s.retired)+len(s.purged) == 0 {
		return
	}
	m.catalogAt.Store(s.index)
	for _, k := range s.created {
		// Do not show a keyspace that this batch has brought back and deleted again. A reader could
		// send PlaceKeyspace with the index of the deletion, and the group would accept that.
		if k.backAt == 0 || m.byID[k.id] == k {
			m.catalog.put(k)
		}
	}
	m.catalog.setRetired(m.retired)
	for _, k := range slices.Concat(s.deleted, s.retired) {
		k.gone.Store(true)
		m.catalog.remove(k)
	}
	for _, k := range slices.Concat(s.deleted, s.purged) {
		k.count(0)
		m.gone = append(m.gone, k.id)
		m.isPurging.Store(true)
	}
	m.newest.Store(uint32(m.lastID))
}

// Bootstrap writes the first state of a new cluster to an empty engine and
// makes it durable: the members, and First as the applied entry.
func (m *Machine) Bootstrap(clusterID uint64, members []Member) error {
	if m.published.Load().index != 0 {
		return ErrNotEmpty
	}
	c, err := found(m.engine, m.group, m.kv.Rev(), clusterID, members)
	if err != nil {
		return err
	}
	m.published.Store(&published{index: First.Index, term: First.Term, cluster: c})
	return nil
}

// SkipPrevValues says for which keyspaces the events of the next entries may come without
// previous values, which saves reading them. Call it on Apply's goroutine.
func (m *Machine) SkipPrevValues(skip func(KeyspaceID) bool) { m.skipPrevValues = skip }

// Options are what the machine was opened with.
func (m *Machine) Options() Options { return m.o }

// FlushCostBytes estimates what Flush writes beyond the batches since the last.
func (m *Machine) FlushCostBytes() int64 { return m.engine.FlushCostBytes() }

// Flush makes the applied state durable up to the index that it returns. Apply
// may go on meanwhile. Invariant 4: the log must keep everything after it.
func (m *Machine) Flush() (durableIndex uint64, err error) {
	index, _ := m.Applied()
	if err := m.engine.Flush(); err != nil {
		return 0, fmt.Errorf("flush up to index %d: %w", index, err)
	}
	return index, nil
}

// Close closes the engine. Nothing else may run.
func (m *Machine) Close() error {
	if err := m.engine.Close(); err != nil && !errors.Is(err, engine.ErrClosed) {
		return fmt.Errorf("close engine: %w", err)
	}
	return nil
}
