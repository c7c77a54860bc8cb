package sim

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
)

const (
	// recoveryTimeout is how long the cluster may take to recover after the last fault.
	recoveryTimeout = 90 * second
	// porcupineTimeout limits Porcupine's search. Histories that exceed it are counted as undecided.
	porcupineTimeout = 3 * time.Second
)

// heal stops all faults and all load. It then reads each key on each member, and waits until the cluster has
// settled.
func (w *world) heal() {
	w.tracef("all faults are over")
	w.healing = true
	clear(w.net.broken)
	w.healPartitions()
	for _, m := range w.members {
		m.pausedUntil = 0
		m.freeBytes = noLimit
		m.clock.set(w.now, 0, m.clock.drift)
		m.disk.FailSyncAfter(-1)
		m.disk.CrashAfterOperations(-1)
		if m.process != nil {
			m.process.fs.opsUntilKill = -1
			for _, g := range m.process.groups {
				g.applyStalledUntil = 0
			}
		}
		m.stalledUntil, m.hangsUntil = 0, 0
		m.slowWALUntil = 0
		m.start()
	}
	w.runUntil(w.now+2*requestTimeout, nil)
	for deadline := w.now + recoveryTimeout; w.leader() == nil && w.now < deadline; {
		w.runUntil(w.now+second, nil)
	}
	w.runUntil(w.now+second, nil) // Let the leader apply its log.
	for _, m := range w.members {
		if r := m.process; r != nil && !w.isMember(m.id) && r.first.applied() == 0 {
			w.tracef("%d ends, since its addition was lost", m.id)
			r.terminate()
			m.stayDown = true
		}
	}
	for _, m := range w.members {
		if m.process == nil || !w.isMember(m.id) {
			continue
		}
		for k := range w.p.keys {
			w.submit(m.process, &op{keyspace: w.oracle.defaultKeyspace, kind: opGet, reads: []int{k}})
		}
		for _, in := range w.oracle.current {
			w.submit(m.process, &op{keyspace: in, kind: opGet, reads: []int{0}})
		}
	}
	w.settle()
	if w.p.checkWALReclaim {
		w.checkWALReclaim()
		w.settle()
	}
}

// settle waits until the cluster has nothing left to do.
func (w *world) settle() {
	var reason string
	for deadline := w.now + recoveryTimeout; w.now < deadline; {
		w.runUntil(w.now+500*millisecond, nil)
		w.replaceLost()
		if reason = w.pendingWork(); reason == "" {
			return
		}
	}
	w.failf("the cluster does not recover: %s", reason)
}

func (w *world) isMember(id uint64) bool {
	return confHasMember(w.oracle.defaultKeyspace.group.conf, id)
}

func confHasMember(c state.ConfState, id uint64) bool {
	return slices.Contains(c.Voters, id) || slices.Contains(c.Learners, id)
}

// pendingWork describes what the cluster still has to do, or returns "" if it has settled.
func (w *world) pendingWork() string {
	if w.clients.pending > 0 {
		return fmt.Sprintf("%d operations wait", w.clients.pending)
	}
	for _, m := range w.members {
		if !w.isMember(m.id) {
			continue
		}
		if m.process == nil {
			return fmt.Sprintf("member %d is down", m.id)
		}
		for _, t := range w.oracle.groups {
			if reason := m.process.pendingWorkIn(t); reason != "" {
				return reason
			}
		}
		if n := len(m.process.tasks); n > 0 {
			return fmt.Sprintf("the disk of member %d has %d tasks", m.id, n)
		}
	}
	return w.pendingGroupSync()
}

// pendingWorkIn is like world.pendingWork, for one member of one group.
func (r *process) pendingWorkIn(t *groupOracle) string {
	g := r.group(t.id)
	if g == nil {
		return fmt.Sprintf("member %d does not have group %d", r.m.id, t.id)
	}
	if applied := g.applied(); applied != t.index {
		return fmt.Sprintf("member %s is at index %d of %d", g, applied, t.index)
	}
	m := g.machine()
	for p, s := range t.usableOn(m) {
		if s.Leases().Len() > 0 {
			return fmt.Sprintf("member %s holds the leases %v%s", g, s.Leases().ListIDs(), p.keyspace)
		}
	}
	if more, err := m.BackgroundStep(1, nil); more || err != nil {
		return fmt.Sprintf("member %s compacts, %v", g, err)
	}
	return ""
}

