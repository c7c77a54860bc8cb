package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// groupEventRouter routes the events of a group: those of the default keyspace go to WatchEventSink, and all
// others to watchHubRegistry.
type groupEventRouter struct {
	WatchEventSink
	*watchHubRegistry
}

// watchHubRegistry holds the watch hubs of all keyspaces except the default one, across all groups. A keyspace gets
// a hub with its first watcher, and keeps it when it moves to another group.
type watchHubRegistry struct {
	groups *Groups
	// defaultHub is the hub of the default keyspace.
	defaultHub *watch.Hub
	// needsReconcile is set when a keyspace with a hub may have been deleted or moved, and the hub has not
	// been updated yet.
	needsReconcile atomic.Bool
	// lastCatalogMachine is the first group's state machine at the last tick, and lastCatalogChangeCount is
	// its CatalogChanges at that time.
	lastCatalogMachine     *state.Machine
	lastCatalogChangeCount uint64
	// catalogChangedCh is closed at the next change of the catalog.
	catalogChangedCh atomic.Pointer[chan struct{}]

	mu sync.RWMutex
	// hubsByKeyspaceID indexes the hubs by the current keyspace ID, and hubsByOriginalID by
	// Keyspace.originalID.
	hubsByKeyspaceID map[state.KeyspaceID]*keyspaceWatchHub
	hubsByOriginalID map[state.KeyspaceID]*keyspaceWatchHub
}

type keyspaceWatchHub struct {
	*watch.Hub
	keyspaceID, originalKeyspaceID state.KeyspaceID
}

// getOrCreateHub returns the hub of a keyspace, creating it if necessary. latest returns the keyspace's
// latest state. getOrCreateHub holds mu while a new hub reads the current revision, so that all later events
// reach the hub. If a snapshot replaces the state concurrently, either resetAfterSnapshot finds the hub or
// the hub starts from the new state.
func (s *watchHubRegistry) getOrCreateHub(latest func() *state.Keyspace, origin state.KeyspaceID) *watch.Hub {
	if h := s.findHub(latest().ID()); h != nil {
		return h.Hub
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := latest()
	if h := s.hubsByOriginalID[origin]; h != nil {
		if c := s.groups.Machine().KeyspaceByOriginalID(origin); h.keyspaceID != k.ID() && c != nil && c.ID() == k.ID() {
			// The keyspace has moved, so its watchers continue from the target group.
			delete(s.hubsByKeyspaceID, h.keyspaceID)
			h.keyspaceID = k.ID()
			s.hubsByKeyspaceID[h.keyspaceID] = h
			h.Reset(k.KV())
		}
		return h.Hub
	}
	h := s.defaultHub.NewHubWithSharedLimits(k.KV())
	if k.IsDeleted() {
		h.Close()
		return h
	}
	s.hubsByKeyspaceID[k.ID()] = &keyspaceWatchHub{h, k.ID(), origin}
	s.hubsByOriginalID[origin] = s.hubsByKeyspaceID[k.ID()]
	return h
}

func (s *watchHubRegistry) findHub(id state.KeyspaceID) *keyspaceWatchHub {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.hubsByKeyspaceID[id]
}

// PublishKeyspaces implements replica.WatchEventSink.
func (s *watchHubRegistry) PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace) {
	for _, e := range events {
		if h := s.findHub(e.Keyspace.ID()); h != nil {
			h.Publish(e.Events)
		}
	}
	if len(deleted) > 0 {
		s.groups.keyspaceHandles.needsRefresh.Store(true)
	}
	for _, k := range deleted {
		if h := s.findHub(k.ID()); h != nil {
			h.SuspendReplay() // its rows are about to be removed, and this member may learn of a move much later
			s.needsReconcile.Store(true)
			s.reconcileHubs()
		}
	}
}

// reconcileHubs cancels the watches of deleted keyspaces, and switches those of moved keyspaces to the target
// group. It also runs on every tick of the first group, because a member may apply the deletion of the source
// before it learns of the move.
func (s *watchHubRegistry) reconcileHubs() {
	if !s.needsReconcile.Swap(false) {
		return
	}
	catalog := s.groups.Machine()
	for _, h := range s.listHubs() {
		c := catalog.KeyspaceByOriginalID(h.originalKeyspaceID)
		if c == nil {
			s.removeHub(h)
			continue
		}
		switch stored := s.groups.resolveStoredKeyspace(c); {
		case !stored.IsServable() || stored.IsDeleted():
			s.needsReconcile.Store(true) // this member lags in the keyspace's group; retry
		case stored.ID() != h.keyspaceID:
			s.getOrCreateHub(func() *state.Keyspace { return s.groups.resolveStoredKeyspace(c) }, h.originalKeyspaceID)
		case h.IsReplaySuspended():
			h.Reset(stored.KV())
		}
	}
}

// handleCatalogChange updates the hubs and the keyspace handles after a catalog change. It is called on every tick
// of the first group.
func (s *watchHubRegistry) handleCatalogChange() {
	m := s.groups.Machine()
	if changes := m.CatalogChangeCount(); m != s.lastCatalogMachine || changes != s.lastCatalogChangeCount { // installing a snapshot replaces the machine
		s.lastCatalogMachine, s.lastCatalogChangeCount = m, changes
		s.needsReconcile.Store(true)
		next := make(chan struct{})
		close(*s.catalogChangedCh.Swap(&next))
		s.groups.keyspaceHandles.needsRefresh.Store(true)
	}
	if s.needsReconcile.Load() && s.groups.transferAuthTokens() {
		s.lastCatalogMachine = nil // retry on the next tick
	}
	s.groups.keyspaceHandles.refreshHandles(m)
	s.reconcileHubs()
}

func (s *watchHubRegistry) listHubs() (all []keyspaceWatchHub) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, h := range s.hubsByKeyspaceID {
		all = append(all, *h)
	}
	return all
}

func (s *watchHubRegistry) removeHub(h keyspaceWatchHub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Close()
	delete(s.hubsByKeyspaceID, h.keyspaceID)
	delete(s.hubsByOriginalID, h.originalKeyspaceID)
}

// KeyspaceNeedsPrevKV implements replica.WatchEventSink.
func (s *watchHubRegistry) KeyspaceNeedsPrevKV(id state.KeyspaceID) bool {
	h := s.findHub(id)
	return h != nil && h.NeedsPrevKV()
}

// resetAfterSnapshot updates the hubs after a snapshot has replaced all keyspaces of a group.
func (s *watchHubRegistry) resetAfterSnapshot(old, installed *state.Machine) {
	s.groups.keyspaceHandles.needsRefresh.Store(true)
	for _, h := range s.listHubs() {
		if old.KeyspaceByID(h.keyspaceID) == nil {
			continue // the keyspace is in another group
		}
		if k := installed.KeyspaceByID(h.keyspaceID); k != nil && k.IsServable() {
			h.Reset(k.KV())
		} else { // the keyspace was deleted or moved
			h.SuspendReplay()
			s.needsReconcile.Store(true)
		}
	}
}

func (s *watchHubRegistry) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.hubsByKeyspaceID {
		h.Close()
	}
}
