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
	// needsReconcile is true if a watched keyspace may have been deleted or moved, and reconcileHubs has not
	// yet updated its watch hub.
	needsReconcile atomic.Bool
	// lastSeenStateMachine and lastCatalogChangeCount identify the version of the keyspace catalog at the last
	// tick. They are the first Raft group's state machine and its CatalogChangeCount.
	lastSeenStateMachine   *state.Machine
	lastCatalogChangeCount uint64
	// catalogChangedCh is closed the next time the cluster's keyspace catalog changes.
	catalogChangedCh atomic.Pointer[chan struct{}]

	mu sync.RWMutex
	// hubsByKeyspaceID indexes the watch hubs by their keyspace's current ID, which changes when the keyspace
	// moves. hubsByOriginalID indexes the same hubs by the ID that the keyspace was created with.
	hubsByKeyspaceID map[state.KeyspaceID]*keyspaceWatchHub
	hubsByOriginalID map[state.KeyspaceID]*keyspaceWatchHub
}

type keyspaceWatchHub struct {
	*watch.Hub
	keyspaceID, originalKeyspaceID state.KeyspaceID
}

// getOrCreateHub returns the watch hub of a keyspace, creating it if necessary. The function latest returns
// the keyspace's current state. A new hub reads its start revision while mu is held, so that it misses no
// later event. If a snapshot replaces the state concurrently, either resetAfterSnapshot finds the hub or the
// hub starts from the new state.
func (s *watchHubRegistry) getOrCreateHub(latest func() *state.Keyspace, origin state.KeyspaceID) *watch.Hub {
	if h := s.findHub(latest().ID()); h != nil {
		return h.Hub
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := latest()
	if h := s.hubsByOriginalID[origin]; h != nil {
		if c := s.groups.Machine().KeyspaceByOriginalID(origin); h.keyspaceID != k.ID() && c != nil && c.ID() == k.ID() {
			// The keyspace has moved to another group. Point its hub at the new copy, so that existing
			// watches continue.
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

// PublishKeyspaces implements raftgroup.WatchEventSink.
func (s *watchHubRegistry) PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace) {
	for _, e := range events {
		switch h := s.findHub(e.Keyspace.ID()); {
		case h == nil:
		case h.IsReplaySuspended():
			// The keyspace was undeleted before reconcileHubs saw it deleted. If a snapshot deleted it, the hub has also
			// missed the revisions in that snapshot.
			h.Reset(e.Keyspace.KV())
		default:
			h.Publish(e.Events)
		}
	}
	if len(deleted) > 0 {
		s.groups.keyspaceHandles.needsRefresh.Store(true)
	}
	for _, k := range deleted {
		if h := s.findHub(k.ID()); h != nil {
			// Stop replaying history to unsynced watchers, because this group is about to remove the
			// keyspace's data. If the keyspace has moved, it may take this member much longer to learn which
			// group now stores it.
			h.SuspendReplay()
			s.needsReconcile.Store(true)
			s.reconcileHubs()
		}
	}
}

// reconcileHubs cancels the watches of deleted keyspaces, and switches the watches of moved keyspaces to
// their new group. It runs when a keyspace is deleted, and again on every tick of the first Raft group,
// because a member may apply the deletion of the old copy before it learns of the move.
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
		switch stored := s.groups.lookupKeyspaceInOwningGroup(c); {
		case !stored.IsServable() || stored.IsDeleted():
			s.needsReconcile.Store(true) // this member lags behind in the keyspace's group; retry on the next tick
		case stored.ID() != h.keyspaceID:
			s.getOrCreateHub(func() *state.Keyspace { return s.groups.lookupKeyspaceInOwningGroup(c) }, h.originalKeyspaceID)
		case h.IsReplaySuspended():
			h.Reset(stored.KV())
		}
	}
}

// handleCatalogChange checks whether the keyspace catalog has changed, and if so updates the watch hubs and
// the keyspace handles. It is called on every tick of the first Raft group.
func (s *watchHubRegistry) handleCatalogChange() {
	m := s.groups.Machine()
	// The keyspace catalog may have changed if its change counter differs, or if a snapshot has replaced the
	// state machine.
	if changes := m.CatalogChangeCount(); m != s.lastSeenStateMachine || changes != s.lastCatalogChangeCount {
		s.lastSeenStateMachine = m
		s.lastCatalogChangeCount = changes
		s.needsReconcile.Store(true)
		next := make(chan struct{})
		close(*s.catalogChangedCh.Swap(&next))
		s.groups.keyspaceHandles.needsRefresh.Store(true)
	}
	if s.needsReconcile.Load() && s.groups.transferAuthTokens() {
		s.lastSeenStateMachine = nil // retry on the next tick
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

// KeyspacePrevKVFilter implements raftgroup.WatchEventSink.
func (s *watchHubRegistry) KeyspacePrevKVFilter(id state.KeyspaceID) state.PrevKVFilter {
	if h := s.findHub(id); h != nil {
		return h.PrevKVFilter()
	}
	return nil
}

// resetAfterSnapshot updates the hubs after a snapshot has replaced all keyspaces of a group.
func (s *watchHubRegistry) resetAfterSnapshot(old, installed *state.Machine) {
	s.groups.keyspaceHandles.needsRefresh.Store(true)
	for _, h := range s.listHubs() {
		if old.KeyspaceByID(h.keyspaceID) == nil {
			continue // the keyspace belongs to another Raft group, so the snapshot does not affect it
		}
		if k := installed.KeyspaceByID(h.keyspaceID); k != nil && k.IsServable() {
			h.Reset(k.KV())
		} else { // the snapshot no longer serves this keyspace, because it was deleted or moved to another group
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
