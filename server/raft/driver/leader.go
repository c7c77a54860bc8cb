package driver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// leaderState tracks leader changes, and the leases that this member expires while it is the leader.
type leaderState struct {
	mu      sync.Mutex
	changed chan struct{} // closed at the next leader change
	leader  uint64

	// leaseRegistries lists the lease registries for which this member is primary as the leader of
	// leaderTerm; it is nil on a follower. catalogChangeCount is Machine.CatalogChanges at the time the list
	// was built. nextRegistryIndex is the position in leaseRegistries at which expireLeases starts, so that a
	// keyspace with many expired leases does not starve the others. All four are owned by the raft goroutine.
	leases         []keyspaceLeases
	term           uint64
	catalogChanges uint64
	nextLeases     int
}

// keyspaceLeases is the lease registry of one keyspace.
type keyspaceLeases struct {
	*lease.Registry
	keyspace state.KeyspaceID
}

func (l *leaderState) init() { l.changed = make(chan struct{}) }

// LeaderChanged returns a channel that is closed when the leader changes.
func (d *Driver) LeaderChanged() <-chan struct{} {
	d.leader.mu.Lock()
	defer d.leader.mu.Unlock()
	return d.leader.changed
}

// updateLeader notifies waiters of a leader change, and promotes or demotes the lease registries, since only
// the leader expires leases. A new leader resets each lease to its full TTL, because it does not know when
// the lease was last renewed.
func (d *Driver) updateLeader() {
	s := d.replica.Status()
	d.leader.mu.Lock()
	if s.Leader != d.leader.leader {
		d.leader.leader = s.Leader
		close(d.leader.changed)
		d.leader.changed = make(chan struct{})
	}
	d.leader.mu.Unlock()
	if !s.IsLeader() {
		for _, r := range d.leader.leases {
			r.Demote()
		}
		d.leader.leases = nil
		return
	}
	if d.leader.leases == nil || d.leader.term != s.Term {
		d.leader.leases, d.leader.term = nil, s.Term
		d.promoteLeases()
		d.cfg.Logger.Info("this member became the leader", "member", fmt.Sprintf("%x", d.cfg.ID), "term", s.Term)
	} else if d.leader.catalogChanges != d.machine.Load().CatalogChanges() {
		d.promoteLeases()
	}
}

// promoteLeases starts lease expiry for the keyspaces in which it is not running yet, and stops it for frozen
// keyspaces.
func (d *Driver) promoteLeases() {
	m := d.machine.Load()
	d.leader.catalogChanges = m.CatalogChanges()
	running := make(map[*lease.Registry]bool, len(d.leader.leases))
	for _, r := range d.leader.leases {
		running[r.Registry] = true
	}
	d.leader.leases = d.leader.leases[:0:0]
	for _, k := range append([]*state.Keyspace{m.Keyspace}, m.Keyspaces()...) {
		if !k.Ready() {
			continue
		}
		if k.Info().FrozenFor != 0 { // its leases cannot be renewed, so they must not expire
			k.Leases().Demote()
			continue
		}
		if !running[k.Leases()] || !k.Leases().IsPrimary() { // the keyspace may have been deleted and undeleted
			k.Leases().Promote(d.leaseTime(), d.cfg.TickInterval*time.Duration(d.cfg.ElectionTicks))
		}
		d.leader.leases = append(d.leader.leases, keyspaceLeases{k.Leases(), k.ID()})
	}
}

// MoveLeader transfers leadership to another voter. It must be called on the leader.
func (d *Driver) MoveLeader(ctx context.Context, target uint64) error {
	s := d.Status()
	if !slices.Contains(d.machine.Load().ConfState().Voters, target) {
		return replica.ErrBadTransferee
	}
	if s.Leader == target {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, d.cfg.TickInterval*time.Duration(d.cfg.ElectionTicks))
	defer cancel()
	d.inbox.schedule(func(r *replica.Replica) error {
		r.TransferLeader(target)
		return nil
	})
	for {
		changed := d.LeaderChanged()
		if d.replica.Status().Leader == target {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return replica.ErrTransferTimeout
		case <-d.ctx.Done():
			return replica.ErrStopped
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
		targets := d.transferCandidates()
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

// transferCandidates returns the other voters that are connected and not leaving, longest connected first. On
// the leader, voters that have not stored all committed entries come last, because their disks may be
// stalled.
func (d *Driver) transferCandidates() []uint64 {
	s, catalog := d.replica.Status(), d.firstGroupState()
	lagRank := func(id uint64) int {
		if s.IsLeader() && s.Progress[id] < s.Committed {
			return 1
		}
		return 0
	}
	since := map[uint64]time.Time{}
	var ids []uint64
	for _, id := range d.machine.Load().ConfState().Voters {
		leaving := slices.Contains(catalog.Leaving(), id) || catalog.Removed(id)
		if t := d.peers.Connected(id); id != d.cfg.ID && !t.IsZero() && !leaving {
			since[id] = t
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Or(lagRank(a)-lagRank(b), since[a].Compare(since[b])) })
	return ids
}

const (
	// balanceElectionTimeouts is the number of election timeouts between leader balancing checks.
	balanceElectionTimeouts = 2
	// maxBalanceLagEntries is how far a member may lag and still receive leadership for balancing.
	maxBalanceLagEntries = 1000
)

// balanceLeaders transfers leadership of this group to a member that leads fewer groups. It is called on
// every tick. The first group is exempt, because administrators also choose its leader, with MoveLeader.
func (d *Driver) balanceLeaders() {
	if d.ticks++; d.ticks%uint64(balanceElectionTimeouts*d.cfg.ElectionTicks) != 0 || d.isFirst() {
		return
	}
	s := d.replica.Status()
	// A member whose disk or apply is stalled still responds to heartbeats, but it will not have stored or
	// applied what was committed at the previous check.
	prevCommitted := d.balanceCommitIndex
	d.balanceCommitIndex = s.Committed
	if !s.IsLeader() {
		return
	}
	groupsLed := map[uint64]int{}
	for _, o := range d.cfg.Groups.All() {
		leader := o.replica.Status().Leader
		groupsLed[leader]++
		if leader == s.ID && o.cfg.Group > d.cfg.Group {
			return // the group with the higher ID moves first
		}
	}
	target := uint64(0)
	for _, id := range d.transferCandidates() {
		// A hung process keeps its connection open, but must not become the leader.
		responsive := d.lastHeardTick[id]+1 >= d.ticks
		stable := d.cfg.Runtime.Now().Sub(d.peers.Connected(id)) >= min(minHealthyDuration, balanceElectionTimeouts*time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval)
		if responsive && stable && s.Progress[id] >= prevCommitted && d.replica.MayHaveApplied(id, prevCommitted) && s.Progress[id]+maxBalanceLagEntries >= s.Progress[s.ID] && (target == 0 || groupsLed[id] < groupsLed[target]) {
			target = id
		}
	}
	if target != 0 && groupsLed[s.ID]-groupsLed[target] >= 2 {
		d.cfg.Logger.Info("transferring leadership to a member that leads fewer groups", "group", d.cfg.Group, "member", target)
		d.replica.TransferLeader(target)
	}
}
