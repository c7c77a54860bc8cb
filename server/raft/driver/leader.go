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
type leaderWatch struct {
	mu      sync.Mutex
	changed chan struct{} // closed at the next leader change
	leader  uint64

	// leases lists the lease registries for which this member is primary as the leader of term; it is nil on
	// a follower. catalogChanges is Machine.CatalogChanges at the time the list was built. nextLeases is the
	// position in leases at which expireLeases starts, so that a keyspace with many expired leases does not
	// starve the others. All four are owned by the raft goroutine.
	leases     []leasesOf
	term       uint64
	catalog    uint64
	nextLeases int
}

// keyspaceLeases is the lease registry of one keyspace.
type leasesOf struct {
	*lease.Registry
	keyspace state.KeyspaceID
}

func (l *leaderWatch) init() { l.changed = make(chan struct{}) }

// LeaderChanged returns a channel that is closed when the leader changes.
func (h *Host) LeaderChanged() <-chan struct{} {
	h.leader.mu.Lock()
	defer h.leader.mu.Unlock()
	return h.leader.changed
}

// updateLeader notifies waiters of a leader change, and promotes or demotes the lease registries, since only
// the leader expires leases. A new leader resets each lease to its full TTL, because it does not know when
// the lease was last renewed.
func (h *Host) noteLeader() {
	s := h.replica.Status()
	h.leader.mu.Lock()
	if s.Leader != h.leader.leader {
		h.leader.leader = s.Leader
		close(h.leader.changed)
		h.leader.changed = make(chan struct{})
	}
	h.leader.mu.Unlock()
	if !s.IsLeader() {
		for _, r := range h.leader.leases {
			r.Demote()
		}
		h.leader.leases = nil
		return
	}
	if h.leader.leases == nil || h.leader.term != s.Term {
		h.leader.leases, h.leader.term = nil, s.Term
		h.runLeases()
		h.c.Logger.Info("this member became the leader", "member", fmt.Sprintf("%x", h.c.ID), "term", s.Term)
	} else if h.leader.catalog != h.machine.Load().CatalogChanges() {
		h.runLeases()
	}
}

// promoteLeases starts lease expiry for the keyspaces in which it is not running yet, and stops it for frozen
// keyspaces.
func (h *Host) runLeases() {
	m := h.machine.Load()
	h.leader.catalog = m.CatalogChanges()
	running := make(map[*lease.Registry]bool, len(h.leader.leases))
	for _, r := range h.leader.leases {
		running[r.Registry] = true
	}
	h.leader.leases = h.leader.leases[:0:0]
	for _, k := range append([]*state.Keyspace{m.Keyspace}, m.Keyspaces()...) {
		if !k.Ready() {
			continue
		}
		if k.Info().Frozen != 0 { // its leases cannot be renewed, so they must not expire
			k.Leases().Demote()
			continue
		}
		if !running[k.Leases()] || !k.Leases().IsPrimary() { // the keyspace may have been deleted and undeleted
			k.Leases().Promote(h.leaseTime(), h.c.TickInterval*time.Duration(h.c.ElectionTicks))
		}
		h.leader.leases = append(h.leader.leases, leasesOf{k.Leases(), k.ID()})
	}
}

// MoveLeader transfers leadership to another voter. It must be called on the leader.
func (h *Host) MoveLeader(ctx context.Context, target uint64) error {
	s := h.Status()
	if !slices.Contains(h.machine.Load().ConfState().Voters, target) {
		return replica.ErrBadTransferee
	}
	if s.Leader == target {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, h.c.TickInterval*time.Duration(h.c.ElectionTicks))
	defer cancel()
	h.inbox.do(func(r *replica.Replica) error {
		r.TransferLeader(target)
		return nil
	})
	for {
		changed := h.LeaderChanged()
		if h.replica.Status().Leader == target {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return replica.ErrTransferTimeout
		case <-h.ctx.Done():
			return replica.ErrStopped
		}
	}
}

// TransferLeadership transfers leadership to another voter before a graceful shutdown. It tries the
// candidates in order until one succeeds or the context is done. It does nothing if this member is not the
// leader or there is no candidate.
func (h *Host) HandOver(ctx context.Context) error {
	for {
		if !h.Status().IsLeader() {
			return nil
		}
		targets := h.successors()
		if len(targets) == 0 {
			return nil
		}
		for _, id := range targets {
			err := h.MoveLeader(ctx, id)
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
func (h *Host) successors() []uint64 {
	s, home := h.replica.Status(), h.home()
	lacks := func(id uint64) int {
		if s.IsLeader() && s.Progress[id] < s.Committed {
			return 1
		}
		return 0
	}
	since := map[uint64]time.Time{}
	var ids []uint64
	for _, id := range h.machine.Load().ConfState().Voters {
		leaves := slices.Contains(home.Leaving(), id) || home.Removed(id)
		if t := h.peers.Connected(id); id != h.c.ID && !t.IsZero() && !leaves {
			since[id] = t
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Or(lacks(a)-lacks(b), since[a].Compare(since[b])) })
	return ids
}

const (
	// balanceElectionTimeouts is the number of election timeouts between leader balancing checks.
	spreadElections = 2
	// maxBalanceLagEntries is how far a member may lag and still receive leadership for balancing.
	spreadLag = 1000
)

// balanceLeaders transfers leadership of this group to a member that leads fewer groups. It is called on
// every tick. The first group is exempt, because administrators also choose its leader, with MoveLeader.
func (h *Host) spread() {
	if h.ticks++; h.ticks%uint64(spreadElections*h.c.ElectionTicks) != 0 || h.isFirst() {
		return
	}
	s := h.replica.Status()
	// A member whose disk or apply is stalled still responds to heartbeats, but it will not have stored or
	// applied what was committed at the previous check.
	before := h.spreadFrom
	h.spreadFrom = s.Committed
	if !s.IsLeader() {
		return
	}
	led := map[uint64]int{}
	for _, o := range h.c.Groups.All() {
		leader := o.replica.Status().Leader
		led[leader]++
		if leader == s.ID && o.c.Group > h.c.Group {
			return // the group with the higher ID moves first
		}
	}
	target := uint64(0)
	for _, id := range h.successors() {
		// A hung process keeps its connection open, but must not become the leader.
		answers := h.heard[id]+1 >= h.ticks
		steady := h.c.Runtime.Now().Sub(h.peers.Connected(id)) >= min(healthyFor, spreadElections*time.Duration(h.c.ElectionTicks)*h.c.TickInterval)
		if answers && steady && s.Progress[id] >= before && h.replica.MayHaveApplied(id, before) && s.Progress[id]+spreadLag >= s.Progress[s.ID] && (target == 0 || led[id] < led[target]) {
			target = id
		}
	}
	if target != 0 && led[s.ID]-led[target] >= 2 {
		h.c.Logger.Info("transferring leadership to a member that leads fewer groups", "group", h.c.Group, "member", target)
		h.replica.TransferLeader(target)
	}
}
