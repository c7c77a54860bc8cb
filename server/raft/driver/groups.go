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

// Groups holds a member's drivers, one per Raft group. The first group is the source of truth for the
// membership, the list of groups, and the catalog that assigns each keyspace to a group.
//
// The other groups replicate the first group's decisions about members and keyspaces; groupSync lists the
// steps. A decision about a member is never reverted: a member is added, promoted, marked as leaving, and
// then removed permanently. A leader can therefore safely act on an old decision.
type Groups struct {
	// open creates and starts the driver of a group that this member does not have yet.
	open func(state.GroupInfo) (*Host, error)
	// all is sorted by group ID, and is copied on write when a driver is added.
	all     atomic.Pointer[[]*Host]
	opening sync.Mutex
	hubs    hubs
	inUse   inUse
	moves   moves
	imports imports
	// deletions is used by PurgeSoftDeleted.
	sightings sightings
}

// NewGroups returns an empty Groups. The first driver that New adds to it must be that of the first group.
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

// All returns the drivers, sorted by group ID.
func (g *Groups) All() []*Host { return *g.all.Load() }

// First returns the driver of the first group.
func (g *Groups) First() *Host { return (*g.all.Load())[0] }

// others returns the drivers of all groups except the first.
func (g *Groups) others() []*Host { return (*g.all.Load())[1:] }

// Get returns the driver of a group, or nil if this member has not opened the group yet.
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

// OpenMissing opens the groups that were added to the cluster but are not open on this member yet. It must
// not be called concurrently.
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

// keyspaceCounts returns the number of keyspaces in each group, excluding the default keyspace.
func (g *Groups) keyspacesIn() map[state.GroupID]int {
	count := map[state.GroupID]int{}
	for _, k := range g.Machine().Keyspaces() {
		if k.Info().From == 0 { // skip the target and the leftover source of a move
			count[max(k.Info().Group, state.FirstGroup)]++
		}
	}
	return count
}

// GroupStatus returns the status of every group.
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

// AddGroup adds a Raft group to the cluster, and returns once the group has a leader.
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
			continue // a concurrent request has taken this ID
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

// Unreachable notifies all groups that messages to a peer may have been lost.
func (g *Groups) Unreachable(id uint64) {
	for _, h := range g.All() {
		h.Unreachable(id)
	}
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (g *Groups) Disconnected(id uint64) {
	for _, h := range g.All() {
		h.Disconnected(id)
	}
}

// MessageInProgress notifies all groups that part of a large message from a peer has arrived. It is ignored
// if the peer is unreachable, because the data may then come from a proxy that has outlived the peer.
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

// ProcessExited handles the exit of a peer's process.
func (g *Groups) ProcessEnded(id uint64) {
	for _, h := range g.All() {
		h.ProcessEnded(id)
	}
}

// isFirst reports whether this driver runs the first group.
func (h *Host) isFirst() bool { return h.c.Groups.First() == h }

// firstGroupState returns the state machine of the first group.
func (h *Host) home() *state.Machine { return h.c.Groups.First().machine.Load() }

// notifyNewGroups calls Config.OnGroupAdded if the number of groups has changed. It runs on the apply
// goroutine.
func (h *Host) groupsChanged() {
	if n := len(h.machine.Load().Groups()); n != h.groups && h.c.OnGroups != nil {
		h.groups = n
		h.c.OnGroups()
	}
}

// checkLeaderless is called on every tick. It logs once when the group has had no leader for longer than an
// election normally takes, and once when the group has a leader again.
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
		h.c.Logger.Warn("the group has no leader because too many of its members are unreachable", "group", h.c.Group)
	}
}

// leaderlessElectionTimeouts is the number of election timeouts after which a group without a leader is
// reported.
const leaderlessElections = 3
