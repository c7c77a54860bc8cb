package driver

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// Machine is the state of the first group, which has the catalogue.
func (g *Groups) Machine() *state.Machine { return g.First().Machine() }

// Find returns the keyspace with a name; nil: this member does not know it. It is not Ready
// while it is being imported, or while its group lags behind the first one.
func (g *Groups) Find(name string) *state.Keyspace { return g.withKeys(g.Machine().Find(name)) }

// Keyspaces lists all keyspaces but the default one, as Find returns them.
func (g *Groups) Keyspaces() []*state.Keyspace {
	var all []*state.Keyspace
	for _, k := range g.Machine().Keyspaces() {
		if k.Info().From == 0 { // not one of a move
			all = append(all, g.withKeys(k))
		}
	}
	return all
}

// withKeys returns a keyspace as its own group has it.
func (g *Groups) withKeys(k *state.Keyspace) *state.Keyspace {
	if k == nil || k.Info().Group == 0 || k.Info().Filling {
		return k
	}
	if h := g.hostOf(k); h != nil {
		if there := h.machine.Load().FindID(k.ID()); there != nil {
			return there
		}
	}
	return k
}

// InfoOf returns a keyspace's entry in the catalogue.
func (g *Groups) InfoOf(k *state.Keyspace) *state.KeyspaceInfo {
	if c := g.Machine().FindID(k.ID()); c != nil {
		return c.Info()
	}
	return k.Info()
}

// hostOf returns the host of the group that has a keyspace; nil: this member does not have the
// group yet.
func (g *Groups) hostOf(k *state.Keyspace) *Host {
	if in := k.Info().Group; in != 0 {
		return g.Get(in)
	}
	return g.Get(k.Group())
}

// Await returns once this member's state holds what was done to a keyspace before the call. The
// keyspace may have been created through another member.
func (g *Groups) Await(ctx context.Context, name string) error {
	if err := g.First().ReadBarrier(ctx); err != nil {
		return err
	}
	k := g.Machine().Find(name)
	if k == nil || k.Info().Group == 0 || k.Info().Filling {
		return nil
	}
	_, err := g.settle(ctx, k)
	return err
}

// Create makes a keyspace, in the group with the least load. i.ID and i.Group are ignored. If it
// returns an error and a keyspace, the keyspace's group has not made it yet.
func (g *Groups) Create(ctx context.Context, by auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	if i.Filling || g.lostRev(i.Name) == 0 {
		// This member may not know yet that a keyspace with the name was deleted.
		if k, err := g.create(ctx, by, i); i.Filling || !errors.Is(err, state.ErrFormerName) {
			return k, err
		}
	}
	// The new keyspace has to go on after the revisions of the earlier one.
	defer g.BeginImport(i.Name)()
	i.Filling = true
	// If the client gives up now, its next try has to find the keyspace complete, or not at all.
	ctx = context.WithoutCancel(ctx)
	k, err := g.create(ctx, by, i)
	if err == nil {
		err = g.openFilled(ctx, by, k, g.lostRev(i.Name))
	}
	if err == nil {
		return g.settle(ctx, k)
	}
	if k != nil {
		err = errors.Join(err, g.First().do(ctx, state.AbandonKeyspace(k.ID())))
	}
	return nil, err
}

// formerRev is state.Machine.FormerRev. Below state.HostingLevel it is 0, because no keyspace can go on after it.
func (g *Groups) formerRev(name string) int64 {
	if g.Machine().Level() < state.HostingLevel {
		return 0
	}
	return g.Machine().FormerRev(name)
}

// lostRev is the newest revision that clients may know if an empty keyspace replaces a lost one. After a restore
// of the cluster, nobody can tell whether it had a keyspace with this name.
func (g *Groups) lostRev(name string) int64 {
	if g.Machine().Level() < state.HostingLevel {
		return 0
	}
	return max(g.formerRev(name), g.Machine().LowestRev())
}

