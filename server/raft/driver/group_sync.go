package driver

import (
	"slices"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/raftgroup"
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
type groupSyncState struct {
	// proposalWaiter receives the result of the membership or keyspace change that this leader has proposed,
	// and is nil if none is in flight. ticksSinceProposal counts the ticks since that proposal.
	proposalWaiter     *raftgroup.ProposalWaiter
	ticksSinceProposal int
	// lastSyncedVersions identifies the cluster's keyspace catalog and this group's keyspace list when they
	// last matched. They are not compared again until one of them changes. The field is not updated while
	// this member's copy of the catalog lags behind the group (see Machine.MinPlacementIndex), because
	// keyspaces may still be missing from that copy.
	lastSyncedVersions catalogVersions
	// pendingReadChs receive the results of one linearizable read in each of the other Raft groups. Once all
	// reads succeed, this member is up to date enough to tell whether those groups have removed the member
	// leavingMemberID.
	pendingReadChs  []<-chan error
	leavingMemberID uint64
	// delayedSinceByKeyspace records when the leader first found that a keyspace needs a delayed step.
	delayedSinceByKeyspace map[state.KeyspaceID]time.Time
	// leaderTransferAttempts counts this member's attempts to transfer leadership, and nextLeaderTransferTick
	// is the tick of the next attempt.
	leaderTransferAttempts int
	nextLeaderTransferTick uint64
}

// keyspaceCleanupDelay is how long a leader waits before it takes a delayed step. In that time, all members learn of
// a move before the rows of its source are removed, and a deletion that has frozen a keyspace is committed.
const keyspaceCleanupDelay = 10 * time.Second

// catalogVersions is a comparable value that changes whenever the cluster's keyspace catalog or one Raft
// group's own keyspace list changes.
type catalogVersions struct {
	firstGroupStateMachine, localStateMachine *state.Machine
	firstGroupChangeCount, localChangeCount   uint64
}

// syncWithFirstGroup keeps this group's members and keyspaces in line with the first Raft group, which is the
// source of truth for both. If this member is the group's leader, it proposes the next missing change. It is
// called on every tick.
func (d *Driver) syncWithFirstGroup() {
	f := &d.groupSync
	if !d.raftGroup.Status().IsLeader() {
		f.lastSyncedVersions = catalogVersions{}
		f.delayedSinceByKeyspace = nil
		return
	}
	if f.proposalWaiter != nil {
		select {
		case <-f.proposalWaiter.Done():
		default:
			if f.ticksSinceProposal++; f.ticksSinceProposal < 2*d.cfg.ElectionTicks {
				return
			}
			d.raftGroup.Proposals.Abandon(f.proposalWaiter)
		}
		f.proposalWaiter = nil
		f.ticksSinceProposal = 0
	}
	var err error
	if d.isFirstGroup() {
		err = d.removeLeavingMember()
	} else {
		err = d.syncMembers()
	}
	if err == nil && f.proposalWaiter == nil {
		err = d.syncKeyspaces()
	}
	if err != nil {
		d.cfg.Logger.Debug("failed to sync the group with the first group; will retry", "group", d.cfg.GroupID, "error", err)
	}
}

// removeLeavingMember completes the removal of a member that is marked as leaving the cluster. Once all other
// Raft groups have removed the member, it proposes the removal from the first group.
func (d *Driver) removeLeavingMember() error {
	leaving := d.stateMachine.Load().LeavingMemberIDs()
	if slices.Contains(leaving, d.cfg.ID) {
		d.transferLeadershipToNextVoter() // the leader itself is being removed, so transfer leadership and let the new leader remove it
		return nil
	}
	if len(leaving) == 0 {
		return nil
	}
	gone, err := d.isMemberRemovedFromOtherGroups(leaving[0])
	if err == nil && gone {
		d.groupSync.proposalWaiter, err = d.raftGroup.Proposals.AddMemberChange(membership.NewRemoveMemberChange(leaving[0]))
	}
	return err
}

// isMemberRemovedFromOtherGroups reports whether all Raft groups except the first have removed member id. This
// member may lag behind in those groups, so it first performs a linearizable read in each. It returns false
// until it has opened all groups and those reads have completed.
func (d *Driver) isMemberRemovedFromOtherGroups(id uint64) (bool, error) {
	f := &d.groupSync
	others := d.cfg.Groups.driversExceptFirst()
	if len(others) < len(d.stateMachine.Load().AdditionalGroups()) {
		return false, nil
	}
	if f.leavingMemberID != id {
		f.pendingReadChs = f.pendingReadChs[:0]
		for _, o := range others {
			read, err := o.raftGroup.Reads.Add()
			if err != nil {
				return false, err
			}
			f.pendingReadChs = append(f.pendingReadChs, read)
			signalNonBlocking(o.inbox.wakeCh)
		}
		f.leavingMemberID = id
	}
	for len(f.pendingReadChs) > 0 {
		select {
		case err := <-f.pendingReadChs[0]:
			if err != nil {
				f.leavingMemberID = 0 // retry on the next tick
				return false, err
			}
			f.pendingReadChs = f.pendingReadChs[1:]
		default:
			return false, nil
		}
	}
	f.leavingMemberID = 0
	return !slices.ContainsFunc(others, func(o *Driver) bool {
		return membership.ContainsMember(o.stateMachine.Load().ConfState(), id)
	}), nil
}

// transferLeadershipToNextVoter transfers leadership to a connected voter that is not leaving. If the transfer fails, for
// example because that voter's disk is stalled, the next attempt picks another voter. The group accepts
// writes between attempts.
func (d *Driver) transferLeadershipToNextVoter() {
	f := &d.groupSync
	if d.tickCount < f.nextLeaderTransferTick {
		return
	}
	candidates := d.leaderTransferCandidates()
	if len(candidates) == 0 {
		return
	}
	d.raftGroup.TransferLeader(candidates[f.leaderTransferAttempts%len(candidates)])
	f.leaderTransferAttempts++
	f.nextLeaderTransferTick = d.tickCount + 2*uint64(d.cfg.ElectionTicks)
}

// syncMembers proposes the next membership change that brings this group closer to the cluster's membership,
// as recorded in the first Raft group.
func (d *Driver) syncMembers() (err error) {
	catalog := d.firstGroupStateMachine()
	local := d.stateMachine.Load()
	n := membership.Reconciler{
		DesiredMembers: catalog.Members(), CurrentConfState: local.ConfState(),
		IsLeaving: func(id uint64) bool {
			return slices.Contains(catalog.LeavingMemberIDs(), id) || catalog.IsMemberRemoved(id) || local.IsMemberRemoved(id)
		},
		IsCaughtUp: func(id uint64) bool { return d.checkLearnerReady(id) == nil },
		IsAlive: func(id uint64) bool {
			return d.tickCount-d.lastMessageTickByMember[id] < deadLearnerThresholdElectionTimeouts*uint64(d.cfg.ElectionTicks)
		},
	}
	c, found := n.NextChange()
	switch {
	case !found:
	case c.Kind == state.RemoveMember && c.Member.ID == d.cfg.ID:
		d.transferLeadershipToNextVoter()
	default:
		d.groupSync.proposalWaiter, err = d.raftGroup.Proposals.AddMemberChange(c)
	}
	return err
}

// deadLearnerThresholdElectionTimeouts is how long a learner may send no messages before it is considered
// dead, in election timeouts. The removal of a voter is postponed while a learner is catching up, unless that
// learner is dead.
const deadLearnerThresholdElectionTimeouts = 30

// syncKeyspaces compares this group's keyspaces with the cluster's keyspace catalog, and proposes the next
// change that the group is missing.
func (d *Driver) syncKeyspaces() (err error) {
	catalog := d.firstGroupStateMachine()
	local := d.stateMachine.Load()
	catalogIndex, _ := catalog.AppliedIndexAndTerm()
	versions := catalogVersions{catalog, local, catalog.CatalogChangeCount(), local.CatalogChangeCount()}
	if d.groupSync.lastSyncedVersions == versions {
		return nil
	}
	isUnsettled := func(k *state.Keyspace) bool { return k.Stage() != state.StageLive && k.Stage() != state.StageImporting }
	if c, found := d.nextKeyspaceCommand(catalog, local); found {
		d.groupSync.proposalWaiter, err = d.raftGroup.Proposals.Add(c)
	} else if catalogIndex >= local.MinPlacementIndex() && !slices.ContainsFunc(local.Keyspaces(), isUnsettled) {
		d.groupSync.lastSyncedVersions = versions
	}
	return err
}

// nextKeyspaceCommand returns the command of the most urgent step that is due for any of this group's keyspaces.
func (d *Driver) nextKeyspaceCommand(catalog, local *state.Machine) (c state.Command, found bool) {
	all := local.Keyspaces()
	if !d.isFirstGroup() {
		isElsewhere := func(k *state.Keyspace) bool { return k.Info().Group != local.Group() }
		all = slices.Concat(all, local.SoftDeletedKeyspaces(), slices.DeleteFunc(catalog.Keyspaces(), isElsewhere))
	}
	first := stepNone
	now := d.cfg.Runtime.Now()
	delayedSince := map[state.KeyspaceID]time.Time{}
	for _, k := range all {
		o := observeAsLeader(catalog, local, &d.cfg.Groups.catalog.moves, k.ID())
		step, delayed := nextStep(o.keyspaceFacts)
		if delayed {
			since, known := d.groupSync.delayedSinceByKeyspace[o.id]
			if !known {
				since = now
			}
			if delayedSince[o.id] = since; now.Sub(since) < keyspaceCleanupDelay {
				continue
			}
		}
		if step < first {
			first = step
			c = o.command(step)
		}
	}
	d.groupSync.delayedSinceByKeyspace = delayedSince
	return c, first != stepNone
}
