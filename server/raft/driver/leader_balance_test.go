package driver

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// connectedPeers is capturingPeers whose peers have been connected for a long time.
type connectedPeers struct{ *capturingPeers }

func (connectedPeers) ConnectedSince(uint64) time.Time { return time.Unix(1, 0) }

// acknowledge returns the response of a peer that votes for this member and stores all its entries.
func acknowledge(q *raftpb.Message) *raftpb.Message {
	r := &raftpb.Message{From: q.To, To: q.From, Term: q.Term}
	switch q.GetType() {
	case raftpb.MsgPreVote:
		r.Type = raftpb.MsgPreVoteResp.Enum()
	case raftpb.MsgVote:
		r.Type = raftpb.MsgVoteResp.Enum()
	case raftpb.MsgApp:
		r.Type, r.Index = raftpb.MsgAppResp.Enum(), proto.Uint64(q.GetIndex()+uint64(len(q.GetEntries())))
	case raftpb.MsgHeartbeat:
		r.Type, r.Context = raftpb.MsgHeartbeatResp.Enum(), q.GetContext()
	}
	return r
}

// To balance leaders, a member hands over one of the groups that it leads. It does not choose a member whose
// apply is stalled, which would transfer the group back, but it accepts older versions that do not report
// their applied index. It does not choose a leaving member either, because that member would commit its own
// removal and leave the group without a leader. Nor does it return a group to a member that has handed over for being
// slow.
func TestBalancingAvoidsStalledAndLeavingMembers(t *testing.T) {
	const hangs, unknown = 1, 0
	const elected = 2 // the index of the new leader's first entry
	for _, c := range []struct {
		name       string
		applied    map[uint64]uint64
		leaves     uint64 // a member ID, or 0 for none
		snapshotTo uint64 // a member ID, or 0 for none
		slow       uint64 // a member ID, or 0 for none
		want       uint64 // a member ID, or 0 for none
	}{
		{"all older", map[uint64]uint64{2: unknown, 3: unknown}, 0, 0, 0, 2},
		{"one hangs", map[uint64]uint64{2: hangs, 3: unknown}, 0, 0, 0, 3},
		{"all hang", map[uint64]uint64{2: hangs, 3: hangs}, 0, 0, 0, 0},
		{"one leaves", map[uint64]uint64{2: unknown, 3: unknown, 4: unknown, 5: unknown, 6: unknown}, 2, 0, 0, 3},
		{"one receives a snapshot", map[uint64]uint64{2: unknown, 3: unknown}, 0, 3, 0, 0},
		{"one has handed over", map[uint64]uint64{2: unknown, 3: unknown}, 0, 0, 2, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			members := append([]uint64{1}, slices.Sorted(maps.Keys(c.applied))...)
			first, d := newDriver(t, memdisk.New(1), 1, 1), newDriver(t, memdisk.New(2), 1, members...)
			d.cfg.Groups = first.cfg.Groups
			d.cfg.Groups.addDriver(d)
			m1, err := first.StartManually(&noPeers{}, nil)
			if err != nil {
				t.Fatal(err)
			}
			a := &capturingPeers{sent: make(chan *raftpb.Message, 1000)}
			m, err := d.StartManually(connectedPeers{a}, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer first.Close()
			defer d.Close()
			work := func(m ManualDriver) {
				t.Helper()
				if err := m.StepRaft(true); err != nil {
					t.Fatal(err)
				}
				if err := m.StepWAL(); err != nil {
					t.Fatal(err)
				}
				if _, err := m.StepApply(); err != nil {
					t.Fatal(err)
				}
			}
			if c.leaves != 0 {
				addLeavingLearner(t, first, c.leaves, func() { work(m1) })
			}
			if c.snapshotTo != 0 {
				d.logRetention.BeginSnapshotTransfer(c.snapshotTo)
			}
			var next uint64
			for range 5 * d.cfg.ElectionTicks {
				d.commitIndexAtLastLeaderBalanceCheck = elected // pretend that the previous balancing check saw this commit index
				work(m1)
				work(m)
				for len(a.sent) > 0 {
					q := <-a.sent
					r := acknowledge(q)
					switch q.GetType() {
					case raftpb.MsgApp:
						if r.GetIndex() > elected && q.GetTo() > 3 {
							continue // drop the acknowledgment, so that no quorum stores the removal
						}
					case raftpb.MsgHeartbeat:
						r.Index = proto.Uint64(c.applied[q.GetTo()])
						r.Reject = proto.Bool(q.GetTo() == c.slow)
					case raftpb.MsgTimeoutNow:
						next = q.GetTo()
						continue
					}
					d.ReceiveMessage(r)
				}
				if next != 0 {
					break
				}
			}
			if !first.Status().IsLeader() || !d.Status().IsLeader() {
				t.Fatal("this member does not lead both groups")
			}
			if next != c.want {
				t.Errorf("member %d gets the leadership, want %d", next, c.want)
			}
		})
	}
}

func TestSlowMemberAsksNotToLead(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	peers := &capturingPeers{sent: make(chan *raftpb.Message, 1000)}
	m, err := d.StartManually(peers, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, avoid := range []bool{true, false} {
		d.cfg.Groups.AvoidLeadership(avoid)
		var response *raftpb.Message
		for range 3 {
			d.ReceiveMessage(&raftpb.Message{
				Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(5),
			})
			if err := errors.Join(m.StepRaft(false), m.StepWAL()); err != nil {
				t.Fatal(err)
			}
		}
		for len(peers.sent) > 0 {
			response = <-peers.sent
		}
		if response.GetType() != raftpb.MsgHeartbeatResp || response.GetReject() != avoid {
			t.Errorf("after AvoidLeadership(%t), the member sends %v", avoid, response)
		}
	}
}

// addLeavingLearner adds a learner to a single-member cluster, and marks it as leaving. work runs one step.
func addLeavingLearner(t *testing.T, d *Driver, id uint64, work func()) {
	t.Helper()
	until := func(done func() bool) {
		t.Helper()
		for turns := 0; !done(); turns++ {
			if turns > 10*d.cfg.ElectionTicks {
				t.Fatalf("the member does not get on: %+v", d.Status())
			}
			work()
		}
	}
	await := func(w *raftgroup.ProposalWaiter, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		until(func() bool { return len(w.Done()) > 0 })
		if r := <-w.Done(); r.Err != nil || r.CommandResult.Err != nil || r.MemberChangeResult.Err != nil {
			t.Fatalf("%+v", r)
		}
	}
	until(func() bool { return d.Status().IsLeader() })
	p := d.raftGroup.Proposals
	await(p.Add(state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{d.cfg.ID})))
	await(p.AddMemberChange(state.MemberChange{
		Kind: state.AddLearner, MaxLearners: 1, Member: state.Member{ID: id, PeerURLs: []string{"http://h:2"}},
	}))
	await(p.Add(state.NewMemberLeaveCommand(id)))
}
