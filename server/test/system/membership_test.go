package system

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// A single member grows to three through learners, under load. One member is then removed and exits, and the
// others continue.
func TestGrowAndShrink(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 1)
		c := member.Connect(t, members...)
		l := member.StartWriteLoad(c, 2)
		defer l.Stop()
		ids := map[*member.Member]uint64{}
		for _, name := range []string{"m1", "m2"} {
			m := member.NewJoiningMember(t, name, engine, members)
			id := member.AddLearner(t, c, m)
			if _, err := c.MemberPromote(member.ContextWithTimeout(t, 10*time.Second), id); !errors.Is(err,
				rpctypes.ErrMemberLearnerNotReady) && !errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) {
				t.Fatalf("promoting a learner that never started: %v", err)
			}
			m.Start()
			member.Promote(t, c, id)
			members = append(members, m)
			m.WaitServing()
			ids[m] = id
		}
		list, err := c.MemberList(member.ContextWithTimeout(t, 10*time.Second))
		if err != nil || len(list.Members) != 3 {
			t.Fatalf("members %v, %v", list, err)
		}
		for _, m := range list.Members {
			if m.IsLearner || m.Name == "" || len(m.ClientURLs) != 1 {
				t.Fatalf("member %+v", m)
			}
		}
		gone := members[2]
		member.Eventually(t, 30*time.Second, func() error {
			_, err := c.MemberRemove(member.ContextWithTimeout(t, 10*time.Second), ids[gone])
			if err != nil && !errors.Is(err, rpctypes.ErrUnhealthy) {
				t.Fatal(err)
			}
			return err
		})
		if code := gone.WaitForExitCode(10 * time.Second); code != exit.MemberRemoved {
			t.Fatalf("the removed member ended with code %d", code)
		}
		member.Eventually(t, member.RequestTimeout, func() error {
			metrics := member.HTTPGet(t, members[0].ClientURL()+"/metrics")
			for m, id := range ids {
				if hasSeries := strings.Contains(metrics, fmt.Sprintf(`="%x"`, id)); hasSeries == (m == gone) {
					return fmt.Errorf("%s has time series: %t", m.Name, hasSeries)
				}
			}
			return nil
		})
		// The removed member must not be able to rejoin.
		gone.Start()
		if code := gone.WaitForExitCode(20 * time.Second); code != exit.MemberRemoved {
			t.Fatalf("the removed member, started again, ended with code %d:\n%s", code, member.LastLines(gone.Output.String(), 5))
		}
		l.Stop()
		if n := l.FailedWriteCount.Load(); n > 0 {
			t.Errorf("%d writes failed while the membership changed", n)
		}
		l.Verify(t, member.Connect(t, members[1]))
		member.RequireEqualKVHashes(t, members[:2])
	})
}

// Adding a second voter that has not started leaves a single member without a quorum. That request still gets
// a response, and the next addition is rejected, both before the client times out.
func TestAddVoterBeforeItStarts(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		c := member.Connect(t, member.StartCluster(t, engine, 1)...)
		if _, err := c.MemberAdd(member.ContextWithTimeout(t, 5*time.Second), []string{"http://127.0.0.1:1"}); err != nil {
			t.Fatalf("adding a second member: %v", err)
		}
		if _, err := c.MemberAdd(member.ContextWithTimeout(t, 5*time.Second),
			[]string{"http://127.0.0.1:2"}); !errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) {
			t.Fatalf("adding a third member before the second started: %v", err)
		}
	})
}

func TestLearnerServesOnlySerializableReads(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, config.EngineMemory, 1)
	c := member.Connect(t, members...)
	ctx := member.ContextWithTimeout(t, 60*time.Second)
	if _, err := c.Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	m := member.NewJoiningMember(t, "m1", config.EngineMemory, members)
	member.AddLearner(t, c, m)
	m.Start()
	lc := member.Connect(t, m)
	member.Eventually(t, 20*time.Second, func() error {
		r, err := lc.Get(ctx, "k", clientv3.WithSerializable())
		if err == nil && len(r.Kvs) != 1 {
			return fmt.Errorf("the learner has no data yet")
		}
		return err
	})
	if s, err := lc.Status(ctx, m.ClientAddr); err != nil || !s.IsLearner {
		t.Fatalf("status %+v, %v", s, err)
	}
	for what, err := range map[string]error{
		"put":               errOnly(lc.Put(ctx, "k", "w")),
		"linearizable read": errOnly(lc.Get(ctx, "k")),
		"grant":             errOnly(lc.Grant(ctx, 10)),
	} {
		if err == nil || !strings.Contains(err.Error(), "rpc not supported for learner") {
			t.Errorf("%s on a learner: %v", what, err)
		}
	}
	// Only one learner is allowed at a time.
	if _, err := c.MemberAddAsLearner(ctx, []string{"http://127.0.0.1:1"}); !errors.Is(err, rpctypes.ErrTooManyLearners) {
		t.Errorf("a second learner: %v", err)
	}
}

func errOnly[T any](_ T, err error) error { return err }

// A member that has lost its data must not continue under its old identity, whether --initial-cluster-state
// is "new" or "existing".
func TestDataLossIsDetected(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"new", "existing"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			members := member.StartCluster(t, config.EngineMemory, 3)
			// Use the leader, so that the other members do not even agree on a leader when it queries them.
			m := member.Leader(t, members)
			m.Kill()
			m.Dir += "-emptied"
			m.InitialClusterState = state
			m.Start()
			if code := m.WaitForExitCode(20 * time.Second); code != exit.DataLost {
				t.Fatalf("it ended with code %d", code)
			}
			if !strings.Contains(m.Output.String(), "has started before and its data is gone") {
				t.Errorf("the reason is not told:\n%s", member.LastLines(m.Output.String(), 3))
			}
		})
	}
}

// A member that has lost its data queries one hung peer and one lagging peer. Together with the lagging peer,
// it could elect a leader that lacks an acknowledged write.
func TestDataLossIsDetectedWithHungPeer(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, config.EngineMemory, 3)
	hangs, empty, lags := members[0], members[1], members[2]
	lags.Signal(syscall.SIGSTOP)
	c := member.Connect(t, hangs)
	member.Eventually(t, 30*time.Second, func() error {
		return errOnly(c.Put(member.ContextWithTimeout(t, 5*time.Second), "k", "v"))
	})
	hangs.Signal(syscall.SIGSTOP)
	empty.Kill()
	empty.Dir += "-emptied"
	lags.Signal(syscall.SIGCONT)
	empty.Start()
	if code := empty.WaitForExitCode(30 * time.Second); code != exit.DataLost {
		t.Fatalf("it ended with code %d", code)
	}
	hangs.Signal(syscall.SIGCONT)
	c = member.Connect(t, lags)
	member.Eventually(t, 30*time.Second, func() error {
		r, err := c.Get(member.ContextWithTimeout(t, 5*time.Second), "k")
		if err == nil && len(r.Kvs) != 1 {
			t.Fatal("an acknowledged write is gone")
		}
		return err
	})
}

// The last member of a new cluster may start late, even with high latency between members.
func TestLateFirstStartWithHighLatency(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--heartbeat-interval=300", "--election-timeout=3000")
	links := connectByRelays(t, members)
	links.SetFault(3, fault.Link{Delay: 150 * time.Millisecond}, fault.AllLinks)
	early, late := members[:2], members[2]
	member.StartAll(early)
	if _, err := member.Connect(t, early...).Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "v"); err != nil {
		t.Fatal(err)
	}
	late.Start()
	late.WaitServing()
}
