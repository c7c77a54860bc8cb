package raftgroup

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// testCluster is a Raft group whose messages arrive instantly, and whose disks can be stalled.
type testCluster struct {
	t       *testing.T
	members []*Group
	logs    map[*Group]*wal.Log
	// hanging holds the pending appends of the members whose disks are stalled.
	hanging map[*Group][]*AppendBatch
	// appliers holds each member's Applier; if it is nil, nothing is applied. A member for which slow is true
	// does not apply its committed entries, but queues them in applies.
	appliers map[*Group]*Applier
	slow     map[*Group]bool
	applies  map[*Group][]*ApplyBatch
	// cut is the set of partitioned members.
	cut map[*Group]bool
	// mute, if not nil, can receive but not send.
	mute *Group
	// seen is called for each delivered message.
	seen func(m *raftpb.Message)
}

// newTestCluster creates members 1 to n, with member 1 as the leader.
func newTestCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	g := &testCluster{
		t: t, logs: map[*Group]*wal.Log{}, hanging: map[*Group][]*AppendBatch{}, applies: map[*Group][]*ApplyBatch{},
		cut: map[*Group]bool{}, seen: func(*raftpb.Message) {},
	}
	var voters []uint64
	for id := range uint64(n) {
		voters = append(voters, id+1)
	}
	for _, id := range voters {
		r, log := newGroupAndLog(t, func(c *Config) { c.ID, c.PreVote = id, true }, voters...)
		g.members, g.logs[r] = append(g.members, r), log
	}
	if err := g.members[0].Campaign(); err != nil {
		t.Fatal(err)
	}
	g.settle()
	if !g.members[0].Status().IsLeader() {
		t.Fatal("member 1 does not lead")
	}
	return g
}

// noEvents discards all events.
type noEvents struct{}

func (noEvents) Publish([]state.RevisionEvents)                             {}
func (noEvents) PrevKVFilter() state.PrevKVFilter                           { return nil }
func (noEvents) PublishKeyspaces([]state.KeyspaceEvents, []*state.Keyspace) {}
func (noEvents) KeyspacePrevKVFilter(state.KeyspaceID) state.PrevKVFilter   { return nil }

// startApplying makes the members apply committed entries.
func (g *testCluster) startApplying() {
	g.t.Helper()
	g.appliers, g.slow = map[*Group]*Applier{}, map[*Group]bool{}
	for _, r := range g.members {
		g.appliers[r] = r.NewApplier(noEvents{})
	}
	g.settle()
}

// apply applies a member's queued entries, and reports whether there were any.
func (g *testCluster) apply(r *Group) bool {
	g.t.Helper()
	if g.appliers == nil || g.slow[r] || len(g.applies[r]) == 0 {
		return false
	}
	for _, a := range g.applies[r] {
		done, err := g.appliers[r].Apply(a)
		if err != nil {
			g.t.Fatal(err)
		}
		if err := r.ApplyDone(a, done); err != nil {
			g.t.Fatal(err)
		}
	}
	delete(g.applies, r)
	return true
}

// settle runs the group until no member has work left.
func (g *testCluster) settle() {
	g.t.Helper()
	for busy := true; busy; {
		busy = false
		for _, r := range g.members {
			for w, ok := r.Ready(); ok; w, ok = r.Ready() {
				busy = true
				g.deliver(w.Messages)
				if w.Apply != nil {
					g.applies[r] = append(g.applies[r], w.Apply)
				}
				if w.Append == nil {
					continue
				}
				if queue, hangs := g.hanging[r]; hangs {
					g.hanging[r] = append(queue, w.Append)
				} else {
					g.store(r, w.Append)
				}
			}
			busy = g.apply(r) || busy
		}
	}
}

func (g *testCluster) store(r *Group, a *AppendBatch) {
	g.t.Helper()
	if !a.IsEmpty() {
		if err := g.logs[r].Append([]wal.Write{a.WALWrite}); err != nil {
			g.t.Fatal(err)
		}
	}
	a.MarkDurable()
	out, err := r.AppendDone(a)
	if err != nil {
		g.t.Fatal(err)
	}
	g.deliver(out)
}

func (g *testCluster) deliver(messages []*raftpb.Message) {
	g.t.Helper()
	for _, m := range messages {
		from, to := g.members[m.GetFrom()-1], g.members[m.GetTo()-1]
		if g.cut[from] || g.cut[to] || from == g.mute {
			continue
		}
		g.seen(m)
		if err := to.Step(proto.CloneOf(m)); err != nil {
			g.t.Fatal(err)
		}
	}
}

// resumeDisk ends a member's disk stall.
func (g *testCluster) resumeDisk(r *Group) {
	g.t.Helper()
	queue := g.hanging[r]
	delete(g.hanging, r)
	for _, a := range queue {
		g.store(r, a)
	}
	g.settle()
}

// tick advances the clocks of all members.
func (g *testCluster) tick(ticks int) {
	g.t.Helper()
	for range ticks {
		for _, r := range g.members {
			r.Tick()
		}
		g.settle()
	}
}

// leaders returns the IDs of the members that consider themselves the leader.
func (g *testCluster) leaders() (ids []uint64) {
	for _, r := range g.members {
		if r.Status().IsLeader() {
			ids = append(ids, r.memberID)
		}
	}
	slices.Sort(ids)
	return ids
}
