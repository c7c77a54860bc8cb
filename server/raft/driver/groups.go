package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/raft/raftgroup"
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
	// openGroup creates and starts the driver of a group that this member does not have yet.
	openGroup func(state.GroupInfo) (*Driver, error)
	// drivers is sorted by group ID. Adding a driver replaces the whole slice, so that readers need no lock.
	drivers         atomic.Pointer[[]*Driver]
	addDriverMu     sync.Mutex
	watchHubs       watchHubRegistry
	keyspaceHandles keyspaceHandleCache
	catalog         Catalog
	// electionTimeoutByPeer maps member IDs to the time.Duration that they have reported.
	electionTimeoutByPeer sync.Map
}

// NewGroups returns a Groups without drivers. The driver of state.FirstGroup must be created before all
// others.
func NewGroups(open func(state.GroupInfo) (*Driver, error)) *Groups {
	g := &Groups{openGroup: open, keyspaceHandles: keyspaceHandleCache{handlesByOriginalID: map[state.KeyspaceID]*Keyspace{}}}
	g.catalog.groups = g
	g.drivers.Store(&[]*Driver{})
	g.watchHubs = watchHubRegistry{
		groups: g, hubsByKeyspaceID: map[state.KeyspaceID]*keyspaceWatchHub{}, hubsByOriginalID: map[state.KeyspaceID]*keyspaceWatchHub{},
	}
	changed := make(chan struct{})
	g.watchHubs.catalogChangedCh.Store(&changed)
	return g
}

// KeyspacesChanged returns a channel that is closed soon after keyspaces or their settings change.
func (g *Groups) KeyspacesChanged() <-chan struct{} { return *g.watchHubs.catalogChangedCh.Load() }

// Drivers returns the drivers, sorted by group ID.
func (g *Groups) Drivers() []*Driver { return *g.drivers.Load() }

// FirstDriver returns the driver of the first Raft group, which stores the cluster's membership and keyspace
// catalog.
func (g *Groups) FirstDriver() *Driver { return (*g.drivers.Load())[0] }

// driversExceptFirst returns the drivers of all Raft groups except state.FirstGroup.
func (g *Groups) driversExceptFirst() []*Driver { return (*g.drivers.Load())[1:] }

// DriverByID returns the driver of a group, or nil if this member has not opened the group yet.
func (g *Groups) DriverByID(id state.GroupID) *Driver {
	for _, d := range g.Drivers() {
		if d.cfg.GroupID == id {
			return d
		}
	}
	return nil
}

func (g *Groups) addDriver(d *Driver) {
	g.addDriverMu.Lock()
	defer g.addDriverMu.Unlock()
	if len(g.Drivers()) == 0 {
		g.watchHubs.defaultHub = d.cfg.WatchHub
	}
	all := append(slices.Clone(g.Drivers()), d)
	slices.SortFunc(all, func(a, b *Driver) int { return cmp.Compare(a.cfg.GroupID, b.cfg.GroupID) })
	g.drivers.Store(&all)
}

// OpenMissingGroups opens the groups that were added to the cluster but are not open on this member yet. It must
// not be called concurrently.
func (g *Groups) OpenMissingGroups() error {
	for _, i := range g.FirstDriver().stateMachine.Load().AdditionalGroups() {
		if g.DriverByID(i.ID) != nil {
			continue
		}
		if _, err := g.openGroup(i); err != nil {
			return fmt.Errorf("open group %d: %w", i.ID, err)
		}
	}
	return nil
}

// keyspaceCountByGroup returns the number of keyspaces in each group, excluding the default keyspace.
func (g *Groups) keyspaceCountByGroup() map[state.GroupID]int {
	count := map[state.GroupID]int{}
	for _, k := range g.Machine().Keyspaces() {
		// Skip the temporary duplicates that exist while a keyspace moves between Raft groups: the unfinished
		// new copy, and the old copy that is not removed yet.
		if !k.Stage().IsDuplicate() {
			count[max(k.Info().Group, state.FirstGroup)]++
		}
	}
	return count
}

// GroupStatus returns the status of every group.
func (g *Groups) GroupStatus() (all []raftgroup.GroupStatus) {
	count := g.keyspaceCountByGroup()
	for _, d := range g.Drivers() {
		id := d.cfg.GroupID
		index, term := d.LastLogPosition()
		all = append(all, raftgroup.GroupStatus{
			GroupID: id, Status: d.Status(), KeyspaceCount: count[id],
			SizeBytes:    d.stateMachine.Load().Size().UsedBytes,
			LastLogIndex: index, LastLogTerm: term,
		})
	}
	return all
}

