package sim

import (
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
)

// nemesis injects faults.
type nemesis struct {
	// rng is separate for the same reason as a client's. count numbers the faults.
	rng   *rand.Rand
	count int
	// killAtStart causes the next process that starts to be killed during startup.
	killAtStart bool
}

// fault is a kind of fault.
type fault struct {
	name   string
	weight int
	do     func(w *world, r *process)
}

// faults lists all kinds of faults. Each one targets a process.
var faults = []fault{
	{"power cut", 3, func(w *world, r *process) { r.crash(true) }},
	{"kill", 3, func(w *world, r *process) { r.crash(false) }},
	{"stop", 1, func(w *world, r *process) { r.stop() }},
	{"power cut at a disk operation", 4, func(w *world, r *process) { r.m.disk.CrashAfterOperations(w.rng.IntN(25)) }},
	{"kill at a disk operation", 4, func(w *world, r *process) { r.fs.opsUntilKill = w.rng.IntN(25) }},
	{"long absence", 3, longDowntime},
	{"kill at start", 2, func(w *world, r *process) { w.nemesis.killAtStart = true; r.crash(w.chance(0.5)) }},
	{"failing sync", 2, func(w *world, r *process) { r.m.disk.FailSyncAfter(w.rng.IntN(10)) }},
	{"full disk", 1, fullDisk},
	{"slow disk", 1, func(w *world, r *process) { r.m.slowUntil = w.now + w.jitter(2*second) }},
	{"slow WAL", 4, slowWAL},
	{"stalling disk", 2, func(w *world, r *process) { r.m.stalledUntil = w.now + w.jitter(1500*millisecond) }},
	{"hanging disk", 1, hangingDisk},
	{"flipped bit", 2, flipBit},
	{"lost machine", 1, loseMachine},
	{"empty disk", 2, wipeDisk},
	{"clock jumps", 2, jumpClock},
	{"clock stands still", 1, freezeClock},
	{"all power", 1, clusterPowerLoss},
	{"isolate", 3, isolate},
	{"split", 2, split},
	{"one way", 3, oneWayPartition},
	{"one way for long", 1, longOneWayPartition},
	{"silent peer", 2, silentPeer},
	{"connections end", 2, func(w *world, r *process) { w.closeConnections(r.m) }},
	{"mend", 4, func(w *world, r *process) { w.healPartitions() }},
	{"pause", 3, func(w *world, r *process) { r.m.pausedUntil = w.now + w.jitter(1500*millisecond) }},
	{"lost connection", 2, func(w *world, r *process) { r.connectionClosed(r.first.raftGroup.Status().LeaderID) }},
	{"transfer", 3, transferLeadership},
	{"members", 6, func(w *world, r *process) { w.changeMembers() }},
	{"compact", 3, compact},
	{"slow apply", 3, slowApply},
	{"snapshot soon", 2, func(w *world, r *process) { r.groups[w.rng.IntN(len(r.groups))].wake(maintenanceLoop) }},
}

// nemesisID takes the place of a client ID in the parts that are faults.
const nemesisID = -1

func (w *world) startNemesis() {
	w.nemesis.rng = rand.New(rand.NewPCG(w.seed, 999))
	w.after(w.jitter(2*second), w.injectRandomFault)
}

func (w *world) injectRandomFault() {
	if w.healing {
		return
	}
	n := &w.nemesis
	w.after(min(int64(n.rng.ExpFloat64()*float64(w.p.faultInterval)), 20*w.p.faultInterval)+millisecond, w.injectRandomFault)
	n.count++
	if fault, ok := w.chooseFault(); ok && !w.shouldOmit(nemesisID, n.count) {
		w.injectFault(fault)
	}
}

func (w *world) chooseFault() (fault, bool) {
	total := 0
	for _, n := range w.p.weights {
		total += n
	}
	if total == 0 {
		return fault{}, false
	}
	n := w.nemesis.rng.IntN(total)
	for i, weight := range w.p.weights {
		if n -= weight; n < 0 {
			return faults[i], true
		}
	}
	return fault{}, false
}

func (w *world) injectFault(d fault) {
	r := w.randomProcess()
	if w.chance(0.3) {
		if l := w.leader(); l != nil {
			r = l
		}
	}
	if r == nil {
		return
	}
	w.tracef("nemesis: %s, member %d", d.name, r.m.id)
	w.faults = append(w.faults, fmt.Sprintf("%s: %s, member %d", w.clock(), d.name, r.m.id))
	d.do(w, r)
}

// longDowntime stops a member for a long time, in which the cluster may change.
func longDowntime(w *world, r *process) {
	r.m.downUntil = w.now + w.between(3*second, 15*second)
	r.crash(w.chance(0.5))
}

func fullDisk(w *world, r *process) {
	m := r.m
	m.freeBytes = w.rng.IntN(20 << 10)
	w.after(w.jitter(3*second), func() { m.freeBytes = noLimit })
}

// slowApply stalls apply in one of a member's groups, so that it lags behind the other groups.
func slowApply(w *world, r *process) {
	r.groups[w.rng.IntN(len(r.groups))].applyStalledUntil = w.now + w.jitter(3*second)
}

func clusterPowerLoss(w *world, _ *process) {
	for _, m := range w.members {
		if m.process != nil {
			m.process.crash(true)
		}
	}
}

func isolate(w *world, r *process) {
	for _, m := range w.members {
		w.net.cut[link{r.m.id, m.id}], w.net.cut[link{m.id, r.m.id}] = true, true
	}
}

func split(w *world, _ *process) {
	var left, right []uint64
	for _, m := range w.members {
		if w.chance(0.5) {
			left = append(left, m.id)
		} else {
			right = append(right, m.id)
		}
	}
	for _, a := range left {
		for _, b := range right {
			w.net.cut[link{a, b}], w.net.cut[link{b, a}] = true, true
		}
	}
}

// oneWayPartition cuts some or all of a member's links in one direction.
func oneWayPartition(w *world, r *process) {
	deaf, one := w.chance(0.5), w.chance(0.5)
	for _, m := range w.members {
		if one && w.chance(0.5) {
			continue
		}
		if deaf {
			w.net.cut[link{m.id, r.m.id}] = true
		} else {
			w.net.cut[link{r.m.id, m.id}] = true
		}
	}
}

func transferLeadership(w *world, _ *process) {
	g := w.leaderOf(w.oracle.groups[w.rng.IntN(len(w.oracle.groups))].id)
	if g == nil {
		return
	}
	voters := g.machine().ConfState().Voters
	g.transferTo(voters[w.rng.IntN(len(voters))])
}

func compact(w *world, r *process) {
	k := w.randomKeyspace(w.rng)
	s := r.findKeyspace(k)
	if s == nil {
		return
	}
	rev := s.KV().Rev() - w.rng.Int64N(20)
	if rev < 1 {
		return
	}
	w.submit(r, newOtherOp(k, command(w, state.KindCompact, &pb.CompactionRequest{Revision: rev}), func(o *op) {
		if o.outcomeKnown && o.succeeded {
			w.stats[compactionsCount]++
		}
	}))
}
