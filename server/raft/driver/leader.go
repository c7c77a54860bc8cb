package driver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// leaderState tracks leader changes, and the leases that this member expires while it is the leader.
type leaderState struct {
	mu              sync.Mutex
	leaderChangedCh chan struct{} // closed at the next leader change
	leaderID        uint64

	// leaseRegistries lists the keyspaces whose leases this member expires as the leader. It is nil on a
	// follower. This field and the following ones are owned by the raft goroutine.
	leaseRegistries []keyspaceLeases
	// leaderTerm is the Raft term in which this member, as the leader, started expiring the leases in
	// leaseRegistries.
	leaderTerm uint64
	// catalogChangeCount is the value of Machine.CatalogChangeCount when leaseRegistries was built. The list is
	// rebuilt when that value changes.
	catalogChangeCount uint64
	// nextLeaseRegistryIndex is the position in leaseRegistries at which expireLeases starts, so that a keyspace
	// with many expired leases does not starve the others.
	nextLeaseRegistryIndex int
	// checkpointProposals holds at most one proposal per lease registry. It outlives the leadership.
	checkpointProposals []*leaseCheckpointProposal
}

// keyspaceLeases is the lease registry of one keyspace.
type keyspaceLeases struct {
	*lease.Registry
	keyspaceID state.KeyspaceID
}

func (l *leaderState) init() { l.leaderChangedCh = make(chan struct{}) }

// notify wakes the users of LeaderChanged. The caller holds mu.
func (l *leaderState) notify() {
	close(l.leaderChangedCh)
	l.init()
}

// LeaderChanged returns a channel that is closed when the leader changes, or Status.ServingState does.
func (d *Driver) LeaderChanged() <-chan struct{} {
	d.leaderState.mu.Lock()
	defer d.leaderState.mu.Unlock()
	return d.leaderState.leaderChangedCh
}

// handleLeaderChange notifies waiters of a leader change, and promotes or demotes the lease registries, since only
// the leader expires leases. A new leader resets each lease to its checkpoint or its full TTL, because it
// does not know when the lease was last renewed.
func (d *Driver) handleLeaderChange() {
	s := d.raftGroup.Status()
	d.leaderState.mu.Lock()
	if s.LeaderID != d.leaderState.leaderID {
		d.leaderState.leaderID = s.LeaderID
		if s.LeaderID != 0 {
			d.servingMonitor.silentTicks = 0
		}
		d.leaderState.notify()
	}
	d.leaderState.mu.Unlock()
	if !s.IsLeader() {
		for _, r := range d.leaderState.leaseRegistries {
			r.Demote()
		}
		d.leaderState.leaseRegistries = nil
		return
	}
	if d.leaderState.leaseRegistries == nil || d.leaderState.leaderTerm != s.Term {
		d.leaderState.leaseRegistries = nil
		d.leaderState.leaderTerm = s.Term
		d.promoteLeaseRegistries()
		d.cfg.Logger.Info("this member became the leader", "member", fmt.Sprintf("%x", d.cfg.ID), "term", s.Term)
	} else if d.leaderState.catalogChangeCount != d.stateMachine.Load().CatalogChangeCount() {
		d.promoteLeaseRegistries()
	}
}

// promoteLeaseRegistries makes this member, the leader, responsible for expiring the leases of every keyspace
// in its group, like etcd's Lessor.Promote. It suspends expiry in keyspaces that are read-only because they
// are being moved or deleted, or are replicas or fenced.
func (d *Driver) promoteLeaseRegistries() {
	m := d.stateMachine.Load()
	d.leaderState.catalogChangeCount = m.CatalogChangeCount()
	running := make(map[*lease.Registry]bool, len(d.leaderState.leaseRegistries))
	for _, r := range d.leaderState.leaseRegistries {
		running[r.Registry] = true
	}
	d.leaderState.leaseRegistries = d.leaderState.leaseRegistries[:0:0]
	for _, k := range append([]*state.Keyspace{m.Keyspace}, m.Keyspaces()...) {
		switch k.Availability() {
		case state.Absent:
			continue
		case state.Reloading, state.Forwarding, state.Fenced, state.Paused:
			k.Leases().Demote() // clients cannot renew leases here, so the leases must not expire
			continue
		case state.Writable:
		}
		// Check IsPrimary too, because deleting and then undeleting a keyspace stops the expiry of its
		// leases.
		if !running[k.Leases()] || !k.Leases().IsPrimary() {
			k.Leases().Promote(d.leaseClockNow(), d.ElectionTimeout())
		}
		d.leaderState.leaseRegistries = append(d.leaderState.leaseRegistries, keyspaceLeases{k.Leases(), k.ID()})
	}
}

// MoveLeader transfers leadership to another voter. It must be called on the leader.
func (d *Driver) MoveLeader(ctx context.Context, target uint64) error {
	s := d.Status()
	if !slices.Contains(d.stateMachine.Load().ConfState().Voters, target) {
		return raftgroup.ErrBadTransferee
	}
	if s.LeaderID == target {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.ElectionTimeout())
	defer cancel()
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		r.TransferLeader(target)
		return nil
	})
	for {
		changed := d.LeaderChanged()
		if d.raftGroup.Status().LeaderID == target {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return raftgroup.ErrLeaderTransferTimeout
		case <-d.ctx.Done():
			return raftgroup.ErrStopped
		}
	}
}

