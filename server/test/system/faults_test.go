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

// How much of the faults a run sees: little by default, all of it by make
// faults.
var (
	faultCycles    = flag.Int("faults.cycles", 4, "kill -9 cycles on each engine; a tenth of it are power cuts")
	faultRevisions = flag.Int("faults.revisions", 5000, "revisions that a member is down for")
)

// faultFlags have snapshots and compactions of the log come often.
var faultFlags = []string{"--snapshot-count=200", "--snapshot-catchup-entries=100", "--log-level=warn", "--heartbeat-interval=50", "--election-timeout=500"}

// TestFaultsKill kills one member, a majority or all, over and over, while
// clients work: every answer has to fit one order of all calls, and at the end
// every member holds the same.
func TestFaultsKill(t *testing.T) {
	t.Parallel()
	member.EachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		member.StartAll(members)
		h := startHistory(t, 8, members...)
		began, kills := time.Now(), 0
		for cycle := range *faultCycles {
			h.progress(30)
			kills += killSome(members, cycle)
			member.StartAll(members)
			h.next()
			if cycle%50 == 49 {
				t.Logf("%d cycles, %d kills, %d calls answered, %d of unknown outcome, %s", cycle+1, kills, h.acked.Load(), h.unknown.Load(), time.Since(began).Round(time.Second))
			}
			if h.broken() {
				break
			}
		}
		h.progress(30)
		h.verify(members...)
		member.CheckHashes(t, members)
		t.Logf("%s: %d cycles, %d kills, %d calls answered, %d of unknown outcome, none lost, in %s",
			engine, *faultCycles, kills, h.acked.Load(), h.unknown.Load(), time.Since(began).Round(time.Second))
	})
}

// killSome kills a random member, every fourth time two, every eighth all.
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
		m.Signal(syscall.SIGKILL) // all of them before the first is waited for
	}
	for _, m := range some[:n] {
		m.Kill()
	}
	return n
}

// broken tells whether a history was found wrong already.
func (h *history) broken() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed != nil
}

// Five members lose any two at a time, by kill -9 and by SIGSTOP, without
// a client that hears something wrong.
func TestFaultsFiveMembers(t *testing.T) {
	t.Parallel()
	engine := member.Engines()[0]
	members := member.NewCluster(t, engine, 5, faultFlags...)
	member.StartAll(members)
	h := startHistory(t, 8, members...)
	h.patience.Store(int64(2 * time.Second))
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
		h.progress(50)
		stopped.Signal(syscall.SIGCONT)
		member.StartAll(members)
		h.next()
	}
	h.progress(50)
	h.verify(members...)
	member.CheckHashes(t, members)
}

// A leader that is paused for longer than an election answers no read from its
// past when it goes on.
func TestFaultsPausedLeader(t *testing.T) {
	t.Parallel()
	member.EachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		member.StartAll(members)
		h := startHistory(t, 6, members...)
		h.patience.Store(int64(2 * time.Second))
		for range max(1, *faultCycles/16) {
			old := member.Leader(t, members)
			old.Signal(syscall.SIGSTOP)
			member.Leader(t, member.Others(members, old))
			h.progress(30)
			// The first requests reach it before it has heard of its successor.
			h.next()
			old.Signal(syscall.SIGCONT)
			h.progress(30)
			member.StartAll(members)
		}
		h.verify(members...)
		member.CheckHashes(t, members)
	})
}
