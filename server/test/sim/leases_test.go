package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// leases has the client leases of one keyspace. Lease IDs start at 1 in every keyspace, so that using a lease
// of the wrong keyspace is detected.
type leases struct {
	next  lease.ID
	known map[lease.ID]*clientLease
}

func newLeases() *leases { return &leases{known: map[lease.ID]*clientLease{}} }

// inherit resets the lease records of a restored keyspace. Leases of the replaced keyspace may be in the
// backup, or in-flight requests may grant or revoke them in the restored keyspace.
func (l *leases) inherit(w *world, was *leases) {
	l.next = max(l.next, was.next)
	for id, old := range was.known {
		if l.known[id] == nil {
			l.known[id] = &clientLease{
				keyspace: old.keyspace, id: id, ttl: old.ttl, renewedAt: w.readClocks(), expiredAt: map[placementTerm]int64{},
			}
		}
		l.known[id].revoking = l.known[id].revoking || old.revoking
	}
}

// clientLease is a client's view of its lease.
type clientLease struct {
	keyspace *keyspace
	id       lease.ID
	ttl      int64 // in simulated time
	// renewedAt has the clock readings from the start of the last successful grant or keep-alive. The lease
	// must not expire less than its TTL after that, by any member's clock.
	renewedAt clockReadings
	// expiredAt has, for each term, the leader's clock reading when it first proposed to revoke the lease.
	expiredAt map[placementTerm]int64
	// prevExpiredAt is the value of expiredAt when the keyspace was undeleted.
	prevExpiredAt map[placementTerm]int64
	// revoking is set once the client has requested a revocation, after which the lease may disappear at any
	// time. revoked is set once the request is acknowledged.
	revoking, revoked bool
	// ended is set once any member has applied the revocation.
	ended bool
}

// placementTerm is a term of the group that hosts a keyspace. It includes the placement, because a group may
// have both a former and a current placement of the same keyspace.
type placementTerm struct {
	placement state.KeyspaceID
	term      uint64
}

func leaseKey(id lease.ID, n int) string { return fmt.Sprintf("lease/%d/%d", id, n) }

func leaseOf(key string) (id lease.ID, ok bool) {
	n, err := fmt.Sscanf(key, "lease/%d/", &id)
	return id, n == 1 && err == nil
}

func (w *world) startLeases() { w.after(w.jitter(second), w.grant) }

// newLease records a lease that is about to be granted.
func (w *world) newLease(in *keyspace, ttlSeconds int64) *clientLease {
	in.leases.next++
	h := &clientLease{
		keyspace: in, id: in.leases.next, ttl: ttlSeconds * second, renewedAt: w.readClocks(), expiredAt: map[placementTerm]int64{},
	}
	in.leases.known[h.id] = h
	return h
}

// grant grants a lease and attaches keys to it.
func (w *world) grant() {
	if w.healing {
		return
	}
	w.after(w.jitter(800*millisecond), w.grant)
	r := w.randomProcess()
	if r == nil {
		return
	}
	in, ttl := w.randomKeyspace(w.rng), 1+w.rng.Int64N(4)
	h := w.newLease(in, ttl)
	w.submit(r, newOtherOp(in, command(w, state.KindLeaseGrant, &pb.LeaseGrantRequest{ID: int64(h.id), TTL: ttl}), func(o *op) {
		if !o.outcomeKnown || o.rejected {
			return
		}
		for n := range 1 + w.rng.IntN(3) {
			if r := w.randomProcess(); r != nil {
				put := &pb.PutRequest{Key: []byte(leaseKey(h.id, n)), Value: []byte("x"), Lease: int64(h.id)}
				w.submit(r, newOtherOp(in, command(w, state.KindPut, put), nil))
			}
		}
		w.after(w.jitter(h.ttl/3), func() { w.keepAlive(h) })
	}))
}

// keepAlive renews a lease, revokes it, or lets it expire.
func (w *world) keepAlive(h *clientLease) {
	h = h.keyspace.leases.known[h.id] // The keyspace may have been restored.
	switch n := w.rng.IntN(10); {
	case w.healing || h.ended || n == 0:
	case n == 1:
		if r := w.randomProcess(); r != nil {
			h.revoking = true
			w.submit(r, newOtherOp(h.keyspace, command(w, state.KindLeaseRevoke, &pb.LeaseRevokeRequest{ID: int64(h.id)}), func(o *op) {
				h.revoked = o.outcomeKnown && o.succeeded
			}))
		}
	default:
		w.renew(h)
		w.after(w.jitter(h.ttl/3), func() { w.keepAlive(h) })
	}
}

// leader returns a process that believes it is the leader of the first group, or nil.
func (w *world) leader() *process {
	if g := w.leaderOf(firstGroup); g != nil {
		return g.r
	}
	return nil
}