// TransferLeadership transfers leadership to another voter before a graceful shutdown. It tries the
// candidates in order until one succeeds or the context is done. It does nothing if this member is not the
// leader or there is no candidate.
func (d *Driver) TransferLeadership(ctx context.Context) error {
	for {
		if !d.Status().IsLeader() {
			return nil
		}
		targets := d.leaderTransferCandidates()
		if len(targets) == 0 {
			return nil
		}
		for _, id := range targets {
			err := d.MoveLeader(ctx, id)
			if err == nil {
				return nil
			}
			if ctx.Err() != nil {
				return err
			}
		}
	}
}

// leaderTransferCandidates returns the other voters that are connected and are not being removed, starting
// with the one that has been connected longest among those with the shortest election timeout. On the leader, voters
// that have not stored all committed entries come last, because their disks may be stalled.
func (d *Driver) leaderTransferCandidates() []uint64 {
	s := d.raftGroup.Status()
	catalog := d.firstGroupStateMachine()
	lagRank := func(id uint64) int {
		if s.IsLeader() && s.MatchIndexByMember[id] < s.CommitIndex {
			return 1
		}
		return 0
	}
	since := map[uint64]time.Time{}
	var ids []uint64
	for _, id := range d.stateMachine.Load().ConfState().Voters {
		leaving := slices.Contains(catalog.LeavingMemberIDs(), id) || catalog.IsMemberRemoved(id)
		if t := d.transport.ConnectedSince(id); id != d.cfg.ID && !t.IsZero() && !leaving {
			since[id] = t
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b uint64) int {
		byTimeout := cmp.Compare(d.electionTimeoutOf(a), d.electionTimeoutOf(b))
		return cmp.Or(lagRank(a)-lagRank(b), byTimeout, since[a].Compare(since[b]))
	})
	return ids
}

const (
	// leaderBalanceIntervalElectionTimeouts is the interval, in election timeouts, between checks whether the leaders
	// of the Raft groups are spread evenly across the members.
	leaderBalanceIntervalElectionTimeouts = 2
	// maxTransfereeLagEntries is how many entries a member may lag behind the leader and still be given
	// leadership to balance the leaders across members.
	maxTransfereeLagEntries = 1000
)

// balanceLeaders transfers leadership of this group to a member that leads fewer groups. It is called on
// every tick. The first Raft group is exempt, because balancing would undo an administrator's MoveLeader
// request.
func (d *Driver) balanceLeaders() {
	if d.tickCount++; d.tickCount%uint64(leaderBalanceIntervalElectionTimeouts*d.cfg.ElectionTicks) != 0 || d.isFirstGroup() {
		return
	}
	s := d.raftGroup.Status()
	// A new leader must have stored and applied all entries that were committed at the previous balancing
	// check. This rules out a member that responds to heartbeats but has stopped writing or applying entries.
	prevCommitted := d.commitIndexAtLastLeaderBalanceCheck
	d.commitIndexAtLastLeaderBalanceCheck = s.CommitIndex
	// A transfer would abort a snapshot, and might return the group to a member that was unable to send it.
	// The next leader would also lack the entries that follow the snapshot.
	isSnapshotInUse := d.logRetention.RetainsEntriesForSnapshots() && d.followerLag.isLagging
	if !s.IsLeader() || d.logRetention.IsSendingSnapshot() || isSnapshotInUse {
		return
	}
	groupsLed := map[uint64]int{}
	for _, o := range d.cfg.Groups.Drivers() {
		leader := o.raftGroup.Status().LeaderID
		groupsLed[leader]++
		if leader == s.ID && o.cfg.GroupID > d.cfg.GroupID {
			// This member also leads a group with a higher ID. Only that group transfers leadership, so that
			// the member does not give up all of its groups at once.
			return
		}
	}
	target := uint64(0)
	for _, id := range d.leaderTransferCandidates() {
		// Require a recent message, because a hung process keeps its connection open but must not become the
		// leader.
		responsive := d.lastMessageTickByMember[id]+1 >= d.tickCount
		stable := d.cfg.Runtime.Now().Sub(d.transport.ConnectedSince(id)) >= min(minHealthyConnectionAge,
			leaderBalanceIntervalElectionTimeouts*time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval)
		eligible := responsive && stable && s.MatchIndexByMember[id] >= prevCommitted &&
			d.raftGroup.MemberMayHaveApplied(id, prevCommitted) && !d.raftGroup.MemberAvoidsLeadership(id) &&
			s.MatchIndexByMember[id]+maxTransfereeLagEntries >= s.MatchIndexByMember[s.ID]
		leadsFewest := target == 0 || groupsLed[id] < groupsLed[target]
		isMeantToLead := d.electionTimeoutOf(id) <= d.electionTimeoutOf(s.ID)
		if eligible && leadsFewest && isMeantToLead {
			target = id
		}
	}
	if target != 0 && groupsLed[s.ID]-groupsLed[target] >= 2 {
		d.cfg.Logger.Info("transferring leadership to a member that leads fewer groups", "group", d.cfg.GroupID, "member", target)
		d.raftGroup.TransferLeader(target)
	}
}
