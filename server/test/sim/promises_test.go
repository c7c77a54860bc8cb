package sim

import (
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver"
)

// This file has what trials do, and the planted defects that belong to them.

func duration(micros int64) time.Duration { return time.Duration(micros) * time.Microsecond }

// hungLeader: a leader whose disk hangs hands over.
func hungLeader(w *world) {
	handsOver(w, "disk", func(l *process, until int64) { l.m.hangsUntil = until })
}

// idleLeader: a leader whose applying hangs hands over.
func idleLeader(w *world) {
	handsOver(w, "applying", func(l *process, until int64) { l.first.idleUntil = until })
}

// handsOver checks that a leader steps down within two election timeouts when something hangs in
// it, and that the others go on without it.
func handsOver(w *world, what string, hang func(l *process, until int64)) {
	writers, end := w.writing(0, 200*millisecond, "")
	defer end()
	w.runUntil(w.now+second, nil)
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	began, limit, term := w.now, w.electionTime(), l.first.replica.Status().Term
	until := began + w.between(15, 40)*limit
	hang(l, until)
	w.tracef("the %s of %d hangs until %s", what, l.m.id, duration(until))
	replaced := func() bool {
		now := w.leaderBeside(l.m)
		return now != nil && now.first.replica.Status().Term > term
	}
	w.runUntil(began+2*limit+3*w.p.tick, replaced)
	if s := l.first.replica.Status(); !replaced() && s.IsLeader() && s.Term == term {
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

// leaderBeside is the leader of the first group that is not this member; nil: there is none.
func (w *world) leaderBeside(m *member) *process {
	for _, other := range w.members {
		if other != m && other.process != nil && other.process.first.isLeader() {
			return other.process
		}
	}
	return nil
}

// closedConnections: a leader stays in office when all its connections end, or all connections of
// a follower, while all processes live.
func closedConnections(w *world) {
	_, end := w.writing(0, 200*millisecond, "")
	defer end()
	for range 4 {
		w.runUntil(w.now+w.electionTime(), nil)
		l := w.leader()
		if l == nil {
			w.failf("a healthy cluster has no leader")
		}
		term, of := l.first.replica.Status().Term, l.m
		if w.chance(0.3) {
			of = w.voters()[w.rng.IntN(len(w.voters()))]
		}
		w.tracef("all connections of %d end", of.id)
		w.endConnections(of)
		w.runUntil(w.now+3*w.electionTime(), nil)
		if s := l.first.replica.Status(); !s.IsLeader() || s.Term != term {
			w.failf("member %d is healthy, and has lost its leadership since the connections of member %d have ended", l.m.id, of.id)
		}
	}
}

// lateLimit is how long after its client gave up a write may still take effect.
const lateLimit = 5 * second

// lateWrites: a follower hears its leader, and cannot connect to it for long. Its clients' writes
// do not take effect long after the clients have given up.
func lateWrites(w *world) {
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	writers, end := w.writing(second, 200*millisecond, "")
	defer end()
	w.runUntil(w.now+second, nil)
	i := slices.IndexFunc(writers, func(c *writer) bool { return c.to != l.m })
	from, until := writers[i].to, w.now+w.between(lateLimit+5*second, 20*second)
	w.tracef("%d cannot connect to %d until %s", from.id, l.m.id, duration(until))
	w.breakLink(from.id, l.m.id, refused, until)
	w.runUntil(until, nil)
	var late []*op
	for _, o := range writers[i].ops {
		if o.ended && !o.known && w.now-o.gaveUp > lateLimit && w.truth.values[o.writes[0].value] == 0 {
			late = append(late, o)
		}
	}
	w.runUntil(w.now+lateLimit, nil)
	for _, o := range late {
		if w.truth.values[o.writes[0].value] != 0 {
			w.failf("%s on member %d takes effect %s after its client gave up", o, from.id, duration(w.now-o.gaveUp))
		}
	}
}

// mostSnapshots is how many snapshots a member may need to catch up with steady clients.
const mostSnapshots = 2

// smallLog has members keep little of their log, as large stores do in proportion.
func smallLog(p *profile) {
	p.snapshotEntries, p.catchUpEntries = 20, 20
	p.logLimits = driver.LogLimits{FlushBytes: 4 << 10, CatchUpBytes: 4 << 10}
}

// returningFollower: a member that was away catches up with few snapshots while clients write.
func returningFollower(w *world) {
	l := w.leader()
	if l == nil {
		w.failf("a healthy cluster has no leader")
	}
	_, end := w.writing(0, 100*millisecond, strings.Repeat("x", 200))
	defer end()
	all := slices.DeleteFunc(w.voters(), func(m *member) bool { return m == l.m })
	m := all[w.rng.IntN(len(all))]
	m.process.crash(w.chance(0.5))
	m.gone = true // for a while
	w.net.snapshotTime = 2 * second
	w.runUntil(w.now+5*second, nil)
	m.gone = false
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
		return with.first.applied()+20 > w.truth.first.group.index
	}
	if !w.runUntil(w.now+20*second, caughtUp) || installed > mostSnapshots {
		w.failf("member %d needs more than %d snapshots to catch up while clients write", m.id, mostSnapshots)
	}
	end()
	w.net.snapshotTime = 0
}

// compactAll is planted: the log keeps nothing for followers that are sent a snapshot.
func (g *groupHost) compactAll() error {
	if g.r.w.planted != plantEndlessSnapshots || g.durable.flushedIndex < g.log().FirstIndex() {
		return nil
	}
	return g.r.log.Compact(g.log().ID(), g.durable.flushedIndex)
}

// returnsEmpty: a write is acknowledged while a minority stands still. Then another member loses
// its disk, and the minority goes on while the rest stands still. The write stays.
func returnsEmpty(w *world) { w.returnEmpty(nil) }

// beginAlone has a cluster begin with one member, which stays.
func beginAlone(p *profile) {
	p.voters = 1
	for i, f := range faults {
		if f.name == "members" || f.name == "lost machine" || f.name == "empty disk" {
			p.weights[i] = 0
		}
	}
}

// firstReturnsEmpty is the same for the member with which the cluster began. Its settings name no
// other member.
func firstReturnsEmpty(w *world) { w.returnEmpty(w.members[0]) }

func (w *world) returnEmpty(emptied *member) {
	all := w.voters()
	if len(all)%2 == 0 {
		return // a majority and what it leaves have two members in common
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
	writers, end := w.writing(0, 200*millisecond, "")
	defer end()
	turn := w.now + 6*w.electionTime()
	pause(behind, turn)
	w.runUntil(turn, nil)
	acked := 0
	for _, c := range writers {
		acked += c.acknowledged()
	}
	w.tracef("%d writes are acknowledged; %d loses its disk", acked, emptied.id)
	turn += 10 * w.electionTime()
	pause(ahead, turn)
	emptied.replaceDisk()
	w.runUntil(turn+2*w.electionTime(), nil)
}

// clings is planted: a leader whose disk or whose applying hangs does not hand over.
func (g *groupHost) clings(m *raftpb.Message) bool {
	w := g.r.w
	hangs := w.planted == plantHungLeader && w.now < g.r.m.hangsUntil || w.planted == plantIdleLeader && w.now < g.idleUntil
	return hangs && m.GetType() == raftpb.MsgTimeoutNow
}

// beatOn is planted: whatever the leader does while its disk hangs, its followers hear heartbeats.
func (g *groupHost) beatOn() {
	w, m := g.r.w, g.r.m
	if w.planted != plantHungLeader || m.hangsUntil == 0 {
		return
	}
	if g.isLeader() {
		g.leaderTerm = g.replica.Status().Term
	}
	if w.now >= m.hangsUntil || g.leaderTerm == 0 {
		return
	}
	for _, id := range g.machine().ConfState().Voters {
		if id != m.id {
			hostPeers{g}.Send([]*raftpb.Message{{Type: raftpb.MsgHeartbeat.Enum(), From: &m.id, To: &id, Term: &g.leaderTerm}})
		}
	}
}
