package system

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// freeze stalls every write to the volume, and every sync, until thaw, like a disk that does
// not answer. A process that waits for it cannot even be killed.
func (v *volume) freeze() {
	v.t.Helper()
	do(v.t, "fsfreeze", "--freeze", v.mount)
	v.frozen = true
}

func (v *volume) thaw() {
	v.t.Helper()
	if v.frozen {
		v.frozen = false
		do(v.t, "fsfreeze", "--unfreeze", v.mount)
	}
}

// Disks are slow in two ways: they stand still for longer than an election takes, or they are
// stuck and free in turns.
const (
	still = time.Second
	stuck = 150 * time.Millisecond
	free  = 50 * time.Millisecond
	// fits is the number of these turns.
	fits = 5
)

// A disk that stands still, or is slow, stops nobody but its member. If that is the
// leader, another member leads soon, and the others' clients keep their leases. Nothing
// is answered that was not stored, and afterwards all go on.
func TestFaultsSlowDisk(t *testing.T) {
	t.Parallel()
	needRoot(t, "fsfreeze")
	member.EachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		volumes := onVolumes(t, members, 256)
		for _, v := range volumes {
			t.Cleanup(v.thaw) // before the members are killed
		}
		member.StartAll(members)
		h := startHistoryAtEach(t, 2, members...)
		h.patience.Store(int64(2 * time.Second))
		h.progressAt(20, members...)
		t.Logf("%s: %s with good disks", engine, h.pace(members...))
		for _, who := range []string{"a follower", "the leader"} {
			for range max(1, *faultCycles/50) {
				m := member.Leader(t, members)
				if who == "a follower" {
					m = member.Others(members, m)[0]
				}
				testSlowDisk(t, h, members, m, volumes[slices.Index(members, m)], who)
			}
		}
		h.verify(members...)
		member.CheckHashes(t, members)
	})
}

// keepLease renews a lease of a few seconds. The function that it returns waits until the lease
// has lived for twice its TTL, and ends it.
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
	rest := member.Others(members, m)
	renewed := keepLease(t, rest...)
	v.freeze()
	began := time.Now()
	t.Logf("%s is %s", m.Name, who)
	next := member.Leader(t, rest)
	t.Logf("%s leads after %s", next.Name, time.Since(began).Round(time.Millisecond))
	time.Sleep(still)
	h.progressAt(50, rest...)
	t.Logf("the disk of %s stands still for %s: elsewhere %s, at it %s; then %s leads",
		m.Name, time.Since(began).Round(time.Millisecond), h.pace(rest...), h.pace(m), member.Leader(t, members).Name)
	renewed()
	v.thaw()
	h.next()
	h.progressAt(20, members...)
	for range fits {
		v.freeze()
		time.Sleep(stuck)
		v.thaw()
		time.Sleep(free)
	}
	t.Logf("the disk of %s stands still for %s of each %s: elsewhere %s, at it %s", who, stuck, stuck+free, h.pace(rest...), h.pace(m))
	h.next()
	h.progressAt(20, members...)
}

// A leader that is told to stop while its disk hangs hands over first, and ends in order once
// the disk goes on.
func TestFaultsStopWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	needRoot(t, "fsfreeze")
	member.EachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3, faultFlags...)
		volumes := onVolumes(t, members, 256)
		for _, v := range volumes {
			t.Cleanup(v.thaw) // before the members are killed
		}
		member.StartAll(members)
		h := startHistoryAtEach(t, 2, members...)
		h.patience.Store(int64(2 * time.Second))
		h.progressAt(20, members...)
		m := member.Leader(t, members)
		rest, v := member.Others(members, m), volumes[slices.Index(members, m)]
		v.freeze()
		m.Signal(syscall.SIGTERM)
		member.Leader(t, rest)
		h.next()
		h.progressAt(50, rest...)
		v.thaw()
		if code := m.ExitCode(member.Patience); code != 0 {
			t.Errorf("exit code %d", code)
		}
		member.StartAll(members)
		h.next()
		h.progressAt(20, members...)
		h.verify(members...)
		member.CheckHashes(t, members)
	})
}
