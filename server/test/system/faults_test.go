package system

import (
	"flag"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// These flags scale the fault tests. The defaults are small; "make faults" raises them.
var (
	faultCycles    = flag.Int("faults.cycles", 4, "number of kill -9 cycles per engine; the power cut test runs a tenth as many")
	faultRevisions = flag.Int("faults.revisions", 5000, "number of revisions that a member misses while it is down")
)

// faultFlags make snapshots and Raft log truncation frequent.
var faultFlags = []string{
	"--snapshot-count=200", "--snapshot-catchup-entries=100", "--log-level=warn", "--heartbeat-interval=50", "--election-timeout=500",
}

// TestFaultsKill repeatedly kills one member, a majority or all members under load. The history must be
// linearizable, and all members must end with the same data.
func TestFaultsKill(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		member.StartAll(members)
		h := startHistory(t, 8, members...)
		began, kills := time.Now(), 0
		for cycle := range *faultCycles {
			h.awaitProgress(30)
			kills += killSome(members, cycle)
			member.StartAll(members)
			h.nextRound()
			if cycle%50 == 49 {
				t.Logf("%d cycles, %d kills, %d calls answered, %d of unknown outcome, %s", cycle+1, kills,
					h.acked.Load(), h.unknown.Load(), time.Since(began).Round(time.Second))
			}
			if h.hasFailed() {
				break
			}
		}
		h.awaitProgress(30)
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
		t.Logf("%s: %d cycles, %d kills, %d calls answered, %d of unknown outcome, none lost, in %s",
			engine, *faultCycles, kills, h.acked.Load(), h.unknown.Load(), time.Since(began).Round(time.Second))
	})
}

// killSome kills random members and returns how many. In every eight cycles, it kills two members once, all
// members once, and otherwise one.
func killSome(members []*member.Member, cycle int) int {
	n := 1
	switch cycle % 8 {
	case 3:
		n = 2
	case 7:
		n = len(members)
	}
	some := slices.Clone(members)
	rand.Shuffle(len(some), func(i, j int) { some[i], some[j] = some[j], some[i] })
	for _, m := range some[:n] {
		m.Signal(syscall.SIGKILL) // Signal all of them before waiting for any.
	}
	for _, m := range some[:n] {
		m.Kill()
	}
	return n
}

// hasFailed reports whether a linearizability check has already failed.
func (h *history) hasFailed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed != nil
}

// A five-member cluster stays linearizable while any two members are down, one by SIGKILL and one by SIGSTOP.
func TestFaultsFiveMembers(t *testing.T) {
	t.Parallel()
	engine := member.StorageEngines()[0]
	members := member.NewCluster(t, engine, 5, faultFlags...)
	member.StartAll(members)
	h := startHistory(t, 8, members...)
	h.timeoutNanos.Store(int64(2 * time.Second))
	for cycle := range max(1, *faultCycles/8) {
		pair := rand.Perm(len(members))[:2]
		killed, stopped := members[pair[0]], members[pair[1]]
		if cycle%2 == 0 {
			stopped = member.Leader(t, members)
			for killed == stopped {
				killed = members[rand.IntN(len(members))]
			}
		}
		killed.Signal(syscall.SIGKILL)
		killed.Kill()
		stopped.Signal(syscall.SIGSTOP)
		h.awaitProgress(50)
		stopped.Signal(syscall.SIGCONT)
		member.StartAll(members)
		h.nextRound()
	}
	h.awaitProgress(50)
	h.verify(members...)
	member.RequireEqualKVHashes(t, members)
}

// A leader that is paused for longer than an election timeout serves no stale reads when it resumes.
func TestFaultsPausedLeader(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		member.StartAll(members)
		h := startHistory(t, 6, members...)
		h.timeoutNanos.Store(int64(2 * time.Second))
		for range max(1, *faultCycles/16) {
			old := member.Leader(t, members)
			old.Signal(syscall.SIGSTOP)
			member.Leader(t, member.AllExcept(members, old))
			h.awaitProgress(30)
			// The first requests reach the old leader before it learns of the new one.
			h.nextRound()
			old.Signal(syscall.SIGCONT)
			h.awaitProgress(30)
			member.StartAll(members)
		}
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
	})
}
