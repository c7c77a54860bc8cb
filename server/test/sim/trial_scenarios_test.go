package sim

import (
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver"
)

// This file has the trial scenarios, and the injected bugs that they detect.

func duration(micros int64) time.Duration { return time.Duration(micros) * time.Microsecond }

// hungLeader checks that a leader steps down when its disk hangs.
func hungLeader(w *world) {
	checkStepsDown(w, "disk", func(l *process, until int64) { l.m.hangsUntil = until })
}

// stalledLeader checks that a leader steps down when its apply loop stalls.
func stalledLeader(w *world) {
	checkStepsDown(w, "applying", func(l *process, until int64) { l.first.applyStalledUntil = until })
}

// checkStepsDown checks that a leader steps down within two election timeouts after hang is called, and that
// the other members continue without it.
func checkStepsDown(w *world, what string, hang func(l *process, until int64)) {
	writers, end := w.startWriters(0, 200*millisecond, "")
	defer end()
	w.runUntil(w.now+second, nil)
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	began, limit, term := w.now, w.electionTimeout(), l.first.raftGroup.Status().Term
	until := began + w.between(15, 40)*limit
	hang(l, until)
	w.tracef("the %s of %d hangs until %s", what, l.m.id, duration(until))
	replaced := func() bool {
		now := w.leaderOtherThan(l.m)
		return now != nil && now.first.raftGroup.Status().Term > term
	}
	w.runUntil(began+2*limit+3*w.p.tick, replaced)
	if s := l.first.raftGroup.Status(); !replaced() && s.IsLeader() && s.Term == term {
		w.failf("member %d leads on, although its %s hangs for %s", l.m.id, what, duration(w.now-began))
	}
	if !w.runUntil(began+8*limit, replaced) {
		w.failf("nobody leads while the %s of member %d hangs", what, l.m.id)
	}
	before := map[*writer]int{}
	for _, c := range writers {
		before[c] = c.acknowledged()
	}
	w.runUntil(w.now+requestTimeout+second, nil)
	for _, c := range writers {
		if c.to != l.m && c.acknowledged() == before[c] {
			w.failf("member %d serves no writes while the %s of member %d hangs", c.to.id, what, l.m.id)
		}
	}
	end()
	w.runUntil(until, nil)
}

// leaderOtherThan returns a leader of the first group other than m, or nil.
func (w *world) leaderOtherThan(m *member) *process {
	for _, other := range w.members {
		if other != m && other.process != nil && other.process.first.isLeader() {
			return other.process
		}
	}
	return nil
}

// closedConnections checks that a leader keeps its leadership when all of its connections, or all of a
// follower's, close while all processes are alive.
func closedConnections(w *world) {
	_, end := w.startWriters(0, 200*millisecond, "")
	defer end()
	for range 4 {
		w.runUntil(w.now+w.electionTimeout(), nil)
		l := w.leader()
		if l == nil {
			w.failf("a healthy cluster has no leader")
		}
		term, of := l.first.raftGroup.Status().Term, l.m
		if w.chance(0.3) {
			of = w.voters()[w.rng.IntN(len(w.voters()))]
		}
		w.tracef("all connections of %d end", of.id)
		w.closeConnections(of)
		w.runUntil(w.now+3*w.electionTimeout(), nil)
		if s := l.first.raftGroup.Status(); !s.IsLeader() || s.Term != term {
			w.failf("member %d is healthy, and has lost its leadership since the connections of member %d have ended", l.m.id, of.id)
		}
	}
}

// maxWriteDelay is how long after its client timed out a write may still take effect.
const maxWriteDelay = 5 * second

// lateWrites lets a follower receive from its leader but not connect to it. It checks that writes sent to the
// follower do not take effect long after their clients have timed out.
func lateWrites(w *world) {
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	writers, end := w.startWriters(second, 200*millisecond, "")
	defer end()
	w.runUntil(w.now+second, nil)
	i := slices.IndexFunc(writers, func(c *writer) bool { return c.to != l.m })
	from, until := writers[i].to, w.now+w.between(maxWriteDelay+5*second, 20*second)
	w.tracef("%d cannot connect to %d until %s", from.id, l.m.id, duration(until))
	w.breakLink(from.id, l.m.id, refused, until)
	w.runUntil(until, nil)
	var late []*op
	for _, o := range writers[i].ops {
		if o.ended && !o.outcomeKnown && w.now-o.timedOutAt > maxWriteDelay && w.oracle.values[o.writes[0].value] == 0 {
			late = append(late, o)
		}
	}
	w.runUntil(w.now+maxWriteDelay, nil)
	for _, o := range late {
		if w.oracle.values[o.writes[0].value] != 0 {
			w.failf("%s on member %d takes effect %s after its client gave up", o, from.id, duration(w.now-o.timedOutAt))
		}
	}
}

// maxCatchUpSnapshots is how many snapshots a member may need to catch up under a steady write load.
const maxCatchUpSnapshots = 2

