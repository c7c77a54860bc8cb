package driver

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// unresponsiveLeader is a transport on which member 2 accepts requests but never responds.
type unresponsiveLeader struct {
	noPeers
	asked chan uint64
}

func (s *unresponsiveLeader) Call(ctx context.Context, to uint64, _ string, _ []byte) ([]byte, error) {
	s.asked <- to
	if to == 2 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return []byte(`{"renewals":[{"ttls":[9]}]}`), nil
}

// A lease renewal to which the old leader does not respond is retried on the new leader.
func TestRenewalGoesToTheNextLeader(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	s := &unresponsiveLeader{asked: make(chan uint64, 100)}
	d.Start(s, nil)
	defer d.Close()
	lead := func(id, term uint64) {
		d.ReceiveMessage(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &id, To: proto.Uint64(1), Term: &term})
	}
	renewed := make(chan int64, 1)
	go func() {
		ttl, err := renew(t, d, 7)
		if err != nil {
			t.Error(err)
		}
		renewed <- ttl
	}()
	beat := time.NewTicker(5 * time.Millisecond)
	defer beat.Stop()
	limit := time.After(10 * time.Second)
	for leader := uint64(2); ; {
		select {
		case <-beat.C:
			lead(leader, 10*leader)
		case <-s.asked:
			leader = 3
		case ttl := <-renewed:
			if ttl != 9 {
				t.Errorf("TTL %d", ttl)
			}
			return
		case <-limit:
			t.Fatal("the renewal still waits for the old leader")
		}
	}
}

// A membership change that a leader applied but could not confirm succeeds, although the next leader rejects
// the retry.
func TestRepeatedMemberChange(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	learner := state.Member{ID: 2, PeerURLs: []string{"http://h:2"}}
	if _, err := d.ChangeMembers(t.Context(), state.MemberChange{Kind: state.AddLearner, Member: learner}); err != nil {
		t.Fatal(err)
	}
	other := state.Member{ID: 2, PeerURLs: []string{"http://h:3"}}
	for _, c := range []struct {
		change   state.MemberChange
		repeated bool
		refusal  error
		members  int
	}{
		{state.MemberChange{Kind: state.AddLearner, Member: learner}, true, state.ErrMemberIDExists, 2},
		{state.MemberChange{Kind: state.AddLearner, Member: learner}, false, state.ErrMemberIDExists, 0},
		{state.MemberChange{Kind: state.AddLearner, Member: other}, true, state.ErrMemberIDExists, 0},
		{state.MemberChange{Kind: state.PromoteLearner, Member: learner}, true, state.ErrNotLearner, 0},
		{state.MemberChange{Kind: state.RemoveMember, Member: learner}, true, state.ErrMemberNotFound, 0},
	} {
		members, err := d.checkIfRejectedChangeWasApplied(t.Context(), c.change, peerCallResponse{WasRetried: c.repeated}, c.refusal)
		if len(members) != c.members || (err == nil) != (c.members > 0) || err != nil && !errors.Is(err, c.refusal) {
			t.Errorf("%s %v, repeated: %t: %v, %v", c.change.Kind, c.change.Member, c.repeated, members, err)
		}
	}
}

// Members of different versions match these errors by their text, so the texts are part of the peer protocol.
func TestWireErrorTextsAreStable(t *testing.T) {
	for _, text := range []string{
		"group not found",
		"keyspace not found",
		"lease not found",
		"membership: ID exists",
		"membership: ID not found",
		"membership: ID removed",
		"membership: can only promote a learner member",
		"membership: cannot remove the last voter",
		"membership: peerURL exists",
		"membership: too many learner members in cluster",
		"not enough space for a copy of the keyspace; raise the members' quota, delete data, or purge deleted keyspaces",
		"replica: learner is not in sync with the leader",
		"replica: no leader",
		"replica: not enough started members",
		"replica: request timed out",
		"replica: stopped",
		"replica: too many requests",
		"replica: unhealthy cluster",
		"the keyspace is moving",
	} {
		if err := (peerCallResponse{Error: text}).err(); errors.Is(err, errRejectedByPeer) {
			t.Errorf("the error %q from a peer is no longer recognized", text)
		}
	}
}
