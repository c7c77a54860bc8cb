package system

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// Killing the leader of one group does not affect the clients of other groups, and no group loses an
// acknowledged write. After its restart, the member leads a group again.
func TestGroupLeaderKilled(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := startWithGroups(t, engine)
		for _, group := range []uint32{1, 3} { // The first group also stores the membership and the catalog.
			loseLeaderOf(t, members, group, syscall.SIGKILL, 300)
		}
	})
}

// A paused leader keeps its connections open for several seconds. Meanwhile, no other group may transfer its
// leadership to that member.
func TestGroupLeaderPaused(t *testing.T) {
	t.Parallel()
	loseLeaderOf(t, startWithGroups(t, member.StorageEngines()[0]), 1, syscall.SIGSTOP, 600)
}

// schedulingSlack is the extra put latency that is tolerated on a busy machine. An outage of one election
// timeout would add a second.
const schedulingSlack = 250 * time.Millisecond

// loseLeaderOf sends a signal to the leader of a group, and compares the latency of n puts per client before
// and after. It then restarts the member.
func loseLeaderOf(t *testing.T, members []*member.Member, group uint32, signal syscall.Signal, n int) {
	t.Helper()
	leader, prefix := awaitBalancedLeaders(t, members)[group], fmt.Sprintf("lost-%d/", group)
	rest := member.AllExcept(members, leader)
	clients := map[uint32]*openLoopWriter{}
	for i, g := range groupIDs {
		clients[g] = startOpenLoopWriter(t, rest[i%len(rest)], keyspaceIn(g), prefix)
	}
	began, before := time.Now(), map[uint32]time.Duration{}
	for g, c := range clients {
		before[g] = c.p95After(t, began, n)
	}
	disk := startDiskProbe(t)
	leader.Signal(signal)
	lost := time.Now()
	for g, c := range clients {
		after := c.p95After(t, lost, n)
		stall := disk.longestSync()
		t.Logf("the leader of group %d gets %q: p95 of puts in group %d is %s before and %s after; the disk stalled for %s",
			group, signal, g, before[g], after, stall)
		// On the leader and on a follower, a put can wait for the sync that is in progress and then for its own.
		if g != group && after > 2*before[g]+4*stall+schedulingSlack {
			t.Errorf("puts in group %d take longer without the leader of group %d", g, group)
		}
	}
	leader.Kill()
	for _, c := range clients {
		c.end()
	}
	leader.Start()
	leader.WaitServing()
	awaitBalancedLeaders(t, members)
	for g, c := range clients {
		for _, m := range members {
			c.verify(t, m, keyspaceIn(g), prefix)
		}
	}
}
