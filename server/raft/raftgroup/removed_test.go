package raftgroup

import (
	"log/slog"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// newGroup creates member 1 with entries 2 and 3 in its log, and an engine that knows the voters and has
// applied neither entry.
func newGroup(t *testing.T, voters ...uint64) *Group {
	t.Helper()
	return newGroupWith(t, func(*Config) {}, voters...)
}

func newGroupWith(t *testing.T, change func(*Config), voters ...uint64) *Group {
	t.Helper()
	r, _ := newGroupAndLog(t, change, voters...)
	return r
}

func newGroupAndLog(t *testing.T, change func(*Config), voters ...uint64) (*Group, *wal.Log) {
	t.Helper()
	f := memdisk.New(1)
	log, err := wal.Open(wal.Options{FS: f, Dir: "log", SegmentSizeBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	_, e, err := OpenEngines(f, "engine", memory.Opener{FS: f})
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, Group: testGroup})
	if err != nil {
		t.Fatal(err)
	}
	var members []state.Member
	for _, id := range voters {
		members = append(members, state.Member{ID: id})
	}
	if err := m.Bootstrap(7, members); err != nil {
		t.Fatal(err)
	}
	one, two, three := uint64(1), uint64(2), uint64(3)
	group := wal.GroupID(testGroup)
	err = log.Append([]wal.Write{{
		GroupID: group, ResetTo: &wal.Position{Index: 1, Term: 1}, HardState: &raftpb.HardState{Term: &one, Commit: &one},
	}, {
		GroupID: group, Entries: []*raftpb.Entry{{Index: &two, Term: &one}, {Index: &three, Term: &one}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	var machine atomic.Pointer[state.Machine]
	machine.Store(m)
	c := Config{
		ID: 1, ClusterID: 7, Log: log.Group(group), StateMachine: &machine, IncarnationID: 1,
		ElectionTicks: 10, HeartbeatTicks: 1, Logger: slog.New(slog.DiscardHandler),
	}
	change(&c)
	r, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return r, log
}

// drainReady handles all pending work, and returns the appends.
func drainReady(r *Group) (appends []*AppendBatch) {
	for {
		w, ok := r.Ready()
		if !ok {
			return appends
		}
		if w.Append != nil {
			appends = append(appends, w.Append)
		}
	}
}

// A leader may be removed while an append is pending. Completing that append is not an error.
func TestAppendDoneAfterRemoval(t *testing.T) {
	r := newGroup(t, 1, 2)
	if err := r.Campaign(); err != nil {
		t.Fatal(err)
	}
	for _, a := range drainReady(r) {
		if _, err := r.AppendDone(a); err != nil {
			t.Fatal(err)
		}
	}
	one, two, term := uint64(1), uint64(2), r.Status().Term
	if err := r.Step(&raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: &two, To: &one, Term: &term}); err != nil {
		t.Fatal(err)
	}
	appends := drainReady(r)
	if !r.Status().IsLeader() || len(appends) == 0 {
		t.Fatalf("leads: %v, with %d appends under way", r.Status().IsLeader(), len(appends))
	}
	r.rawNode.ApplyConfChange(newRaftConfChange(state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: 1}}, nil))
	for _, a := range appends {
		if _, err := r.AppendDone(a); err != nil {
			t.Fatal(err)
		}
	}
}
