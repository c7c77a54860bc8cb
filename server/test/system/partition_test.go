package system

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// faultyCluster is a cluster with injectable network faults, and with clients on each member.
type faultyCluster struct {
	*testing.T
	members []*member.Member
	links   *fault.Links
	h       *history
}

// eachNetwork runs a test once over TCP relays, which need no privileges, and once over a packet network,
// which needs root.
func eachNetwork(t *testing.T, n int, flags []string, test func(c *faultyCluster)) {
	networks := map[string]func(*testing.T, []*member.Member) *fault.Links{"relays": connectByRelays, "packets": connectByPackets}
	for _, name := range []string{"relays", "packets"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // These tests mostly wait.
			c := &faultyCluster{T: t, members: member.NewCluster(t, member.StorageEngines()[0], n, flags...)}
			c.links = networks[name](t, c.members)
			member.StartAll(c.members)
			c.h = startHistoryPerMember(t, 2, c.members...)
			// After this timeout, a client continues with reads, even on a partitioned member.
			c.h.timeoutNanos.Store(int64(time.Second))
			c.h.awaitProgressAt(5, c.members...)
			test(c)
			c.h.verify(c.members...)
			member.RequireEqualKVHashes(t, c.members)
		})
	}
}

func (c *faultyCluster) setFault(link fault.Link, selected func(from, to int) bool) {
	c.links.SetFault(len(c.members), link, selected)
}

func (c *faultyCluster) indexOf(m *member.Member) int { return slices.Index(c.members, m) }

// heal restores all links, and waits until every member serves its clients.
func (c *faultyCluster) heal(after string) {
	c.Helper()
	c.links.Heal()
	began := time.Now()
	c.h.nextRound()
	c.h.awaitProgressAt(10, c.members...)
	c.Logf("%s: every member answers %s after the end", after, time.Since(began).Round(time.Millisecond))
}

// checkUnavailable checks that members serve no requests while the rest continue.
func (c *faultyCluster) checkUnavailable(members, rest []*member.Member) {
	c.Helper()
	var before []int64
	for _, m := range members {
		before = append(before, c.h.endpoints[m].responses.Load())
	}
	c.h.nextRound()
	c.h.awaitProgressAt(20, rest...)
	for i, m := range members {
		if n := c.h.endpoints[m].responses.Load() - before[i]; n > 0 {
			c.Errorf("%s is cut off from a majority and answered %d calls", m.Name, n)
		}
	}
}

// partitionRounds returns how many times each partition is repeated.
func partitionRounds() int { return max(1, *faultCycles/50) }

var cut = fault.Link{Cut: true}

// isolateLeader checks that a partitioned leader serves no requests, and that the other members continue
// without it.
func (c *faultyCluster) isolateLeader() {
	old := member.Leader(c.T, c.members)
	rest := member.AllExcept(c.members, old)
	c.setFault(cut, fault.LinksOf(c.indexOf(old)))
	member.Leader(c.T, rest)
	c.checkUnavailable([]*member.Member{old}, rest)
	c.heal("leader isolated")
}

// halfIsolateLeader checks that a leader is replaced when it cannot send, or cannot receive.
func (c *faultyCluster) halfIsolateLeader() {
	for name, half := range map[string]func(int) func(int, int) bool{"leader mute": fault.LinksFrom, "leader deaf": fault.LinksTo} {
		old := member.Leader(c.T, c.members)
		rest := member.AllExcept(c.members, old)
		c.setFault(cut, half(c.indexOf(old)))
		member.Leader(c.T, rest)
		c.h.nextRound()
		c.h.awaitProgressAt(20, rest...)
		c.heal(name)
	}
}

// cutOnePair partitions the leader from one follower, and checks that the third member keeps serving its
// clients.
func (c *faultyCluster) cutOnePair() {
	old := member.Leader(c.T, c.members)
	rest := member.AllExcept(c.members, old)
	c.setFault(cut, fault.LinksBetween(c.indexOf(old), c.indexOf(rest[0])))
	c.h.awaitProgressAt(20, rest[1:]...)
	c.heal("leader and one follower apart")
}

// cutAtRandom cuts changing sets of random links. The cluster does not have to be available meanwhile.
func (c *faultyCluster) cutAtRandom() {
	for range 4 {
		c.setFault(cut, fault.RandomLinks(0.4))
		c.hold(300*time.Millisecond + rand.N(700*time.Millisecond))
		c.h.nextRound()
	}
	c.heal("random links cut")
}

// flap repeatedly breaks and restores all links of a member, with resets and with dropped traffic.
func (c *faultyCluster) flap() {
	m := member.Leader(c.T, c.members)
	for i := range 10 {
		link := fault.Link{Reset: true}
		if i%4 == 0 {
			link = cut
		}
		c.setFault(link, fault.LinksOf(c.indexOf(m)))
		c.hold(50*time.Millisecond + rand.N(200*time.Millisecond))
		c.links.Heal()
		c.hold(rand.N(200 * time.Millisecond))
	}
	c.heal("links of a member flapping")
}

// hold lets a fault last for d. It is for faults that have no condition to wait for.
func (c *faultyCluster) hold(d time.Duration) { time.Sleep(d) }

// A three-member cluster stays linearizable under every kind of partition, with clients on all members.
func TestFaultsPartition(t *testing.T) {
	t.Parallel()
	eachNetwork(t, 3, faultFlags, func(c *faultyCluster) {
		for range partitionRounds() {
			c.isolateLeader()
			c.halfIsolateLeader()
			c.cutOnePair()
			c.cutAtRandom()
			c.flap()
		}
	})
}

// Five members are split into a majority, and a minority that includes the leader.
func TestFaultsSplit(t *testing.T) {
	t.Parallel()
	eachNetwork(t, 5, faultFlags, func(c *faultyCluster) {
		for range partitionRounds() {
			old := member.Leader(c.T, c.members)
			rest := member.AllExcept(c.members, old)
			rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
			few, many := []*member.Member{old, rest[0]}, rest[1:]
			c.setFault(cut, fault.LinksAcross(map[int]bool{c.indexOf(few[0]): true, c.indexOf(few[1]): true}))
			member.Leader(c.T, many)
			c.checkUnavailable(few, many)
			c.heal("two of five parted")
			c.isolateLeader()
			c.cutAtRandom()
		}
	})
}

// With 100 ms of latency and packet loss between members, responses are slow but correct.
func TestFaultsSlowNetwork(t *testing.T) {
	t.Parallel()
	flags := append(slices.Clone(faultFlags[:3]), "--heartbeat-interval=200", "--election-timeout=2000")
	eachNetwork(t, 3, flags, func(c *faultyCluster) {
		c.h.timeoutNanos.Store(int64(10 * time.Second))
		c.h.latencySummary(c.members...)
		link := fault.Link{
			Delay: 100 * time.Millisecond, Jitter: 20 * time.Millisecond, DropRate: 0.02, DuplicateRate: 0.02, ReorderRate: 0.1,
		}
		c.setFault(link, fault.AllLinks)
		for range partitionRounds() {
			c.h.awaitProgressAt(8, c.members...)
			c.h.nextRound()
		}
		c.Logf("100 to 120 ms apart, 2%% lost: %s", c.h.latencySummary(c.members...))
		c.heal("slow network")
	})
}
