package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
)

// keyspaceHandleCache tracks the Keyspace handles that were given to callers. A caller may keep a handle
// indefinitely, so the cache makes each handle drop its reference to the keyspace's data after a deletion or
// a move, which lets that memory be freed.
type keyspaceHandleCache struct {
	// needsRefresh is true if some handles may still refer to keyspace data that was deleted, moved or
	// replaced.
	needsRefresh atomic.Bool
	mu           sync.Mutex
	// handlesByOriginalID holds the handles by the ID that their keyspace was created with. A handle is
	// removed when its keyspace is deleted permanently.
	handlesByOriginalID map[state.KeyspaceID]*Keyspace
}

// KeyspaceHandle returns the handle that serves requests for keyspace k. k.IsServable must be true.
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
		handle.releaseDeletedKeyspaceMemory()
	}
	return handle
}

// refreshHandles makes every handle drop its references to keyspace data that was deleted, moved, or replaced
// by a snapshot, so that the memory can be freed. It is called on every tick of the first Raft group.
func (u *keyspaceHandleCache) refreshHandles(catalog *state.Machine) {
	if !u.needsRefresh.Swap(false) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for origin, k := range u.handlesByOriginalID {
		if catalog.KeyspaceByOriginalID(origin) == nil {
			k.releaseDeletedKeyspaceMemory()
			if !catalog.IsLiveOrSoftDeleted(origin) {
				delete(u.handlesByOriginalID, origin)
			}
			continue
		}
		loc := k.currentLocation()
		loc.refreshKeyspaceState()
		// If the keyspace is moving and this member does not know its new group yet, retry on the next tick.
		if loc.isStale() {
			u.needsRefresh.Store(true)
		}
	}
}

// releaseDeletedKeyspaceMemory replaces the handle's reference to a deleted keyspace with an empty stub, so that the
// keyspace's memory can be freed.
func (k *Keyspace) releaseDeletedKeyspaceMemory() {
	last := &k.location.Load().lastKeyspaceState
	for old := last.Load(); !last.CompareAndSwap(old, old.NewDeletedKeyspaceStub()); old = last.Load() {
	}
}

// transferAuthTokens keeps clients logged in across keyspace moves: it copies the authentication tokens that
// this member holds for each moved keyspace from the source to the target. incomplete is true if a target is
// not available on this member yet, so that the call must be repeated.
func (g *Groups) transferAuthTokens() (incomplete bool) {
	catalog := g.Machine()
	for _, d := range g.Drivers() {
		for _, k := range d.stateMachine.Load().Keyspaces() {
			i := k.Info()
			if !i.WasFrozenForCopy() {
				continue
			}
			target := catalog.KeyspaceByID(i.FrozenForTargetID)
			if target == nil || target.Stage().IsProvisional() {
				continue // the keyspace's move to another group is not complete yet
			}
			if stored := g.lookupKeyspaceInOwningGroup(target); stored.IsServable() {
				stored.Tokens().CopyTokensFrom(k.Tokens())
			} else {
				incomplete = true
			}
		}
	}
	return incomplete
}