func (g *Groups) create(ctx context.Context, by auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	c := state.CreateKeyspaceIn(g.leastLoaded(), i.Name, i.Settings, i.Filling)
	c.By = by
	r, _, err := g.First().Propose(ctx, c)
	if err = cmp.Or(err, r.Err); err != nil {
		return nil, err
	}
	k := g.Machine().FindID(state.CreatedID(r)) // a newer keyspace may have the name
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // it was deleted at once
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	there, err := g.settle(ctx, k)
	if err != nil {
		return k, err
	}
	return there, nil
}

// settle makes a keyspace in its group, if the group's leader has not done so yet. The
// keyspace may move meanwhile.
func (g *Groups) settle(ctx context.Context, k *state.Keyspace) (*state.Keyspace, error) {
	first, origin := g.First(), cmp.Or(k.Info().Origin, k.ID())
	for {
		seen, _ := first.machine.Load().Applied()
		if k = first.machine.Load().Current(origin); k == nil {
			return nil, state.ErrKeyspaceNotFound
		}
		if h := g.hostOf(k); h != nil {
			there := h.machine.Load().FindID(k.ID())
			if there != nil && (there.Ready() || k.Info().Filling) {
				return there, nil
			}
			var err error
			if there == nil {
				err = h.do(ctx, state.PlaceKeyspace(max(seen, k.BackAt()), k.Info()))
			} else { // it has moved there, and this member has not heard of its last rows
				err = h.ReadBarrier(ctx)
			}
			if err != nil && !errors.Is(err, state.ErrOldPlacement) {
				return nil, err
			}
			if err == nil {
				continue
			}
		}
		// Either this member is about to open the group, or it lags behind in the first one.
		if err := first.pause(ctx, first.c.TickInterval); err != nil {
			return nil, err
		}
		if err := first.ReadBarrier(ctx); err != nil {
			return nil, err
		}
	}
}

// ProposeFor applies a command that fills or opens a keyspace. If its name belonged to a deleted
// keyspace, it opens after the revisions of that one. Else it keeps those that it was filled with, also in a
// restored cluster: most imports are new there.
func (g *Groups) ProposeFor(ctx context.Context, by auth.Identity, k *state.Keyspace, c state.Command) error {
	if c.Kind == state.KindKeyspaceOpen {
		return g.openFilled(ctx, by, k, g.formerRev(k.Info().Name))
	}
	h := g.hostOf(k)
	if h == nil {
		return replica.ErrNoLeader
	}
	if err := g.checkCopySpace(k, writerMarginPercent); err != nil {
		return err
	}
	c.By = by
	return h.do(ctx, c)
}

// openFilled opens a filled keyspace. If rev is not 0, it opens after this revision.
func (g *Groups) openFilled(ctx context.Context, by auth.Identity, k *state.Keyspace, rev int64) error {
	h := g.hostOf(k)
	if h == nil {
		return replica.ErrNoLeader
	}
	if err := h.openAfter(ctx, by, k.ID(), rev); err != nil || h.isFirst() {
		return err
	}
	c := state.OpenKeyspace(k.ID())
	c.By = by
	return g.First().do(ctx, c) // only now can it be used
}

// load is how much a group has written lately.
type load struct {
	mu    sync.Mutex
	bytes float64
	at    time.Time
}

const (
	// After loadMemory, written bytes count for about a third (1/e).
	loadMemory = time.Minute
	// loadStep is the difference in bytes that makes a group count as busier.
	loadStep = 4 << 20
)

func (l *load) add(bytes int64, now time.Time) (recent float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes = l.bytes*math.Exp(-float64(now.Sub(l.at))/float64(loadMemory)) + float64(bytes)
	l.at = now
	return l.bytes
}

// leastLoaded returns the group for a new keyspace: the one that has written least lately. If
// several are equal, it is the one with the fewest keyspaces. 0: the first group.
func (g *Groups) leastLoaded() state.GroupID {
	count := g.keyspacesIn()
	best, least, fewest := state.GroupID(0), math.Inf(1), 0
	for _, h := range g.All() {
		id := h.c.Group
		steps := math.Floor(h.load.add(0, h.c.Runtime.Now()) / loadStep)
		if h.replica.Status().Leader != 0 && (steps < least || steps == least && count[id] < fewest) {
			best, least, fewest = id, steps, count[id]
		}
	}
	if best == state.FirstGroup {
		return 0
	}
	return best
}
