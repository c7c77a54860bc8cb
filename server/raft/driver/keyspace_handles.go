package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
)

// keyspaceHandleCache caches the Keyspace handles that were handed out. Callers may keep a handle indefinitely,
// so a handle must release its reference to the keys once they are deleted or moved.
type keyspaceHandleCache struct {
	// needsRefresh is set if some handles may refer to an outdated state.
	needsRefresh atomic.Bool
	mu           sync.Mutex
	// handlesByOriginalID holds the handles by Keyspace.originalID, until their keyspaces are deleted permanently.
	handlesByOriginalID map[state.KeyspaceID]*Keyspace
}

// KeyspaceHandle returns the handle of a keyspace, which must be Ready.
func (g *Groups) KeyspaceHandle(k *state.Keyspace) *Keyspace {
	origin := g.OriginalKeyspaceID(k.ID())
	g.keyspaceHandles.mu.Lock()
	defer g.keyspaceHandles.mu.Unlock()
	if handle := g.keyspaceHandles.handlesByOriginalID[origin]; handle != nil {
		return handle
	}
	if origin != k.ID() {
		g.transferAuthTokens()
	}
	handle := &Keyspace{groups: g, originalID: origin}
	handle.location.Store(g.locateKeyspace(k))
	if g.Machine().IsLiveOrSoftDeleted(origin) {
		g.keyspaceHandles.handlesByOriginalID[origin] = handle
	}
	if g.Machine().KeyspaceByOriginalID(origin) == nil {
		handle.releaseDeletedState()
	}
	return handle
}

// refreshHandles makes every handle release keys that were deleted, moved, or replaced by a snapshot. It is called
// on every tick of the first group.
func (u *keyspaceHandleCache) refreshHandles(catalog *state.Machine) {
	if !u.needsRefresh.Swap(false) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for origin, k := range u.handlesByOriginalID {
		if catalog.KeyspaceByOriginalID(origin) == nil {
			k.releaseDeletedState()
			if !catalog.IsLiveOrSoftDeleted(origin) {
				delete(u.handlesByOriginalID, origin)
			}
			continue
		}
		loc := k.currentLocation()
		loc.refreshKeyspaceState()
		if loc.isStale() { // this member does not know the new location yet; retry
			u.needsRefresh.Store(true)
		}
	}
}

// releaseDeletedState drops the handle's reference to the keys of a deleted keyspace.
func (k *Keyspace) releaseDeletedState() {
	last := &k.location.Load().lastKeyspaceState
	for old := last.Load(); !last.CompareAndSwap(old, old.NewDeletedStub()); old = last.Load() {
	}
}
