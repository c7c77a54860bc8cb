package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
)

// keyspaceHandles caches the Keyspace handles that were handed out. Callers may keep a handle indefinitely,
// so a handle must release its reference to the keys once they are deleted or moved.
type inUse struct {
	// stale is set if some handles may refer to an outdated state.
	stale atomic.Bool
	mu    sync.Mutex
	// byOrigin holds the handles by Keyspace.origin, until their keyspaces are deleted permanently.
	all map[state.KeyspaceID]*Keyspace
}

// Handle returns the handle of a keyspace, which must be Ready.
func (g *Groups) In(k *state.Keyspace) *Keyspace {
	origin := g.Origin(k.ID())
	g.inUse.mu.Lock()
	defer g.inUse.mu.Unlock()
	if in := g.inUse.all[origin]; in != nil {
		return in
	}
	if origin != k.ID() {
		g.passTokens()
	}
	in := &Keyspace{groups: g, origin: origin}
	in.at.Store(g.siteOf(k))
	if g.Machine().IsKept(origin) {
		g.inUse.all[origin] = in
	}
	if g.Machine().Current(origin) == nil {
		in.giveUp()
	}
	return in
}

// refresh makes every handle release keys that were deleted, moved, or replaced by a snapshot. It is called
// on every tick of the first group.
func (u *inUse) settle(home *state.Machine) {
	if !u.stale.Swap(false) {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for origin, k := range u.all {
		if home.Current(origin) == nil {
			k.giveUp()
			if !home.IsKept(origin) {
				delete(u.all, origin)
			}
			continue
		}
		at := k.currentSite()
		at.renew()
		if at.left() { // this member does not know the new location yet; retry
			u.stale.Store(true)
		}
	}
}

// releaseKeys drops the handle's reference to the keys of a deleted keyspace.
func (k *Keyspace) giveUp() {
	last := &k.at.Load().last
	for was := last.Load(); !last.CompareAndSwap(was, was.Remains()); was = last.Load() {
	}
}
