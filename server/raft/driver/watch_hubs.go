package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// groupEvents routes the events of a group: those of the default keyspace go to Events, and all others to
// watchHubs.
type groupEvents struct {
	Events
	*hubs
}

// watchHubs holds the watch hubs of all keyspaces except the default one, across all groups. A keyspace gets
// a hub with its first watcher, and keeps it when it moves to another group.
type hubs struct {
	groups *Groups
	// defaultHub is the hub of the default keyspace.
	first *watch.Hub
	// needsReconcile is set when a keyspace with a hub may have been deleted or moved, and the hub has not
	// been updated yet.
	unsettled atomic.Bool
	// machine is the first group's state machine at the last tick, and catalogChanges is its CatalogChanges
	// at that time.
	machine *state.Machine
	catalog uint64
	// catalogChanged is closed at the next change of the catalog.
	noted atomic.Pointer[chan struct{}]

	mu sync.RWMutex
	// byID indexes the hubs by the current keyspace ID, and byOrigin by Keyspace.origin.
	all     map[state.KeyspaceID]*keyspaceHub
	origins map[state.KeyspaceID]*keyspaceHub
}

type keyspaceHub struct {
	*watch.Hub
	id, origin state.KeyspaceID
}

// hubFor returns the hub of a keyspace, creating it if necessary. latest returns the keyspace's latest state.
// hubFor holds mu while a new hub reads the current revision, so that all later events reach the hub. If a
// snapshot replaces the state concurrently, either reset finds the hub or the hub starts from the new state.
func (s *hubs) hubFor(now func() *state.Keyspace, origin state.KeyspaceID) *watch.Hub {
	if h := s.find(now().ID()); h != nil {
		return h.Hub
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := now()
	if h := s.origins[origin]; h != nil {
		if c := s.groups.Machine().Current(origin); h.id != k.ID() && c != nil && c.ID() == k.ID() {
			// The keyspace has moved, so its watchers continue from the target group.
			delete(s.all, h.id)
			h.id = k.ID()
			s.all[h.id] = h
			h.Reset(k.KV())
		}
		return h.Hub
	}
	h := s.first.Beside(k.KV())
	if k.Gone() {
		h.Close()
		return h
	}
	s.all[k.ID()] = &keyspaceHub{h, k.ID(), origin}
	s.origins[origin] = s.all[k.ID()]
	return h
}

func (s *hubs) find(id state.KeyspaceID) *keyspaceHub {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.all[id]
}

// PublishKeyspaces implements replica.Events.
func (s *hubs) PublishOthers(events []state.KeyspaceEvents, deleted []*state.Keyspace) {
	for _, e := range events {
		if h := s.find(e.Keyspace.ID()); h != nil {
			h.Publish(e.Events)
		}
	}
	if len(deleted) > 0 {
		s.groups.inUse.stale.Store(true)
	}
	for _, k := range deleted {
		if h := s.find(k.ID()); h != nil {
			h.Hold() // its rows are about to be removed, and this member may learn of a move much later
			s.unsettled.Store(true)
			s.settle()
		}
	}
}

// reconcile cancels the watches of deleted keyspaces, and switches those of moved keyspaces to the target
// group. It also runs on every tick of the first group, because a member may apply the deletion of the source
// before it learns of the move.
func (s *hubs) settle() {
	if !s.unsettled.Swap(false) {
		return
	}
	home := s.groups.Machine()
	for _, h := range s.list() {
		c := home.Current(h.origin)
		if c == nil {
			s.end(h)
			continue
		}
		switch there := s.groups.withKeys(c); {
		case !there.Ready() || there.Gone():
			s.unsettled.Store(true) // this member lags in the keyspace's group; retry
		case there.ID() != h.id:
			s.hubFor(func() *state.Keyspace { return s.groups.withKeys(c) }, h.origin)
		case h.Held():
			h.Reset(there.KV())
		}
	}
}

// checkCatalog updates the hubs and the keyspace handles after a catalog change. It is called on every tick
// of the first group.
func (s *hubs) noteCatalog() {
	m := s.groups.Machine()
	if now := m.CatalogChanges(); m != s.machine || now != s.catalog { // installing a snapshot replaces the machine
		s.machine, s.catalog = m, now
		s.unsettled.Store(true)
		next := make(chan struct{})
		close(*s.noted.Swap(&next))
		s.groups.inUse.stale.Store(true)
	}
	if s.unsettled.Load() && s.groups.passTokens() {
		s.machine = nil // retry on the next tick
	}
	s.groups.inUse.settle(m)
	s.settle()
}

func (s *hubs) list() (all []keyspaceHub) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, h := range s.all {
		all = append(all, *h)
	}
	return all
}

func (s *hubs) end(h keyspaceHub) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Close()
	delete(s.all, h.id)
	delete(s.origins, h.origin)
}

// KeyspaceNeedsPrevKV implements replica.Events.
func (s *hubs) OtherWantsPrevs(id state.KeyspaceID) bool {
	h := s.find(id)
	return h != nil && h.WantsPrevs()
}

// reset updates the hubs after a snapshot has replaced all keyspaces of a group.
func (s *hubs) reset(old, now *state.Machine) {
	s.groups.inUse.stale.Store(true)
	for _, h := range s.list() {
		if old.FindID(h.id) == nil {
			continue // the keyspace is in another group
		}
		if k := now.FindID(h.id); k != nil && k.Ready() {
			h.Reset(k.KV())
		} else { // the keyspace was deleted or moved
			h.Hold()
			s.unsettled.Store(true)
		}
	}
}

func (s *hubs) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.all {
		h.Close()
	}
}
