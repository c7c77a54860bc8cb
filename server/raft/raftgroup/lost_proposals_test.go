package raftgroup

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// follower is a group that forwards its proposals to member 2, the leader of term 2.
type follower struct {
	*Group
	t *testing.T
}

func newFollower(t *testing.T) follower {
	f := follower{newGroup(t, 1, 2, 3), t}
	followLeader(t, f.Group, 2, 2)
	return f
}

// forward proposes a command, and returns the entry that is forwarded to the leader.
func (f follower) forward(body string) (*ProposalWaiter, *raftpb.Entry) {
	f.t.Helper()
	w, err := f.Proposals.Add(put(body))
	if err != nil {
		f.t.Fatal(err)
	}
	for _, m := range sent(f.t, f.Group) {
		if m.GetType() == raftpb.MsgProp {
			return w, m.GetEntries()[0]
		}
	}
	f.t.Fatal("nothing was forwarded")
	return nil, nil
}

// appendFromLeader delivers a leader's entries, starting at index 4, to the follower.
func (f follower) appendFromLeader(leader, term uint64, entries ...*raftpb.Entry) {
	f.t.Helper()
	for i, e := range entries {
		e.Index, e.Term = proto.Uint64(uint64(4+i)), proto.Uint64(term)
	}
	err := f.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: &leader, To: &f.memberID, Term: &term, Index: proto.Uint64(3),
		LogTerm: proto.Uint64(1), Entries: entries, Commit: proto.Uint64(3),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	sent(f.t, f.Group)
}

// wantLost checks that exactly these waiters failed with ErrConnectionLost.
func (f follower) wantLost(all []*ProposalWaiter, lost ...*ProposalWaiter) {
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

// The connection to the leader closes while forwarded proposals are in flight. A proposal fails as lost once
// a later proposal appears in the log without it.
func TestForwardedProposalsAreLost(t *testing.T) {
	f := newFollower(t)
	arrived, a := f.forward("arrived")
	lost, _ := f.forward("lost")
	unsent, u := f.forward("unsent")
	f.HandleDisconnect(2)
	f.HandleUnsentProposal([]*raftpb.Entry{u})
	later, l := f.forward("later")
	all := []*ProposalWaiter{arrived, lost, unsent, later}
	f.appendFromLeader(2, 2, a)
	f.wantLost(all)
	f.appendFromLeader(2, 2, a, l)
	f.wantLost(all, lost)
}

// Proposals are also known to be lost when a new leader's first entry arrives.
func TestForwardedProposalsAreLostWithTheLeader(t *testing.T) {
	f := newFollower(t)
	arrived, a := f.forward("arrived")
	lost, _ := f.forward("lost")
	f.HandleDisconnect(2)
	f.appendFromLeader(2, 2, a)
	f.wantLost([]*ProposalWaiter{arrived, lost})
	f.appendFromLeader(3, 3, &raftpb.Entry{})
	f.wantLost([]*ProposalWaiter{arrived, lost}, lost)
	// The new leader has overwritten the entry that had arrived, so it is proposed again.
	if !f.Proposals.requeueOverwrittenEntries(4) {
		t.Fatal("not superseded")
	}
	for _, m := range sent(t, f.Group) {
		if m.GetType() != raftpb.MsgProp {
			continue
		}
		if _, _, c, err := state.DecodeCommands(m.GetEntries()[0].GetData()); err != nil || m.GetTo() != 3 ||
			string(c[0].Body) != "arrived" {
			t.Errorf("proposed to %d: %v, %v", m.GetTo(), c, err)
		}
		return
	}
	t.Error("it is not proposed again")
}

// If no later entry arrives, the proposal fails after a few ticks.
func TestInDoubtProposalsTimeOut(t *testing.T) {
	f := newFollower(t)
	lost, _ := f.forward("lost")
	f.HandleDisconnect(2)
	for range lostProposalTimeoutTicks {
		f.Tick()
	}
	f.wantLost([]*ProposalWaiter{lost})
	f.Tick()
	f.wantLost([]*ProposalWaiter{lost}, lost)
}

// Losing the connection to another follower does not fail any forwarded proposal, even if the leader is slow.
func TestForwardedProposalsOutliveOtherConnections(t *testing.T) {
	f := newFollower(t)
	w, _ := f.forward("a")
	f.HandleDisconnect(3)
	for range 2 * lostProposalTimeoutTicks {
		heartbeat(t, f.Group, 2, 2)
		f.Tick()
	}
	f.wantLost([]*ProposalWaiter{w})
}

// A leader transfers leadership and then stops, as in a removal or an upgrade. Only the proposals that were
// sent to it may be lost. Proposals for the new leader survive a slow leader and another leader change.
func TestProposalsForTheNewLeaderOutliveTheOldOne(t *testing.T) {
	for name, goOn := range map[string]func(follower){
		"the new leader is slow": func(f follower) {
			for range 2 * lostProposalTimeoutTicks {
				heartbeat(f.t, f.Group, 3, 3)
				f.Tick()
			}
		},
		"another term begins": func(f follower) { f.appendFromLeader(3, 4, &raftpb.Entry{}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFollower(t)
			forOld, _ := f.forward("for the old leader")
			f.appendFromLeader(3, 3)
			forNew, _ := f.forward("for the new leader")
			f.HandleDisconnect(2)
			goOn(f)
			f.wantLost([]*ProposalWaiter{forOld, forNew}, forOld)
		})
	}
}

// A proposal may be sent to the new leader in the same Ready in which this member learns of that leader.
// Losing the connection to the old leader must not fail it.
func TestFirstProposalForTheNewLeaderOutlivesTheOldOne(t *testing.T) {
	f := newFollower(t)
	heartbeat(t, f.Group, 3, 3)
	w, _ := f.forward("a")
	f.HandleDisconnect(2)
	f.appendFromLeader(3, 4, &raftpb.Entry{})
	f.wantLost([]*ProposalWaiter{w})
}

// If the old leader passes a proposal on to the new leader, the proposal follows the new leader's first
// entry. It is not reported as lost if both arrive in the same append.
func TestReforwardedProposalsAreNotLost(t *testing.T) {
	f := newFollower(t)
	passed, p := f.forward("passed on")
	lost, _ := f.forward("lost")
	f.HandleDisconnect(2)
	f.appendFromLeader(3, 3, &raftpb.Entry{}, p)
	f.wantLost([]*ProposalWaiter{passed, lost}, lost)
}
