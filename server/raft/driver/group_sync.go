package driver

import (
	"slices"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// groupSyncState is the state with which a group's leader reconciles the group with the first group, which
// owns the membership and the keyspace catalog. The leader checks for a difference on every tick and proposes
// one change at a time. groupSyncState is owned by the raft goroutine.
//
// A leader may crash after any step, so the next leader derives the remaining steps from the state:
//
//	in the first group                      in the other groups
//	a member is added                       add it as a learner
//	a learner is promoted (it has caught    promote it once it has caught up
//	  up in all groups)
//	a member is marked as leaving           remove it; the first group removes it last
//	a keyspace is created for a group       create the keyspace
//	a keyspace is deleted or soft-deleted   do the same
//	a keyspace is undeleted                 serve it again
//	a deletion was prepared, but not made   unfreeze the keyspace
//	a new leader aborts an unfinished move  unfreeze the source
//	a move is complete                      delete the source after a delay
type groupSync struct {
	// proposalWaiter waits for the change in flight, and is nil if there is none. ticksSinceProposal counts
	// the ticks since it was proposed.
	waiter *replica.Waiter
	ticks  int
	// synced holds the versions of both catalogs at the last check that found nothing to do. It is not
	// updated while the leader's copy of the first group is behind the group's PlacementFence, because the
	// leader may still have to create a keyspace once it has caught up.
	synced catalogVersions
	// pendingReadChs receive the results of pending linearizable reads in the other groups. Once they
	// succeed, this member's view of those groups is more recent than the command that marked member
	// leavingMemberID as leaving.
	reads          []<-chan error
	readsForMember uint64
	// movedAt records when the leader noticed that a keyspace had moved away. The source is kept for a while,
	// so that all members learn of the move before its rows are removed.
	movedAt map[state.KeyspaceID]time.Time
	// leaderTransferAttempts counts this member's attempts to transfer leadership, and nextLeaderTransferTick
	// is the tick of the next attempt.
	transferAttempts int
	nextTransferTick uint64
}

// movedKeyspaceRetention is how long the source group keeps a keyspace after a move.
const movedKeyspaceRetention = 10 * time.Second

// catalogVersions identifies a version of the first group's keyspace catalog and of one group's local
// catalog.
type catalogVersions struct {
	first, local               *state.Machine
	firstChanges, localChanges uint64
}

// syncWithFirstGroup proposes the next change that this group needs, if this member is its leader. It is
// called on every tick.
func (d *Driver) syncWithFirstGroup() {
	f := &d.groupSync
	if !d.replica.Status().IsLeader() {
		f.synced, f.movedAt = catalogVersions{}, nil
		return
	}
	if f.waiter != nil {
		select {
		case <-f.waiter.Done():
		default:
			if f.ticks++; f.ticks < 2*d.cfg.ElectionTicks {
				return
			}
			d.replica.Proposals.Abandon(f.waiter)
		}
		f.waiter, f.ticks = nil, 0
	}
	var err error
	if d.isFirst() {
		err = d.removeLeaving()
	} else {
		err = d.syncMembers()
	}
	if err == nil && f.waiter == nil {
		err = d.syncKeyspaces()
	}
	if err != nil {
		d.cfg.Logger.Debug("failed to sync the group with the first group; will retry", "group", d.cfg.Group, "error", err)
	}
}

// removeLeaving removes a leaving member from the first group once all other groups have removed it.
func (d *Driver) removeLeaving() error {
	leaving := d.machine.Load().Leaving()
	if slices.Contains(leaving, d.cfg.ID) {
		d.yieldLeadership() // another leader has to remove this member
		return nil
	}
	if len(leaving) == 0 {
		return nil
	}
	gone, err := d.isRemovedFromOtherGroups(leaving[0])
	if err == nil && gone {
		d.groupSync.waiter, err = d.replica.Proposals.AddChange(membership.Removal(leaving[0]))
	}
	return err
}

// isRemovedFromOtherGroups reports whether all groups except the first have removed a member. This member may
// not have opened those groups yet or may lag behind in them, so it first performs a linearizable read in
// each.
func (d *Driver) isRemovedFromOtherGroups(id uint64) (bool, error) {
	f, others := &d.groupSync, d.cfg.Groups.others()
	if len(others) < len(d.machine.Load().Groups()) {
		return false, nil
	}
	if f.readsForMember != id {
		f.reads = f.reads[:0]
		for _, o := range others {
			read, err := o.replica.Reads.Add()
			if err != nil {
				return false, err
			}
			f.reads = append(f.reads, read)
			signal(o.inbox.wake)
		}
		f.readsForMember = id
	}
	for len(f.reads) > 0 {
		select {
		case err := <-f.reads[0]:
			if err != nil {
				f.readsForMember = 0 // retry on the next tick
				return false, err
			}
			f.reads = f.reads[1:]
		default:
			return false, nil
		}
	}
	f.readsForMember = 0
	return !slices.ContainsFunc(others, func(o *Driver) bool { return membership.Contains(o.machine.Load().ConfState(), id) }), nil
}

// yieldLeadership transfers leadership to a connected voter that is not leaving. If the transfer fails, for
// example because that voter's disk is stalled, the next attempt picks another voter. The group accepts
// writes between attempts.
func (d *Driver) yieldLeadership() {
	f := &d.groupSync
	if d.ticks < f.nextTransferTick {
		return
	}
	candidates := d.transferCandidates()
	if len(candidates) == 0 {
		return
	}
	d.replica.TransferLeader(candidates[f.transferAttempts%len(candidates)])
	f.transferAttempts++
	f.nextTransferTick = d.ticks + 2*uint64(d.cfg.ElectionTicks)
}

// syncMembers proposes the next membership change that brings this group closer to the membership of the
// first group.
func (d *Driver) syncMembers() (err error) {
	catalog, local, s := d.firstGroupState(), d.machine.Load(), d.replica.Status()
	n := membership.Syncer{
		Desired: catalog.Members(), Current: local.ConfState(),
		IsLeaving: func(id uint64) bool {
			return slices.Contains(catalog.Leaving(), id) || catalog.Removed(id) || local.Removed(id)
		},
		IsCaughtUp: func(id uint64) bool { return membership.CheckLearnerReady(s, id) == nil },
		IsAlive: func(id uint64) bool {
			return d.ticks-d.lastHeardTick[id] < unresponsiveElectionTimeouts*uint64(d.cfg.ElectionTicks)
		},
	}
	c, found := n.NextChange()
	switch {
	case !found:
	case c.Kind == state.Remove && c.Member.ID == d.cfg.ID:
		d.yieldLeadership()
	default:
		d.groupSync.waiter, err = d.replica.Proposals.AddChange(c)
	}
	return err
}

// A leaving voter is not removed until the learner that may replace it has caught up, unless that learner has
// sent no message for unresponsiveElectionTimeouts election timeouts.
const unresponsiveElectionTimeouts = 30

// syncKeyspaces compares the group's keyspaces with the first group's catalog, and proposes the next missing
// change.
func (d *Driver) syncKeyspaces() (err error) {
	catalog, local := d.firstGroupState(), d.machine.Load()
	catalogIndex, _ := catalog.Applied()
	versions := catalogVersions{catalog, local, catalog.CatalogChanges(), local.CatalogChanges()}
	if d.groupSync.synced == versions {
		return nil
	}
	c, found := d.nextCleanupCommand(catalog, local)
	if !found && !d.isFirst() {
		c, found = nextPlacementCommand(catalog, local)
	}
	if found {
		d.groupSync.waiter, err = d.replica.Proposals.Add(c)
	} else if catalogIndex >= local.PlacementFence() && !slices.ContainsFunc(local.Keyspaces(), func(k *state.Keyspace) bool { return k.Info().Replaces != 0 || k.Info().FrozenFor != 0 }) {
		d.groupSync.synced = versions
	}
	return err
}

// nextCleanupCommand returns the next command that cleans up after a keyspace move, or after a deletion that
// was prepared but not committed.
func (d *Driver) nextCleanupCommand(catalog, local *state.Machine) (c state.Command, found bool) {
	pending := map[state.KeyspaceID]time.Time{}
	for _, k := range local.Keyspaces() {
		i := k.Info()
		movedAway := i.Replaces == i.ID                                       // it has moved out of the first group
		deletionAborted := i.FrozenFor == i.ID && catalog.FindID(i.ID) != nil // its deletion was prepared, but not committed
		switch {
		case movedAway || deletionAborted || i.FrozenFor != 0 && catalog.Deleted(i.ID):
			seen, known := d.groupSync.movedAt[i.ID]
			if !known {
				seen = d.cfg.Runtime.Now()
			}
			if d.cfg.Runtime.Now().Sub(seen) < movedKeyspaceRetention {
				pending[i.ID] = seen
				continue
			}
			if movedAway {
				return state.AbortImport(i.ID), true
			}
			if deletionAborted {
				return state.FreezeKeyspace(i.ID, i.ID, false), true
			}
			return state.RemovePlacement(catalog.CatalogIndex(), i.ID), true
		case d.isFirst() && i.Replaces != 0 && !d.cfg.Groups.moves.isActive(i.Replaces) && !catalog.IsRestoreTarget(k):
			return state.AbortImport(i.ID), true // the member that ran the move has stopped
		case i.FrozenFor != 0 && (catalog.Deleted(i.FrozenFor) || i.FrozenFor != i.ID && catalog.FindSoftDeleted(i.FrozenFor) != nil):
			// The keyspace was frozen for a move whose target has been deleted, or soft-deleted after forcing
			// a new cluster (see state.Machine.ReconcileGroups), so it can be unfrozen. A keyspace that was
			// frozen for its own deletion has its own ID in FrozenFor, and stays frozen.
			return state.FreezeKeyspace(i.ID, i.FrozenFor, false), true
		}
	}
	d.groupSync.movedAt = pending
	return c, false
}

func nextPlacementCommand(catalog, local *state.Machine) (c state.Command, found bool) {
	catalogIndex, _ := catalog.Applied() // read first, so that the catalog is at least this recent
	for _, k := range catalog.Keyspaces() {
		at := max(catalogIndex, k.UndeleteIndex())
		if i := k.Info(); i.Group == local.Group() && local.FindID(i.ID) == nil && at >= local.PlacementFence() {
			return state.PlaceKeyspace(at, i), true
		}
	}
	for _, k := range local.Keyspaces() {
		if catalog.Deleted(k.ID()) && k.Info().FrozenFor == 0 {
			return state.RemovePlacement(catalog.CatalogIndex(), k.ID()), true
		}
		if retired := catalog.FindSoftDeleted(k.ID()); retired != nil {
			if at := max(catalogIndex, retired.SoftDeleteIndex()); at >= local.PlacementFence() {
				return state.SoftDeletePlacement(at, retired.Info()), true
			}
		}
	}
	for _, k := range local.SoftDeleted() {
		if catalog.Deleted(k.ID()) {
			return state.RemovePlacement(catalog.CatalogIndex(), k.ID()), true
		}
	}
	return c, false
}
