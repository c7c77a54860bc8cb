package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
)

// slowWAL delays only the WAL's syncs, so that the member applies entries ahead of them, and its engine can become
// durable first. It often ends with a flush and a power cut, of this member or of all.
func slowWAL(w *world, r *process) {
	length := w.between(second, 4*second)
	r.m.slowWALUntil = w.now + length
	r.m.slowWALSync = w.between(50*millisecond, 2*second)
	if w.chance(0.5) {
		w.after(w.between(1, length), func() {
			if !w.healing {
				transferLeadership(w, nil)
			}
		})
	}
	isRunning := func() bool { return r.m.process == r && !w.healing }
	w.after(w.between(length/2, length), func() {
		if !isRunning() {
			return
		}
		for _, g := range r.groups {
			g.flushNow = true
			g.wake(maintenanceLoop)
		}
		w.after(w.jitter(100*millisecond), func() {
			switch {
			case !isRunning():
			case w.chance(0.3):
				clusterPowerLoss(w, r)
			case w.chance(0.6):
				r.crash(true)
			}
		})
	})
}

// oneSlowWAL checks that the clients of a member, leader or follower, do not wait for its WAL.
func oneSlowWAL(w *world) {
	w.net.keepsOrder = true // After a gap in its entries, a follower has to wait for its disk.
	writers, end := w.startWriters(0, 50*millisecond, "")
	defer end()
	w.runUntil(w.now+second, nil)
	slow := writers[w.rng.IntN(len(writers))]
	const syncCount = 8
	slow.to.slowWALSync = 3 * w.p.tick
	slow.to.slowWALUntil = w.now + syncCount*slow.to.slowWALSync
	before := slow.acknowledged()
	w.runUntil(slow.to.slowWALUntil, nil)
	if n := slow.acknowledged() - before; n <= syncCount+1 {
		w.failf("member %d acknowledges only %d writes during %d syncs", slow.to.id, n, syncCount)
	}
}

// fastCluster makes a healthy write much faster than a slow sync.
func fastCluster(p *profile) {
	p.delay = min(p.delay, millisecond)
	p.sync = min(p.sync, millisecond)
	p.segmentBytes = 1 << 20 // a new segment takes several syncs
}

// overstateCommit implements bugApplyUncommitted.
func (w *world) overstateCommit(m *raftpb.Message) *raftpb.Message {
	if w.bug != bugApplyUncommitted || m.GetType() != raftpb.MsgApp {
		return m
	}
	if to := w.member(m.GetTo()); to != nil && w.now < to.slowWALUntil {
		m = proto.CloneOf(m)
		m.Commit = new(m.GetIndex() + uint64(len(m.GetEntries())))
	}
	return m
}

func (g *groupDriver) recordSynced(at wal.Position) {
	if g.oracle.syncedOn == nil {
		g.oracle.syncedOn = map[wal.Position][]uint64{}
	}
	if !slices.Contains(g.oracle.syncedOn[at], g.r.m.id) {
		g.oracle.syncedOn[at] = append(g.oracle.syncedOn[at], g.r.m.id)
	}
}

// checkDurableBeforeApply checks the conditions for applying an entry that is not in the member's own WAL.
func (g *groupDriver) checkDurableBeforeApply(e *raftpb.Entry) {
	w := g.r.w
	syncedOn := g.oracle.syncedOn[wal.Position{Index: e.GetIndex(), Term: e.GetTerm()}]
	// The entry may have been committed with one voter less. A member that lags may be several changes behind.
	quorum := (len(g.machine().ConfState().Voters)-1)/2 + 1
	_, wasApplied := g.oracle.entries[e.GetIndex()]
	switch {
	case slices.Contains(syncedOn, g.r.m.id):
	case !wasApplied && len(syncedOn) < quorum:
		w.failf("member %s applies entry %d, which is durable only on %v", g, e.GetIndex(), syncedOn)
	case e.GetTerm() > g.durable.hard.GetTerm():
		w.failf("member %s applies an entry of term %d, which is not durable", g, e.GetTerm())
	case e.GetType() != raftpb.EntryNormal:
		w.failf("member %s applies a membership change that is not in its WAL", g)
	}
}
