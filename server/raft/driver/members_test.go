package driver

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// acknowledgingPeers is a transport whose peers acknowledge everything, but do not count as connected.
type acknowledgingPeers struct {
	noPeers
	to *Driver
}

func (a *acknowledgingPeers) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		a.to.ReceiveMessage(acknowledge(m))
	}
}

// With multiple Raft groups, a leader that is to be removed is not marked as leaving while there is no voter
// to take over. The other voter may be leaving too, and then no member could lead either removal.
func TestLeaderWithoutSuccessorStays(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2)
	d.Start(&acknowledgingPeers{to: d}, nil)
	defer d.Close()
	for _, c := range []state.Command{
		state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1, 2}), state.NewAddGroupCommand(2),
	} {
		if err := d.proposeAndCheckResult(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := d.ChangeMembers(ctx, membership.NewRemoveMemberChange(1))
	if leaving := d.Machine().LeavingMemberIDs(); !errors.Is(err, raftgroup.ErrUnhealthyCluster) || len(leaving) > 0 {
		t.Errorf("the removal ended with %v, and %v are leaving; want %v, and nobody", err, leaving, raftgroup.ErrUnhealthyCluster)
	}
}

// slowLearner is a connected peer whose acknowledgments stall until the leader has checked its
// connection stalledChecks times.
type slowLearner struct {
	acknowledgingPeers
	stalledChecks atomic.Int64
}

func (l *slowLearner) ConnectedSince(uint64) time.Time {
	l.stalledChecks.Add(-1)
	return time.Now()
}

func (l *slowLearner) Send(messages []*raftpb.Message) {
	if l.stalledChecks.Load() <= 0 {
		l.acknowledgingPeers.Send(messages)
	}
}

// A promotion waits for a learner whose acknowledgment is in flight, but not for one that stays behind.
func TestPromotionWaitsForLearner(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	peer := &slowLearner{acknowledgingPeers: acknowledgingPeers{to: d}}
	peer.stalledChecks.Store(math.MaxInt64)
	d.Start(peer, nil)
	defer d.Close()
	learner := state.Member{ID: 2, PeerURLs: []string{"http://h:2"}}
	if _, err := d.ChangeMembers(t.Context(), state.MemberChange{Kind: state.AddLearner, Member: learner}); err != nil {
		t.Fatal(err)
	}
	promote := state.MemberChange{Kind: state.PromoteLearner, Member: learner}
	if _, err := d.ChangeMembers(t.Context(), promote); !errors.Is(err, raftgroup.ErrLearnerNotReady) {
		t.Errorf("promoting a learner that stays behind: %v", err)
	}
	peer.stalledChecks.Store(3)
	if _, err := d.ChangeMembers(t.Context(), promote); err != nil {
		t.Errorf("promoting a learner that is about to catch up: %v", err)
	}
}

// stoppablePeers is a transport whose peers acknowledge everything, except for the one that is frozen.
type stoppablePeers struct {
	acknowledgingPeers
	frozenID, disconnectedID atomic.Uint64
}

func (p *stoppablePeers) ConnectedSince(id uint64) (since time.Time) {
	if id != p.disconnectedID.Load() {
		since = time.Now()
	}
	return since
}

func (p *stoppablePeers) Send(messages []*raftpb.Message) {
	p.acknowledgingPeers.Send(slices.DeleteFunc(messages, func(m *raftpb.Message) bool { return m.GetTo() == p.frozenID.Load() }))
}

func startWithStoppablePeers(t *testing.T, members ...uint64) (*Driver, *stoppablePeers) {
	d := newDriver(t, memdisk.New(1), 1, members...)
	peers := &stoppablePeers{acknowledgingPeers: acknowledgingPeers{to: d}}
	d.Start(peers, nil)
	t.Cleanup(d.Close)
	return d, peers
}

func TestDeadLearnerIsNotPromoted(t *testing.T) {
	withFakeTime(t, func(t *testing.T) {
		d, peers := startWithStoppablePeers(t, 1)
		change := func(kind state.MemberChangeKind) error {
			time.Sleep(d.ElectionTimeout())
			_, err := d.ChangeMembers(
				t.Context(),
				state.MemberChange{Kind: kind, Member: state.Member{ID: 2, PeerURLs: []string{"http://h:2"}}},
			)
			return err
		}
		if err := change(state.AddLearner); err != nil {
			t.Fatal(err)
		}
		time.Sleep(d.ElectionTimeout())
		for name, fault := range map[string]*atomic.Uint64{"frozen": &peers.frozenID, "disconnected": &peers.disconnectedID} {
			fault.Store(2)
			if err := change(state.PromoteLearner); !errors.Is(err, raftgroup.ErrLearnerNotReady) {
				t.Fatalf("the promotion of a %s learner ended with %v", name, err)
			}
			fault.Store(0)
		}
		if err := change(state.PromoteLearner); err != nil {
			t.Error(err)
		}
	})
}

func TestOnlyAConnectedFollowerLags(t *testing.T) {
	withFakeTime(t, func(t *testing.T) {
		d, peers := startWithStoppablePeers(t, 1, 2, 3)
		lags := func() bool {
			began := time.Now()
			if err := d.proposeAndCheckResult(t.Context(), put(t, "k")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * d.ElectionTimeout())
			return d.cfg.Groups.HasFollowerLaggedSince(began)
		}
		if lags() {
			t.Error("a follower of a healthy cluster lags")
		}
		if peers.frozenID.Store(3); !lags() {
			t.Error("a follower that lacks an entry does not lag")
		}
		if peers.disconnectedID.Store(3); lags() {
			t.Error("a follower that is down lags")
		}
	})
}
