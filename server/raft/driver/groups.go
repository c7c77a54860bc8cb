package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// Groups holds a member's hosts, one for each group. The first group also decides about the
// members, the other groups, and the group of each keyspace.
//
// The other groups copy what the first one decides about members and keyspaces; following has
// the steps. A decision about a member is never taken back: it is added, promoted, marked as
// leaving, and then removed for ever. So a leader may safely follow an old decision.
type Groups struct {
	// open makes the host of a group that this member does not have yet, and starts it.
	open func(state.GroupInfo) (*Host, error)
	// all is replaced when a host is added. The first group comes first.
	all     atomic.Pointer[[]*Host]
	opening sync.Mutex
	hubs    hubs
	inUse   inUse
	moves   moves
	imports imports
	// sightings is for EndRetired.
	sightings sightings
}

// NewGroups returns the groups of a member that has no host yet. The first host that New
// makes with them belongs to the first group.
func NewGroups(open func(state.GroupInfo) (*Host, error)) *Groups {
	g := &Groups{open: open, inUse: inUse{all: map[state.KeyspaceID]*Keyspace{}}}
	g.all.Store(&[]*Host{})
	g.hubs = hubs{groups: g, all: map[state.KeyspaceID]*keyspaceHub{}, origins: map[state.KeyspaceID]*keyspaceHub{}}
	noted := make(chan struct{})
	g.hubs.noted.Store(&noted)
	return g
}

// KeyspacesChanged returns a channel that is closed soon after keyspaces or their settings change.
func (g *Groups) KeyspacesChanged() <-chan struct{} { return *g.hubs.noted.Load() }

// All are the hosts, by group.
func (g *Groups) All() []*Host { return *g.all.Load() }

// First is the host of the first group.
func (g *Groups) First() *Host { return (*g.all.Load())[0] }

// others are the hosts of all groups but the first one.
func (g *Groups) others() []*Host { return (*g.all.Load())[1:] }

// Get returns the host of a group; nil: this member does not have it yet.
func (g *Groups) Get(id state.GroupID) *Host {
	for _, h := range g.All() {
		if h.c.Group == id {
			return h
		}
	}
	return nil
}

func (g *Groups) add(h *Host) {
	g.opening.Lock()
	defer g.opening.Unlock()
	if len(g.All()) == 0 {
		g.hubs.first = h.c.Hub
	}
	all := append(slices.Clone(g.All()), h)
	slices.SortFunc(all, func(a, b *Host) int { return cmp.Compare(a.c.Group, b.c.Group) })
	g.all.Store(&all)
}

// OpenMissing opens the groups that were added to the cluster, and that this member does not
// have yet. One call runs at a time.
func (g *Groups) OpenMissing() error {
	for _, i := range g.First().machine.Load().Groups() {
		if g.Get(i.ID) != nil {
			continue
		}
		if _, err := g.open(i); err != nil {
			return fmt.Errorf("open group %d: %w", i.ID, err)
		}
	}
	return nil
}

// keyspacesIn counts the keyspaces of each group, without the default one.
func (g *Groups) keyspacesIn() map[state.GroupID]int {
	count := map[state.GroupID]int{}
	for _, k := range g.Machine().Keyspaces() {
		if k.Info().From == 0 { // not the target or the remains of a move
			count[max(k.Info().Group, state.FirstGroup)]++
		}
	}
	return count
}

// GroupStatus tells about each group.
func (g *Groups) GroupStatus() (all []replica.GroupStatus) {
	count := g.keyspacesIn()
	for _, h := range g.All() {
		id := h.c.Group
		index, term := h.LogEnd()
		all = append(all, replica.GroupStatus{
			Group: id, Status: h.Status(), Leaderless: h.leaderless.Load(), Keyspaces: count[id], SizeBytes: h.machine.Load().Size().UsedBytes,
			LogIndex: index, LogTerm: term,
		})
	}
	return all
}

// AddGroup adds a group, and returns once it has a leader.
func (g *Groups) AddGroup(ctx context.Context, by auth.Identity) (replica.GroupStatus, error) {
	first := g.First()
	for {
		next := state.FirstGroup + 1
		if all := first.machine.Load().Groups(); len(all) > 0 {
			next = all[len(all)-1].ID + 1
		}
		c := state.AddGroup(next)
		c.By = by
		err := first.do(ctx, c)
		if errors.Is(err, state.ErrGroupExists) {
			continue // somebody else has just added one
		}
		if err != nil {
			return replica.GroupStatus{}, err
		}
		return g.awaitLeader(ctx, next)
	}
}

func (g *Groups) awaitLeader(ctx context.Context, id state.GroupID) (replica.GroupStatus, error) {
	for {
		for _, s := range g.GroupStatus() {
			if s.Group == id && s.Leader != 0 {
				return s, nil
			}
		}
		if err := g.First().pause(ctx, g.First().c.TickInterval); err != nil {
			return replica.GroupStatus{}, err
		}
	}
}

// Unreachable notes that messages of any group to a peer may be lost.
func (g *Groups) Unreachable(id uint64) {
	for _, h := range g.All() {
		h.Unreachable(id)
	}
}

// Disconnected notes that the connection to a peer has ended, so that messages may be lost.
func (g *Groups) Disconnected(id uint64) {
	for _, h := range g.All() {
		h.Disconnected(id)
	}
}

// Arriving notes that a part of a large message of a peer has arrived. If the peer cannot be
// reached, the part may come from a proxy that outlives it.
func (g *Groups) Arriving(id uint64) {
	for _, h := range g.All() {
		h.inbox.do(func(r *replica.Replica) error {
			if h.peers.Connected(id).IsZero() {
				return nil
			}
			return r.Arriving(id)
		})
	}
}

// ProcessEnded notes that a peer's process has ended.
func (g *Groups) ProcessEnded(id uint64) {
	for _, h := range g.All() {
		h.ProcessEnded(id)
	}
}

// isFirst tells whether this is the host of the first group.
func (h *Host) isFirst() bool { return h.c.Groups.First() == h }

// home is the state of the first group.
func (h *Host) home() *state.Machine { return h.c.Groups.First().machine.Load() }

// groupsChanged makes this member open groups that were added. It is called on the apply
// goroutine.
func (h *Host) groupsChanged() {
	if n := len(h.machine.Load().Groups()); n != h.groups && h.c.OnGroups != nil {
		h.groups = n
		h.c.OnGroups()
	}
}

// noteLeaderless is called at each tick. It reports once that the group has had no leader for
// longer than elections take, and once that it has one again.
func (h *Host) noteLeaderless() {
	if h.replica.Status().Leader != 0 {
		h.ticksWithoutLeader = 0
		if h.leaderless.Swap(false) {
			h.c.Logger.Info("the group has a leader again", "group", h.c.Group)
		}
		return
	}
	h.ticksWithoutLeader++
	if h.ticksWithoutLeader == leaderlessElections*h.c.ElectionTicks {
		h.leaderless.Store(true)
		h.c.Logger.Warn("the group has no leader: too many of its members are out of reach", "group", h.c.Group)
	}
}

// leaderlessElections is for how many election timeouts a group may be without a leader
// before that is reported.
const leaderlessElections = 3
