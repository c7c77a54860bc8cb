package system

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// freeze blocks every write and sync on the volume until thaw, like an unresponsive disk. A process that is
// blocked on the volume cannot even be killed.
func (v *volume) freeze() {
	v.t.Helper()
	mustRun(v.t, "fsfreeze", "--freeze", v.mount)
	v.frozen = true
}

func (v *volume) thaw() {
	v.t.Helper()
	if v.frozen {
		v.frozen = false
		mustRun(v.t, "fsfreeze", "--unfreeze", v.mount)
	}
}

// The tests slow a disk down in two ways: with one stall that is longer than an election timeout, and with
// repeated short stalls.
const (
	longStall  = time.Second
	shortStall = 150 * time.Millisecond
	stallGap   = 50 * time.Millisecond
	// shortStalls is the number of short stalls.
	shortStalls = 5
)

// A stalled or slow disk affects only its own member. If that member is the leader, another one soon takes
// over, and the other members' clients keep their leases. No write is acknowledged before it is durable, and
// all members recover afterwards.
func TestFaultsSlowDisk(t *testing.T) {
	t.Parallel()
	needRoot(t, "fsfreeze")
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		volumes := attachVolumes(t, members, 256)
		for _, v := range volumes {
			t.Cleanup(v.thaw) // Thaw before the members are killed.
		}
		member.StartAll(members)
		h := startHistoryPerMember(t, 2, members...)
		h.timeoutNanos.Store(int64(2 * time.Second))
		h.awaitProgressAt(20, members...)
		t.Logf("%s: %s with good disks", engine, h.latencySummary(members...))
		for _, who := range []string{"a follower", "the leader"} {
			for range max(1, *faultCycles/50) {
				m := member.Leader(t, members)
				if who == "a follower" {
					m = member.AllExcept(members, m)[0]
				}
				testSlowDisk(t, h, members, m, volumes[slices.Index(members, m)], who)
			}
		}
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
	})
}

// keepLease keeps a short lease alive. The returned function waits until the lease has lived for twice its
// TTL, and then stops the keep-alives.
func keepLease(t *testing.T, members ...*member.Member) (renewed func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	c := member.Connect(t, members...)
	l, err := c.Grant(ctx, 3)
	if err != nil {
		t.Fatal(err)
	}
	alive, err := c.KeepAlive(ctx, l.ID)
	if err != nil {
		t.Fatal(err)
	}
	began, lifetime := time.Now(), 2*time.Duration(l.TTL)*time.Second
	return func() {
		defer cancel()
		for time.Since(began) < lifetime {
			if _, ok := <-alive; !ok {
				t.Fatalf("a lease of %d s ended after %s", l.TTL, time.Since(began).Round(time.Millisecond))
			}
		}
	}
}

func testSlowDisk(t *testing.T, h *history, members []*member.Member, m *member.Member, v *volume, who string) {
	rest := member.AllExcept(members, m)
	renewed := keepLease(t, rest...)
	v.freeze()
	began := time.Now()
	t.Logf("%s is %s", m.Name, who)
	next := member.Leader(t, rest)
	t.Logf("%s leads after %s", next.Name, time.Since(began).Round(time.Millisecond))
	time.Sleep(longStall)
	h.awaitProgressAt(50, rest...)
	t.Logf("the disk of %s stalls for %s: elsewhere %s, at it %s; then %s leads",
		m.Name, time.Since(began).Round(time.Millisecond), h.latencySummary(rest...), h.latencySummary(m), member.Leader(t, members).Name)
	renewed()
	v.thaw()
	h.nextRound()
	h.awaitProgressAt(20, members...)
	for range shortStalls {
		v.freeze()
		time.Sleep(shortStall)
		v.thaw()
		time.Sleep(stallGap)
	}
	t.Logf("the disk of %s stalls for %s of each %s: elsewhere %s, at it %s", who, shortStall, shortStall+stallGap,
		h.latencySummary(rest...), h.latencySummary(m))
	h.nextRound()
	h.awaitProgressAt(20, members...)
}

// A leader that receives SIGTERM while its disk hangs first transfers its leadership, and shuts down
// gracefully once the disk resumes.
func TestFaultsShutdownWithHungDisk(t *testing.T) {
	t.Parallel()
	needRoot(t, "fsfreeze")
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		volumes := attachVolumes(t, members, 256)
		for _, v := range volumes {
			t.Cleanup(v.thaw) // Thaw before the members are killed.
		}
		member.StartAll(members)
		h := startHistoryPerMember(t, 2, members...)
		h.timeoutNanos.Store(int64(2 * time.Second))
		h.awaitProgressAt(20, members...)
		m := member.Leader(t, members)
		rest, v := member.AllExcept(members, m), volumes[slices.Index(members, m)]
		v.freeze()
		m.Signal(syscall.SIGTERM)
		member.Leader(t, rest)
		h.nextRound()
		h.awaitProgressAt(50, rest...)
		v.thaw()
		if code := m.WaitForExitCode(member.RequestTimeout); code != 0 {
			t.Errorf("exit code %d", code)
		}
		member.StartAll(members)
		h.nextRound()
		h.awaitProgressAt(20, members...)
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
	})
}