// AddGroup adds a Raft group to the cluster, and returns once the group has a leader.
func (g *Groups) AddGroup(ctx context.Context, caller auth.Identity) (raftgroup.GroupStatus, error) {
	first := g.FirstDriver()
	for {
		next := state.FirstGroup + 1
		if all := first.stateMachine.Load().AdditionalGroups(); len(all) > 0 {
			next = all[len(all)-1].ID + 1
		}
		c := state.NewAddGroupCommand(next)
		c.Caller = caller
		err := first.proposeAndCheckResult(ctx, c)
		if errors.Is(err, state.ErrGroupExists) {
			continue // a concurrent request has taken this group ID; try the next one
		}
		if err != nil {
			return raftgroup.GroupStatus{}, err
		}
		return g.awaitLeader(ctx, next)
	}
}

func (g *Groups) awaitLeader(ctx context.Context, id state.GroupID) (raftgroup.GroupStatus, error) {
	for {
		for _, s := range g.GroupStatus() {
			if s.GroupID == id && s.LeaderID != 0 {
				return s, nil
			}
		}
		if err := g.FirstDriver().sleep(ctx, g.FirstDriver().cfg.TickInterval); err != nil {
			return raftgroup.GroupStatus{}, err
		}
	}
}

// Unreachable notifies all groups that messages to a peer may have been lost.
func (g *Groups) Unreachable(id uint64) {
	for _, d := range g.Drivers() {
		d.ReportUnreachable(id)
	}
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (g *Groups) Disconnected(id uint64) {
	for _, d := range g.Drivers() {
		d.Disconnected(id)
	}
}

// HandlePartialMessage tells all groups that part of a large message from a peer has arrived, which shows
// that the peer is alive. The event is ignored if this member cannot reach the peer, because the data may
// then come from a proxy that has outlived the peer.
func (g *Groups) HandlePartialMessage(id uint64) {
	for _, d := range g.Drivers() {
		d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
			if d.transport.ConnectedSince(id).IsZero() {
				return nil
			}
			return r.HandlePartialMessage(id)
		})
	}
}

// ProcessExited handles the exit of a peer's process.
func (g *Groups) ProcessExited(id uint64) {
	for _, d := range g.Drivers() {
		d.ProcessExited(id)
	}
}

// isFirstGroup reports whether this driver runs the first Raft group, which stores the cluster's membership
// and keyspace catalog.
func (d *Driver) isFirstGroup() bool { return d.cfg.Groups.FirstDriver() == d }

// firstGroupStateMachine returns the state machine of the first Raft group, which stores the cluster's
// membership and keyspace catalog.
func (d *Driver) firstGroupStateMachine() *state.Machine {
	return d.cfg.Groups.FirstDriver().stateMachine.Load()
}

// notifyNewGroups calls Config.OnGroupAdded if the number of groups has changed. It runs on the apply
// goroutine.
func (d *Driver) notifyNewGroups() {
	if n := len(d.stateMachine.Load().AdditionalGroups()); n != d.lastNotifiedGroupCount && d.cfg.OnGroupAdded != nil {
		d.lastNotifiedGroupCount = n
		d.cfg.OnGroupAdded()
	}
}

// checkLeaderless is called on every tick. It logs once when the group has had no leader for longer than an
// election normally takes, and once when the group has a leader again.
func (d *Driver) checkLeaderless() {
	if d.raftGroup.Status().LeaderID != 0 {
		d.ticksWithoutLeader = 0
		if d.isLeaderless.Swap(false) {
			d.cfg.Logger.Info("the group has a leader again", "group", d.cfg.GroupID)
		}
		return
	}
	d.ticksWithoutLeader++
	if d.ticksWithoutLeader == noLeaderThresholdElectionTimeouts*d.cfg.ElectionTicks {
		d.isLeaderless.Store(true)
		d.cfg.Logger.Warn("the group has no leader because too many of its members are unreachable", "group", d.cfg.GroupID)
	}
}

// noLeaderThresholdElectionTimeouts is the number of election timeouts without a leader after which a group logs a
// warning and reports IsLeaderless in its status.
const noLeaderThresholdElectionTimeouts = 3
