package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
)

// keyspaceHandles caches the Keyspace handles that were handed out. Callers may keep a handle indefinitely,
// so a handle must release its reference to the keys once they are deleted or moved.
type keyspaceHandles struct {
	// stale is set if some handles may refer to an outdated state.
	stale atomic.Bool
	mu    sync.Mutex
	// byOrigin holds the handles by Keyspace.originalID, until their keyspaces are deleted permanently.
	byOrigin map[state.KeyspaceID]*Keyspace
}

// Handle returns the handle of a keyspace, which must be Ready.
func (g *Groups) Handle(k *state.Keyspace) *Keyspace {
	origin := g.Origin(k.ID())
	g.handles.mu.Lock()
	defer g.handles.mu.Unlock()
	if handle := g.handles.byOrigin[origin]; handle != nil {
		return handle
	}
	if origin != k.ID() {
		g.transferTokens()
	}
	handle := &Keyspace{groups: g, origin: origin}
	handle.location.Store(g.locationOf(k))
	if g.Machine().IsLiveOrSoftDeleted(origin) {
		g.handles.byOrigin[origin] = handle
	}
	if g.Machine().FindByOrigin(origin) == nil {
		handle.releaseKeys()
	}
	return handle
}

// refresh makes every handle release keys that were deleted, moved, or replaced by a snapshot. It is called
// on every tick of the first group.
func (u *keyspaceHandles) refresh(catalog *state.Machine) {
	if !u.stale.Swap(false) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for origin, k := range u.byOrigin {
		if catalog.FindByOrigin(origin) == nil {
			k.releaseKeys()
			if !catalog.IsLiveOrSoftDeleted(origin) {
				delete(u.byOrigin, origin)
			}
			continue
		}
		loc := k.currentLocation()
		loc.refresh()
		if loc.isStale() { // this member does not know the new location yet; retry
			u.stale.Store(true)
		}
	}
}

// releaseKeys drops the handle's reference to the keys of a deleted keyspace.
func (k *Keyspace) releaseKeys() {
	last := &k.location.Load().lastState
	for old := last.Load(); !last.CompareAndSwap(old, old.DeletedStub()); old = last.Load() {
	}
}
