package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// groupEvents receives the events of all keyspaces of a group. Events gets them for the default
// keyspace, and hubs for the others.
type groupEvents struct {
	Events
	*hubs
}

// hubs are the watch hubs of the keyspaces beside the default one, in all groups. A keyspace has
// one from its first watcher on, and keeps it when it moves to another group.
type hubs struct {
	groups *Groups
	// first is the hub of the default keyspace.
	first *watch.Hub
	// unsettled: a keyspace with a hub was deleted or has moved, and the hub does not know it
	// yet.
	unsettled atomic.Bool
	// machine is the state of the first group at the last tick, and catalog its CatalogChanges.
	machine *state.Machine
	catalog uint64
	// noted is closed at the next change of the catalogue.
	noted atomic.Pointer[chan struct{}]

	mu sync.RWMutex
	// all has the hubs by the keyspace's ID, and origins by Keyspace.origin.
	all     map[state.KeyspaceID]*keyspaceHub
	origins map[state.KeyspaceID]*keyspaceHub
}

type keyspaceHub struct {
	*watch.Hub
	id, origin state.KeyspaceID
}

// hubFor returns the hub of a keyspace, and makes it if there is none. The function now
// returns the keyspace's newest state. hubFor holds mu while the hub reads the newest
// revision, so that all later events find the hub. A snapshot may replace the state meanwhile:
// reset then finds the hub, or the hub begins with the new state.
func (s *hubs) hubFor(now func() *state.Keyspace, origin state.KeyspaceID) *watch.Hub {
	if h := s.find(now().ID()); h != nil {
		return h.Hub
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := now()
	if h := s.origins[origin]; h != nil {
		if c := s.groups.Machine().Current(origin); h.id != k.ID() && c != nil && c.ID() == k.ID() {
			// It has moved: its watchers read on at its new place.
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

// PublishOthers implements replica.Events.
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
			h.Hold() // its rows are removed next, and it may be long until this member hears of a move
			s.unsettled.Store(true)
			s.settle()
		}
	}
}

// settle ends the watches of deleted keyspaces. If a keyspace has moved, its watches read on at
// its new place. It is called at each tick of the first group, too: a member may hear of a
// deletion before it hears of the move.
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
			s.unsettled.Store(true) // this member hears more soon
		case there.ID() != h.id:
			s.hubFor(func() *state.Keyspace { return s.groups.withKeys(c) }, h.origin)
		case h.Held():
			h.Reset(there.KV())
		}
	}
}

// noteCatalog is called at each tick of the first group.
func (s *hubs) noteCatalog() {
	m := s.groups.Machine()
	if now := m.CatalogChanges(); m != s.machine || now != s.catalog { // a snapshot brings another machine
		s.machine, s.catalog = m, now
		s.unsettled.Store(true)
		next := make(chan struct{})
		close(*s.noted.Swap(&next))
		s.groups.inUse.stale.Store(true)
	}
	if s.unsettled.Load() && s.groups.passTokens() {
		s.machine = nil // again at the next tick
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

// OtherWantsPrevs implements replica.Events.
func (s *hubs) OtherWantsPrevs(id state.KeyspaceID) bool {
	h := s.find(id)
	return h != nil && h.WantsPrevs()
}

// reset says that a snapshot has replaced all keyspaces of a group.
func (s *hubs) reset(old, now *state.Machine) {
	s.groups.inUse.stale.Store(true)
	for _, h := range s.list() {
		if old.FindID(h.id) == nil {
			continue // it is in another group
		}
		if k := now.FindID(h.id); k != nil && k.Ready() {
			h.Reset(k.KV())
		} else { // it was deleted or has moved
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
