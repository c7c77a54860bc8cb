package system

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// The leader of one group is killed. Clients of the other groups do not notice, and all groups keep what
// they have acknowledged. When the member is back, it leads a group again.
func TestKillTheLeaderOfAGroup(t *testing.T) {
	t.Parallel()
	member.EachEngine(t, func(t *testing.T, engine string) {
		members := startWithGroups(t, engine)
		for _, group := range []uint32{1, 3} { // the first one also has the members and the catalogue
			loseLeaderOf(t, members, group, syscall.SIGKILL, 300)
		}
	})
}

// A leader that hangs keeps its connections for some seconds. Meanwhile no other group may get it as its
// leader.
func TestPauseTheLeaderOfAGroup(t *testing.T) {
	t.Parallel()
	loseLeaderOf(t, startWithGroups(t, member.Engines()[0]), 1, syscall.SIGSTOP, 600)
}

// scheduling is how much longer puts may take because the machine is busy with other processes. An outage of
// an election timeout takes a second.
const scheduling = 250 * time.Millisecond

// loseLeaderOf sends a signal to the leader of a group, and compares n puts of each client before that and
// after it. Then the member starts again.
func loseLeaderOf(t *testing.T, members []*member.Member, group uint32, signal syscall.Signal, n int) {
	t.Helper()
	leader, prefix := awaitSpread(t, members)[group], fmt.Sprintf("lost-%d/", group)
	rest := member.Others(members, leader)
	clients := map[uint32]*steady{}
	for i, g := range groupIDs {
		clients[g] = startSteady(t, rest[i%len(rest)], keyspaceIn(g), prefix)
	}
	began, before := time.Now(), map[uint32]time.Duration{}
	for g, c := range clients {
		before[g] = c.after(t, began, n)
	}
	leader.Signal(signal)
	lost := time.Now()
	for g, c := range clients {
		after := c.after(t, lost, n)
		t.Logf("the leader of group %d gets %q: p95 of puts in group %d is %s before and %s after", group, signal, g, before[g], after)
		if g != group && after > 2*before[g]+scheduling {
			t.Errorf("puts in group %d take longer without the leader of group %d", g, group)
		}
	}
	leader.Kill()
	for _, c := range clients {
		c.end()
	}
	leader.Start()
	leader.WaitServing()
	awaitSpread(t, members)
	for g, c := range clients {
		for _, m := range members {
			c.verify(t, m, keyspaceIn(g), prefix)
		}
	}
}