// leaderOf is like leader, for any group.
func (w *world) leaderOf(id state.GroupID) *groupDriver {
	for _, i := range w.rng.Perm(len(w.members)) {
		if r := w.members[i].process; r != nil && r.group(id) != nil && r.group(id).isLeader() {
			return r.group(id)
		}
	}
	return nil
}

// recordExpiry records the leader's clock when it first proposes to revoke expired leases.
func (g *groupDriver) recordExpiry(p *placement, term uint64, ids []lease.ID) {
	g.r.w.tracef("%s expires %v%s in term %d", g, ids, p.keyspace, term)
	for _, id := range ids {
		if h, at := p.leases.known[id], (placementTerm{p.id, term}); h.expiredAt[at] == 0 {
			h.expiredAt[at] = g.r.m.clock.elapsed(g.r.w.now)
		}
	}
}

// injectLeaseClockBugs implements bugLeaseNotExtended and bugFollowerExpires. It is called after each Raft
// step.
func (g *groupDriver) injectLeaseClockBugs(ticked bool) {
	w, now := g.r.w, g.r.m.time()
	if w.bug != bugLeaseNotExtended && w.bug != bugFollowerExpires {
		return
	}
	s, leases := g.raftGroup.Status(), g.machine().Leases()
	switch {
	case w.bug == bugLeaseNotExtended:
		if s.IsLeader() && g.leaderTerm != s.Term {
			leases.Promote(now.Add(-2*time.Second), 0)
		}
	case s.IsLeader():
		g.strayLeases = nil
	case g.strayLeases != leases && g.leaderTerm != 0:
		g.strayLeases = leases
		leases.Promote(now, 0)
	case g.strayLeases != nil && ticked:
		if ids, _ := leases.PollExpired(now, 100); len(ids) > 0 {
			g.recordExpiry(w.oracle.defaultKeyspace.placement, s.Term, ids)
			if _, err := g.raftGroup.Proposals.Add(state.NewLeaseExpireCommand(s.Term, ids)); err != nil {
				w.failf("propose: %v", err)
			}
		}
	}
	if s.IsLeader() {
		g.leaderTerm = s.Term
	}
}

// checkLeaseEnded checks that a lease did not expire early, and that its keys are deleted. terms has the
// terms of the entries that were applied.
func (w *world) checkLeaseEnded(g *groupDriver, p *placement, id lease.ID, terms []uint64) {
	in := p.keyspace
	h := p.leases.known[id]
	if h == nil {
		w.failf("lease %x%s was granted to nobody", id, in)
	}
	res, err := p.keyspaceOn(g.machine()).
		Range(&pb.RangeRequest{Key: []byte(fmt.Sprintf("lease/%d/", id)), RangeEnd: []byte(fmt.Sprintf("lease/%d0", id))})
	if err != nil || len(res.Kvs) > 0 {
		w.failf("member %s: lease %x%s ended and left %d keys, %v", g, id, in, len(res.GetKvs()), err)
	}
	if h.ended {
		return
	}
	h.ended = true
	if h.revoking {
		return
	}
	w.stats[expiredCount]++
	early := int64(math.MaxInt64)
	for _, t := range terms {
		due, ok := h.expiredAt[placementTerm{p.id, t}]
		if !ok {
			due, ok = h.prevExpiredAt[placementTerm{p.id, t}]
		}
		if ok {
			early = min(early, h.renewedAt[g.oracle.leaders[t]]+h.ttl-due)
		}
	}
	if early == math.MaxInt64 {
		w.failf("lease %x%s ended on member %s in the terms %v, whose leaders did not propose it", id, in, g, terms)
	}
	if early > 0 {
		w.failf("lease %x%s ended on member %s %s before its time by the leader's clock, terms %v", id, in, g,
			time.Duration(early*1000), terms)
	}
}

// checkAttached checks that leases and their keys refer to each other.
func (w *world) checkAttached(g *groupDriver) {
	for p, s := range g.oracle.usableOn(g.machine()) {
		w.checkAttachedIn(g, p.keyspace, s)
	}
}

func (w *world) checkAttachedIn(g *groupDriver, in *keyspace, m *state.Keyspace) {
	res, err := m.Range(&pb.RangeRequest{Key: []byte("lease/"), RangeEnd: []byte("lease0")})
	if err != nil {
		w.failf("member %s: read the leased keys: %v", g, err)
	}
	attached := map[lease.ID]int{}
	for _, kv := range res.Kvs {
		id := lease.ID(kv.Lease)
		attached[id]++
		if !slices.ContainsFunc(m.Leases().AttachedKeys(id), func(k []byte) bool { return string(k) == string(kv.Key) }) {
			w.failf("member %s: lease %x%s does not know its key %s", g, id, in, kv.Key)
		}
	}
	for _, id := range m.Leases().ListIDs() {
		if keys := m.Leases().AttachedKeys(id); len(keys) != attached[id] {
			w.failf("member %s: lease %x%s holds %d keys, %d are there", g, id, in, len(keys), attached[id])
		}
	}
}
