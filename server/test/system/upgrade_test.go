package system

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

var (
	olderBinary = flag.String("upgrade.from", "", "path of the server binary of an older version")
	upgradeSeed = flag.Uint64("upgrade.seed", 0, "seed for the order in which members are upgraded and killed (default: random)")
)

// mixedCluster is a cluster in which each member runs one of two versions.
type mixedCluster struct {
	t       *testing.T
	members []*member.Member
	h       *history
	rng     *rand.Rand
}

// Members of an older version and of this version work together in any upgrade order, with kills in between.
// Each version installs the other's snapshots, and a member can be rolled back.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	if *olderBinary == "" {
		t.Skip("requires the server binary of an older version (-upgrade.from); make upgrade-test builds one")
	}
	seed := *upgradeSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		t.Logf("-upgrade.seed=%d", seed)
		u := &mixedCluster{t: t, rng: rand.New(rand.NewPCG(seed, 0)), members: member.NewCluster(t, engine, 3,
			"--heartbeat-interval=50", "--election-timeout=500", "--snapshot-count=100", "--snapshot-catchup-entries=10")}
		for _, m := range u.members {
			m.Binary = *olderBinary
		}
		member.StartAll(u.members)
		u.h = startHistory(t, 4, u.members...)
		l := member.StartWriteLoad(member.Connect(t, u.members...), 8)
		defer l.Stop()

		order := u.rng.Perm(len(u.members))
		first, second, third := u.members[order[0]], u.members[order[1]], u.members[order[2]]
		u.restartWith(first, "")
		u.moveLeaderTo(first)
		u.fallBehind(second) // It receives a snapshot from this version.
		u.moveLeaderTo(third)
		u.fallBehind(first) // It receives a snapshot from the older version.
		u.restartWith(first, *olderBinary)
		u.restartWith(second, "")
		u.restartWith(first, "")
		u.killOne()
		u.restartWith(third, "")
		u.killOne()

		l.Stop()
		l.Verify(t, member.Connect(t, third))
		u.h.verify(u.members...)
		member.RequireEqualKVHashes(t, u.members)
		alarms, err := member.Connect(t, first).AlarmList(member.ContextWithTimeout(t, member.RequestTimeout))
		if err != nil || len(alarms.Alarms) > 0 {
			t.Errorf("alarms: %v, %v", alarms, err)
		}
	})
}

// restartWith kills or gracefully stops a member, and restarts it with another binary.
func (u *mixedCluster) restartWith(m *member.Member, binary string) {
	u.t.Helper()
	if u.rng.IntN(2) == 0 {
		m.Kill()
	} else {
		m.Terminate()
	}
	u.h.awaitProgress(50) // The other members continue.
	m.Binary = binary
	m.Start()
	m.WaitServing()
	u.h.awaitProgress(50)
	u.h.nextRound()
}

func (u *mixedCluster) killOne() {
	u.t.Helper()
	m := u.members[u.rng.IntN(len(u.members))]
	m.Kill()
	m.Start()
	m.WaitServing()
	u.h.awaitProgress(50)
}

// moveLeaderTo transfers the leadership to a member.
func (u *mixedCluster) moveLeaderTo(m *member.Member) {
	u.t.Helper()
	id := member.ID(u.t, m)
	member.Eventually(u.t, member.StartTimeout, func() error {
		leader := member.Leader(u.t, u.members)
		if leader == m {
			return nil
		}
		_, err := member.Connect(u.t, leader).MoveLeader(member.ContextWithTimeout(u.t, member.RequestTimeout), id)
		return err
	})
}

// fallBehind keeps a member down until it can catch up only from a snapshot.
func (u *mixedCluster) fallBehind(m *member.Member) {
	u.t.Helper()
	received := func() int { return strings.Count(m.Output.String(), "snapshot received") }
	for before := received(); received() == before; {
		m.Kill()
		rest := member.AllExcept(u.members, m)
		waitRevisions(u.t, u.h, rest[0], revision(u.t, rest[0]), 3000)
		m.Start()
		m.WaitServing()
	}
}
