package replica

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// follower is a replica that forwards its proposals to member 2, which leads in term 2.
type follower struct {
	*Replica
	t *testing.T
}

func newFollower(t *testing.T) follower {
	f := follower{newReplica(t, 1, 2, 3), t}
	hear(t, f.Replica, 2, 2)
	return f
}

// forward proposes a command, and returns the entry that leaves for the leader.
func (f follower) forward(body string) (*Waiter, *raftpb.Entry) {
	f.t.Helper()
	w, err := f.Proposals.Add(put(body))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, m := range sent(f.t, f.Replica) {
		if m.GetType() == raftpb.MsgProp {
			return w, m.GetEntries()[0]
		}
	}
	f.t.Fatal("nothing was forwarded")
	return nil, nil
}

// hearLog has the follower append entries from index 4 on, which a leader sends.
func (f follower) hearLog(leader, term uint64, entries ...*raftpb.Entry) {
	f.t.Helper()
	for i, e := range entries {
		e.Index, e.Term = proto.Uint64(uint64(4+i)), proto.Uint64(term)
	}
	err := f.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &leader, To: &f.id, Term: &term, Index: proto.Uint64(3), LogTerm: proto.Uint64(1), Entries: entries, Commit: proto.Uint64(3),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	sent(f.t, f.Replica)
}

// wantLost wants that exactly these waiters were told of the lost connection.
func (f follower) wantLost(all []*Waiter, lost ...*Waiter) {
	f.t.Helper()
	for i, w := range all {
		select {
		case r := <-w.Done():
			if !slices.Contains(lost, w) || !errors.Is(r.Err, ErrConnectionLost) {
				f.t.Errorf("proposal %d got %+v", i, r)
			}
		default:
			if slices.Contains(lost, w) {
				f.t.Errorf("proposal %d still waits", i)
			}
		}
	}
}

// The connection to the leader ends while entries are on their way. Those that are missing
// in the log before a later entry are lost.
func TestForwardedProposalsAreLost(t *testing.T) {
	f := newFollower(t)
	arrived, a := f.forward("arrived")
	lost, _ := f.forward("lost")
	unsent, u := f.forward("unsent")
	f.Disconnected(2)
	f.Unsent([]*raftpb.Entry{u})
	later, l := f.forward("later")
	all := []*Waiter{arrived, lost, unsent, later}
	f.hearLog(2, 2, a)
	f.wantLost(all)
	f.hearLog(2, 2, a, l)
	f.wantLost(all, lost)
}

// The same holds if another leader's first entry comes.
func TestForwardedProposalsAreLostWithTheLeader(t *testing.T) {
	f := newFollower(t)
	arrived, a := f.forward("arrived")
	lost, _ := f.forward("lost")
	f.Disconnected(2)
	f.hearLog(2, 2, a)
	f.wantLost([]*Waiter{arrived, lost})
	f.hearLog(3, 3, &raftpb.Entry{})
	f.wantLost([]*Waiter{arrived, lost}, lost)
	// The new leader has replaced the entry that had arrived. So it is proposed again.
	if !f.Proposals.superseded(4) {
		t.Fatal("not superseded")
	}
	for _, m := range sent(t, f.Replica) {
		if m.GetType() != raftpb.MsgProp {
			continue
		}
		if _, _, c, err := state.DecodeCommands(m.GetEntries()[0].GetData()); err != nil || m.GetTo() != 3 || string(c[0].Body) != "arrived" {
			t.Errorf("proposed to %d: %v, %v", m.GetTo(), c, err)
		}
		return
	}
	t.Error("it is not proposed again")
}

// If no later entry comes, the proposal waits a little for the leader's log.
func TestForwardedProposalsAreLostInSilence(t *testing.T) {
	f := newFollower(t)
	lost, _ := f.forward("lost")
	f.Disconnected(2)
	for range doubtTicks {
		f.Tick()
	}
	f.wantLost([]*Waiter{lost})
	f.Tick()
	f.wantLost([]*Waiter{lost}, lost)
}

// If the connection to another follower ends, no proposals are in doubt, even if the leader is
// slow.
func TestForwardedProposalsOutliveOtherConnections(t *testing.T) {
	f := newFollower(t)
	w, _ := f.forward("a")
	f.Disconnected(3)
	for range 2 * doubtTicks {
		heartbeat(t, f.Replica, 2, 2)
		f.Tick()
	}
	f.wantLost([]*Waiter{w})
}

// A leader hands over and then stops, as when it is removed or upgraded. Only what was sent to it
// is in doubt. Proposals for the new leader outlive a slow leader and another change of the leader.
func TestProposalsForTheNewLeaderOutliveTheOldOne(t *testing.T) {
	for name, goOn := range map[string]func(follower){
		"the new leader is slow": func(f follower) {
			for range 2 * doubtTicks {
				heartbeat(f.t, f.Replica, 3, 3)
				f.Tick()
			}
		},
		"another term begins": func(f follower) { f.hearLog(3, 4, &raftpb.Entry{}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFollower(t)
			forOld, _ := f.forward("for the old leader")
			f.hearLog(3, 3)
			forNew, _ := f.forward("for the new leader")
			f.Disconnected(2)
			goOn(f)
			f.wantLost([]*Waiter{forOld, forNew}, forOld)
		})
	}
}

// A proposal may leave for the new leader in the turn in which this member hears of it.
func TestFirstProposalForTheNewLeaderOutlivesTheOldOne(t *testing.T) {
	f := newFollower(t)
	heartbeat(t, f.Replica, 3, 3)
	w, _ := f.forward("a")
	f.Disconnected(2)
	f.hearLog(3, 4, &raftpb.Entry{})
	f.wantLost([]*Waiter{w})
}

// The old leader has passed a proposal on, so it comes after the new leader's first entry. It is not
// lost if it is in the same append.
func TestProposalsThatWerePassedOnAreNotLost(t *testing.T) {
	f := newFollower(t)
	passed, p := f.forward("passed on")
	lost, _ := f.forward("lost")
	f.Disconnected(2)
	f.hearLog(3, 3, &raftpb.Entry{}, p)
	f.wantLost([]*Waiter{passed, lost}, lost)
}
