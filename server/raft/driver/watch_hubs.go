package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// groupEvents routes the events of a group: those of the default keyspace go to WatchEventSink, and all
// others to watchHubRegistry.
type groupEvents struct {
	Events
	*watchHubs
}

// watchHubs holds the watch hubs of all keyspaces except the default one, across all groups. A keyspace gets
// a hub with its first watcher, and keeps it when it moves to another group.
type watchHubs struct {
	groups *Groups
	// defaultHub is the hub of the default keyspace.
	defaultHub *watch.Hub
	// needsReconcile is set when a keyspace with a hub may have been deleted or moved, and the hub has not
	// been updated yet.
	needsReconcile atomic.Bool
	// lastCatalogMachine is the first group's state machine at the last tick, and lastCatalogChangeCount is
	// its CatalogChanges at that time.
	machine        *state.Machine
	catalogChanges uint64
	// catalogChanged is closed at the next change of the catalog.
	catalogChanged atomic.Pointer[chan struct{}]

	mu sync.RWMutex
	// hubsByKeyspaceID indexes the hubs by the current keyspace ID, and hubsByOriginalID by
	// Keyspace.originalID.
	byID     map[state.KeyspaceID]*keyspaceHub
	byOrigin map[state.KeyspaceID]*keyspaceHub
}

type keyspaceHub struct {
	*watch.Hub
	id, origin state.KeyspaceID
}

// getOrCreateHub returns the hub of a keyspace, creating it if necessary. latest returns the keyspace's
// latest state. getOrCreateHub holds mu while a new hub reads the current revision, so that all later events
// reach the hub. If a snapshot replaces the state concurrently, either resetAfterSnapshot finds the hub or
// the hub starts from the new state.
func (s *watchHubs) hubFor(latest func() *state.Keyspace, origin state.KeyspaceID) *watch.Hub {
	if h := s.find(latest().ID()); h != nil {
		return h.Hub
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := latest()
	if h := s.byOrigin[origin]; h != nil {
		if c := s.groups.Machine().FindByOrigin(origin); h.id != k.ID() && c != nil && c.ID() == k.ID() {
			// The keyspace has moved, so its watchers continue from the target group.
			delete(s.byID, h.id)
			h.id = k.ID()
			s.byID[h.id] = h
			h.Reset(k.KV())
		}
		return h.Hub
	}
	h := s.defaultHub.NewSibling(k.KV())
	if k.IsDeleted() {
		h.Close()
		return h
	}
	s.byID[k.ID()] = &keyspaceHub{h, k.ID(), origin}
	s.byOrigin[origin] = s.byID[k.ID()]
	return h
}

func (s *watchHubs) find(id state.KeyspaceID) *keyspaceHub {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byID[id]
}

// PublishKeyspaces implements replica.WatchEventSink.
func (s *watchHubs) PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace) {
	for _, e := range events {
		if h := s.find(e.Keyspace.ID()); h != nil {
			h.Publish(e.Events)
		}
	}
	if len(deleted) > 0 {
		s.groups.handles.stale.Store(true)
	}
	for _, k := range deleted {
		if h := s.find(k.ID()); h != nil {
			h.SuspendReplay() // its rows are about to be removed, and this member may learn of a move much later
			s.needsReconcile.Store(true)
			s.reconcile()
		}
	}
}

// reconcile cancels the watches of deleted keyspaces, and switches those of moved keyspaces to the target
// group. It also runs on every tick of the first group, because a member may apply the deletion of the source
// before it learns of the move.
func (s *watchHubs) reconcile() {
	if !s.needsReconcile.Swap(false) {
		return
	}
	catalog := s.groups.Machine()
	for _, h := range s.list() {
		c := catalog.FindByOrigin(h.origin)
		if c == nil {
			s.remove(h)
			continue
		}
		switch stored := s.groups.resolve(c); {
		case !stored.Ready() || stored.IsDeleted():
			s.needsReconcile.Store(true) // this member lags in the keyspace's group; retry
		case stored.ID() != h.id:
			s.hubFor(func() *state.Keyspace { return s.groups.resolve(c) }, h.origin)
		case h.IsReplaySuspended():
			h.Reset(stored.KV())
		}
	}
}

// checkCatalog updates the hubs and the keyspace handles after a catalog change. It is called on every tick
// of the first group.
func (s *watchHubs) checkCatalog() {
	m := s.groups.Machine()
	if changes := m.CatalogChanges(); m != s.machine || changes != s.catalogChanges { // installing a snapshot replaces the machine
		s.machine, s.catalogChanges = m, changes
		s.needsReconcile.Store(true)
		next := make(chan struct{})
		close(*s.catalogChanged.Swap(&next))
		s.groups.handles.stale.Store(true)
	}
	if s.needsReconcile.Load() && s.groups.transferTokens() {
		s.machine = nil // retry on the next tick
	}
	s.groups.handles.refresh(m)
	s.reconcile()
}

func (s *watchHubs) list() (all []keyspaceHub) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, h := range s.byID {
		all = append(all, *h)
	}
	return all
}

func (s *watchHubs) remove(h keyspaceHub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Close()
	delete(s.byID, h.id)
	delete(s.byOrigin, h.origin)
}

// KeyspaceNeedsPrevKV implements replica.WatchEventSink.
func (s *watchHubs) KeyspaceNeedsPrevKV(id state.KeyspaceID) bool {
	h := s.find(id)
	return h != nil && h.NeedsPrevKV()
}

// reset updates the hubs after a snapshot has replaced all keyspaces of a group.
func (s *watchHubs) reset(old, installed *state.Machine) {
	s.groups.handles.stale.Store(true)
	for _, h := range s.list() {
		if old.FindID(h.id) == nil {
			continue // the keyspace is in another group
		}
		if k := installed.FindID(h.id); k != nil && k.Ready() {
			h.Reset(k.KV())
		} else { // the keyspace was deleted or moved
			h.SuspendReplay()
			s.needsReconcile.Store(true)
		}
	}
}

func (s *watchHubs) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.byID {
		h.Close()
	}
}
