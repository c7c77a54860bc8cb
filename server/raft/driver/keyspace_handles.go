package driver

import (
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/state"
)

// inUse has the Keyspace of each keyspace that somebody has asked for. Callers may keep a Keyspace
// for ever, so it has to let go of the keys when they are deleted or have moved.
type inUse struct {
	// stale: some keyspaces may hold an outdated state.
	stale atomic.Bool
	mu    sync.Mutex
	// all has them by Keyspace.origin, until they are deleted and cannot come back.
	all map[state.KeyspaceID]*Keyspace
}

// In returns the host for a keyspace that is Ready.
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

// settle makes each Keyspace let go of keys that were deleted, have moved or were replaced by a
// snapshot. It is called at each tick of the first group.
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
		if at.left() { // this member hears of its new place soon
			u.stale.Store(true)
		}
	}
}

// giveUp is called while the keyspace is deleted.
func (k *Keyspace) giveUp() {
	last := &k.at.Load().last
	for was := last.Load(); !last.CompareAndSwap(was, was.Remains()); was = last.Load() {
	}
}