// smallLog makes members retain few Raft log entries relative to their data, as large stores do.
func smallLog(p *profile) {
	p.snapshotEntries, p.catchUpEntries = 20, 20
	p.logLimits = driver.LogLimits{FlushThresholdBytes: 4 << 10, MaxCatchUpBytes: 4 << 10}
}

// returningFollower checks that a member that was down catches up with few snapshots while clients write.
func returningFollower(w *world) {
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	_, end := w.startWriters(0, 100*millisecond, strings.Repeat("x", 200))
	defer end()
	all := slices.DeleteFunc(w.voters(), func(m *member) bool { return m == l.m })
	m := all[w.rng.IntN(len(all))]
	m.process.crash(w.chance(0.5))
	m.stayDown = true // temporarily
	w.net.snapshotDelay = 2 * second
	w.runUntil(w.now+5*second, nil)
	m.stayDown = false
	m.start()
	var with *process
	installed := 0
	caughtUp := func() bool {
		if m.process == nil {
			return false
		}
		if m.process != with {
			with = m.process
		}
		installed = with.first.installs
		return with.first.applied()+20 > w.oracle.defaultKeyspace.group.index
	}
	if !w.runUntil(w.now+20*second, caughtUp) || installed > maxCatchUpSnapshots {
		w.failf("member %d needs more than %d snapshots to catch up while clients write", m.id, maxCatchUpSnapshots)
	}
	end()
	w.net.snapshotDelay = 0
}

// truncateWholeLog implements bugEndlessSnapshots.
func (g *groupDriver) truncateWholeLog() error {
	if g.r.w.bug != bugEndlessSnapshots || g.durable.flushedIndex < g.log().FirstIndex() {
		return nil
	}
	return g.r.log.Compact(g.log().ID(), g.durable.flushedIndex)
}

// restartEmpty checks that a write survives this sequence: the write is acknowledged while a minority is
// paused, another member loses its disk, and the minority resumes while the remaining members are paused.
func restartEmpty(w *world) { w.restartWithEmptyDisk(nil) }

// bootstrapAlone makes the cluster start with a single member, which is never removed.
func bootstrapAlone(p *profile) {
	p.voters = 1
	for i, f := range faults {
		if f.name == "members" || f.name == "lost machine" || f.name == "empty disk" {
			p.weights[i] = 0
		}
	}
}

// restartFirstEmpty is like restartEmpty, for the member that bootstrapped the cluster. Its configuration
// names no other member.
func restartFirstEmpty(w *world) { w.restartWithEmptyDisk(w.members[0]) }

func (w *world) restartWithEmptyDisk(emptied *member) {
	all := w.voters()
	if len(all)%2 == 0 {
		return // With an even number of voters, any two majorities share two members.
	}
	if emptied == nil {
		emptied = all[w.rng.IntN(len(all))]
	}
	others := slices.DeleteFunc(all, func(m *member) bool { return m == emptied })
	w.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	behind, ahead := others[:len(others)/2], others[len(others)/2:]
	pause := func(members []*member, until int64) {
		for _, m := range members {
			m.pausedUntil = until
		}
	}
	writers, end := w.startWriters(0, 200*millisecond, "")
	defer end()
	turn := w.now + 6*w.electionTimeout()
	pause(behind, turn)
	w.runUntil(turn, nil)
	acked := 0
	for _, c := range writers {
		acked += c.acknowledged()
	}
	w.tracef("%d writes are acknowledged; %d loses its disk", acked, emptied.id)
	turn += 10 * w.electionTimeout()
	pause(ahead, turn)
	emptied.replaceDisk()
	w.runUntil(turn+2*w.electionTimeout(), nil)
}

// suppressesTransfer implements bugHungLeader and bugStalledLeader. It reports whether m is a leadership
// transfer to drop.
func (g *groupDriver) suppressesTransfer(m *raftpb.Message) bool {
	w := g.r.w
	hangs := w.bug == bugHungLeader && w.now < g.r.m.hangsUntil || w.bug == bugStalledLeader && w.now < g.applyStalledUntil
	return hangs && m.GetType() == raftpb.MsgTimeoutNow
}

// forgeHeartbeats implements bugHungLeader: followers keep receiving heartbeats while the leader's disk
// hangs.
func (g *groupDriver) forgeHeartbeats() {
	w, m := g.r.w, g.r.m
	if w.bug != bugHungLeader || m.hangsUntil == 0 {
		return
	}
	if g.isLeader() {
		g.leaderTerm = g.raftGroup.Status().Term
	}
	if w.now >= m.hangsUntil || g.leaderTerm == 0 {
		return
	}
	for _, id := range g.machine().ConfState().Voters {
		if id != m.id {
			simTransport{g}.Send([]*raftpb.Message{{Type: raftpb.MsgHeartbeat.Enum(), From: &m.id, To: &id, Term: &g.leaderTerm}})
		}
	}
}