// check verifies the invariants that must hold at the end of a run.
func (w *world) check() {
	w.checkMembers()
	w.checkAcknowledged()
	for _, x := range w.watchers {
		x.collect(noLimit)
		if !x.keyspace.usable() {
			continue
		}
		for _, m := range w.members {
			if w.isMember(m.id) {
				x.drain(m.process)
			}
		}
		if x.nextRev != x.keyspace.rev+1 && x.keyspace.rev > 1 {
			w.failf("watcher of %q%s ends at revision %d of %d", x.prefix, x.keyspace, x.nextRev, x.keyspace.rev)
		}
	}
}

// checkHistories checks the histories of all keyspaces. It runs outside the synctest bubble, whose clock
// would not advance during Porcupine's search.
func (w *world) checkHistories() {
	for _, id := range slices.Sorted(maps.Keys(w.oracle.keyspaces)) {
		w.checkHistory(w.oracle.keyspaces[id])
	}
}

// checkMembers checks that all members have the same state, byte for byte.
func (w *world) checkMembers() {
	var first *member
	var firstHash uint64
	for _, m := range w.members {
		if !w.isMember(m.id) {
			continue
		}
		hash := w.hashOf(m)
		w.tracef("%d ends with hash %x", m.id, hash)
		for _, g := range m.process.groups {
			g.oracle.compare(g, g.oracle.index)
			w.checkRevoked(g)
			g.checkPurged()
		}
		if first == nil {
			first, firstHash = m, hash
		}
		if hash != firstHash {
			w.failf("member %d holds other bytes than member %d: hash %x, not %x", m.id, first.id, hash, firstHash)
		}
	}
}

// hashOf hashes the rows of all keyspaces on a member, and checks their revisions.
func (w *world) hashOf(m *member) uint64 {
	all := fnv.New64a()
	for _, g := range m.process.groups {
		for p, s := range g.oracle.usableOn(g.machine()) {
			k := p.keyspace
			hash, err := s.Hash()
			if err != nil {
				w.failf("member %s: hash%s: %v", g, k, err)
			}
			fmt.Fprint(all, k.id, hash)
			if rev := s.KV().Rev(); rev != k.rev {
				w.failf("member %s is at revision %d of %d%s", g, rev, k.rev, k)
			}
			k.checkContents(g, s)
		}
	}
	return all.Sum64()
}

// checkContents checks all keys of a keyspace on a member that is up to date.
func (k *keyspace) checkContents(g *groupDriver, s *state.Keyspace) {
	all, err := s.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		g.r.w.failf("member %s: read all keys%s: %v", g, k, err)
	}
	got := map[string]string{}
	for _, kv := range all.Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	for key := range k.versions {
		if want := k.valueAt(key, k.rev); got[key] != want {
			g.r.w.failf("member %s ends with %s = %q%s, want %q", g, key, got[key], k, want)
		}
	}
}

// checkAcknowledged checks that all members have applied every acknowledged write.
func (w *world) checkAcknowledged() {
	for _, k := range w.oracle.keyspaces {
		for _, o := range k.history {
			if !o.outcomeKnown || o.isReadOnly() || o.index == 0 { // The driver does not report the index after a move.
				continue
			}
			if e, ok := o.placement.group.entries[o.index]; !ok || e.term != o.term || o.index > o.placement.group.index {
				w.failf("%s was acknowledged at index %d of term %d, which holds term %d", o, o.index, o.term, e.term)
			}
		}
	}
}

// checkRevoked checks that a member has no lease whose revocation was acknowledged.
func (w *world) checkRevoked(g *groupDriver) {
	for p, s := range g.oracle.usableOn(g.machine()) {
		k := p.keyspace
		for id, h := range p.leases.known {
			if _, there := s.Leases().Lookup(id); h.revoked && there {
				w.failf("member %s: lease %x%s was revoked and goes on", g, id, k)
			}
		}
	}
}
