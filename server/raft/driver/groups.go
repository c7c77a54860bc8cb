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
// The other groups replicate the first group's decisions about members and keyspaces; groupSyncState lists
// the steps. A decision about a member is never reverted: a member is added, promoted, marked as leaving, and
// then removed permanently. A leader can therefore safely act on an old decision.
type Groups struct {
	// open creates and starts the driver of a group that this member does not have yet.
	open func(state.GroupInfo) (*Driver, error)
	// all is sorted by group ID, and is copied on write when a driver is added.
	all     atomic.Pointer[[]*Driver]
	addMu   sync.Mutex
	hubs    watchHubs
	handles keyspaceHandles
	moves   moveTracker
	imports importTracker
	// deletions is used by PurgeSoftDeleted.
	deletions deletionObserver
}

// NewGroups returns an empty Groups. The first driver that New adds to it must be that of the first group.
func NewGroups(open func(state.GroupInfo) (*Driver, error)) *Groups {
	g := &Groups{open: open, handles: keyspaceHandles{byOrigin: map[state.KeyspaceID]*Keyspace{}}}
	g.all.Store(&[]*Driver{})
	g.hubs = watchHubs{groups: g, byID: map[state.KeyspaceID]*keyspaceHub{}, byOrigin: map[state.KeyspaceID]*keyspaceHub{}}
	changed := make(chan struct{})
	g.hubs.catalogChanged.Store(&changed)
	return g
}

// KeyspacesChanged returns a channel that is closed soon after keyspaces or their settings change.
func (g *Groups) KeyspacesChanged() <-chan struct{} { return *g.hubs.catalogChanged.Load() }

// All returns the drivers, sorted by group ID.
func (g *Groups) All() []*Driver { return *g.all.Load() }

// First returns the driver of the first group.
func (g *Groups) First() *Driver { return (*g.all.Load())[0] }

// others returns the drivers of all groups except the first.
func (g *Groups) others() []*Driver { return (*g.all.Load())[1:] }

// Get returns the driver of a group, or nil if this member has not opened the group yet.
func (g *Groups) Get(id state.GroupID) *Driver {
	for _, d := range g.All() {
		if d.cfg.Group == id {
			return d
		}
	}
	return nil
}

func (g *Groups) add(d *Driver) {
	g.addMu.Lock()
	defer g.addMu.Unlock()
	if len(g.All()) == 0 {
		g.hubs.defaultHub = d.cfg.Hub
	}
	all := append(slices.Clone(g.All()), d)
	slices.SortFunc(all, func(a, b *Driver) int { return cmp.Compare(a.cfg.Group, b.cfg.Group) })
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
func (g *Groups) keyspaceCounts() map[state.GroupID]int {
	count := map[state.GroupID]int{}
	for _, k := range g.Machine().Keyspaces() {
		if k.Info().Replaces == 0 { // skip the target and the leftover source of a move
			count[max(k.Info().Group, state.FirstGroup)]++
		}
	}
	return count
}

// GroupStatus returns the status of every group.
func (g *Groups) GroupStatus() (all []replica.GroupStatus) {
	count := g.keyspaceCounts()
	for _, d := range g.All() {
		id := d.cfg.Group
		index, term := d.LastLogPosition()
		all = append(all, replica.GroupStatus{
			Group: id, Status: d.Status(), Leaderless: d.leaderless.Load(), Keyspaces: count[id], SizeBytes: d.machine.Load().Size().UsedBytes,
			LogIndex: index, LogTerm: term,
		})
	}
	return all
}

// AddGroup adds a Raft group to the cluster, and returns once the group has a leader.
func (g *Groups) AddGroup(ctx context.Context, caller auth.Identity) (replica.GroupStatus, error) {
	first := g.First()
	for {
		next := state.FirstGroup + 1
		if all := first.machine.Load().Groups(); len(all) > 0 {
			next = all[len(all)-1].ID + 1
		}
		c := state.AddGroup(next)
		c.Caller = caller
		err := first.execute(ctx, c)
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
		if err := g.First().sleep(ctx, g.First().cfg.TickInterval); err != nil {
			return replica.GroupStatus{}, err
		}
	}
}

// Unreachable notifies all groups that messages to a peer may have been lost.
func (g *Groups) Unreachable(id uint64) {
	for _, d := range g.All() {
		d.Unreachable(id)
	}
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (g *Groups) Disconnected(id uint64) {
	for _, d := range g.All() {
		d.Disconnected(id)
	}
}

// MessageInProgress notifies all groups that part of a large message from a peer has arrived. It is ignored
// if the peer is unreachable, because the data may then come from a proxy that has outlived the peer.
func (g *Groups) MessageInProgress(id uint64) {
	for _, d := range g.All() {
		d.inbox.schedule(func(r *replica.Replica) error {
			if d.peers.Connected(id).IsZero() {
				return nil
			}
			return r.MessageInProgress(id)
		})
	}
}

// ProcessExited handles the exit of a peer's process.
func (g *Groups) ProcessExited(id uint64) {
	for _, d := range g.All() {
		d.ProcessExited(id)
	}
}

// isFirst reports whether this driver runs the first group.
func (d *Driver) isFirst() bool { return d.cfg.Groups.First() == d }

// firstGroupState returns the state machine of the first group.
func (d *Driver) firstGroupState() *state.Machine { return d.cfg.Groups.First().machine.Load() }

// notifyNewGroups calls Config.OnGroupAdded if the number of groups has changed. It runs on the apply
// goroutine.
func (d *Driver) notifyNewGroups() {
	if n := len(d.machine.Load().Groups()); n != d.groupCount && d.cfg.OnGroupAdded != nil {
		d.groupCount = n
		d.cfg.OnGroupAdded()
	}
}

// checkLeaderless is called on every tick. It logs once when the group has had no leader for longer than an
// election normally takes, and once when the group has a leader again.
func (d *Driver) checkLeaderless() {
	if d.replica.Status().Leader != 0 {
		d.ticksWithoutLeader = 0
		if d.leaderless.Swap(false) {
			d.cfg.Logger.Info("the group has a leader again", "group", d.cfg.Group)
		}
		return
	}
	d.ticksWithoutLeader++
	if d.ticksWithoutLeader == leaderlessElectionTimeouts*d.cfg.ElectionTicks {
		d.leaderless.Store(true)
		d.cfg.Logger.Warn("the group has no leader because too many of its members are unreachable", "group", d.cfg.Group)
	}
}

// leaderlessElectionTimeouts is the number of election timeouts after which a group without a leader is
// reported.
const leaderlessElectionTimeouts = 3
