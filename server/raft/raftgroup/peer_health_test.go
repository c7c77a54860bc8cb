package raftgroup

import "testing"

func TestFollowerThatIsNotHeardHasNoContact(t *testing.T) {
	g := newTestCluster(t, 3)
	follower := g.members[2]
	for _, step := range []struct {
		mute *Group
		want uint64
	}{{nil, 1}, {follower, 0}, {nil, 1}} {
		g.mute = step.mute
		g.tick(7)
		if got := follower.TakeContact(); got != step.want || follower.Status().LeaderID != 1 {
			t.Errorf("mute %t: contact with %d, and the leader is %d", step.mute != nil, got, follower.Status().LeaderID)
		}
	}
}
