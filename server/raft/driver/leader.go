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

// leaderWatch notices when the leader changes.
type leaderWatch struct {
	mu      sync.Mutex
	changed chan struct{} // closed at the next change
	leader  uint64

	// leases are the registries whose clocks this member runs as the leader of term; none if it
	// does not lead. catalog is the value of Machine.CatalogChanges when they were listed.
	// nextLeases is the position in leases at which expireLeases begins, so that a keyspace with
	// many expired leases does not delay the others. All four belong to the raft goroutine.
	leases     []leasesOf
	term       uint64
	catalog    uint64
	nextLeases int
}

// leasesOf are the leases of a keyspace.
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

// noteLeader tells waiters that the leader changed, and starts or stops the clocks of the
// leases, which run on the leader only. A new leader gives each lease its full TTL again,
// since it does not know when the lease was last renewed.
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
		h.c.Logger.Info("this member leads now", "member", fmt.Sprintf("%x", h.c.ID), "term", s.Term)
	} else if h.leader.catalog != h.machine.Load().CatalogChanges() {
		h.runLeases()
	}
}

// runLeases starts the lease clocks that do not run here yet, and stops them for keyspaces that are
// about to move.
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
		if k.Info().Frozen != 0 { // nobody can renew its leases, so that they must not run
			k.Leases().Demote()
			continue
		}
		if !running[k.Leases()] || !k.Leases().IsPrimary() { // its keyspace may have been deleted, and be back
			k.Leases().Promote(h.leaseTime(), h.c.TickInterval*time.Duration(h.c.ElectionTicks))
		}
		h.leader.leases = append(h.leader.leases, leasesOf{k.Leases(), k.ID()})
	}
}

// MoveLeader transfers leadership to another voter. It works on the leader only.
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

// HandOver transfers leadership to another voter before a planned stop. It tries the
// successors in their order until the context ends. It does nothing if this member does
// not lead, or has no successor.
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

// successors returns the other voters that are connected and stay in the cluster, the longest
// connected first. On the leader, voters that have not stored everything that is committed come
// last, since their disks may hang.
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
	// spreadElections is how many election timeouts lie between two looks at who leads.
	spreadElections = 2
	// A member that lacks more than spreadLag entries does not get the leadership.
	spreadLag = 1000
)

// spread gives the leadership of this group to a member that leads fewer groups, so that the
// groups' leaders spread over the members. It is called at each tick. The first group stays
// where it is: its leader is chosen by people, too.
func (h *Host) spread() {
	if h.ticks++; h.ticks%uint64(spreadElections*h.c.ElectionTicks) != 0 || h.isFirst() {
		return
	}
	s := h.replica.Status()
	// A member whose disk or applying hangs answers, too. But it has not stored or applied what was
	// committed at the last look.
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
			return // that one goes first
		}
	}
	target := uint64(0)
	for _, id := range h.successors() {
		// A process that hangs keeps its connection. It must not get the leadership.
		answers := h.heard[id]+1 >= h.ticks
		steady := h.c.Runtime.Now().Sub(h.peers.Connected(id)) >= min(healthyFor, spreadElections*time.Duration(h.c.ElectionTicks)*h.c.TickInterval)
		if answers && steady && s.Progress[id] >= before && h.replica.MayHaveApplied(id, before) && s.Progress[id]+spreadLag >= s.Progress[s.ID] && (target == 0 || led[id] < led[target]) {
			target = id
		}
	}
	if target != 0 && led[s.ID]-led[target] >= 2 {
		h.c.Logger.Info("this member leads more groups than another one, which gets the leadership", "group", h.c.Group, "member", target)
		h.replica.TransferLeader(target)
	}
}
