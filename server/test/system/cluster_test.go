package system

import (
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

func TestOneMember(t *testing.T) {
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := member.New(t, "solo", engine)
		started := time.Now()
		m.Start()
		m.WaitServing()
		if took := time.Since(started); took > 3*time.Second {
			t.Errorf("the first answer took %s", took)
		}
		c := member.Connect(t, m)
		ctx := member.ContextWithTimeout(t, 30*time.Second)
		for i := range 100 {
			if _, err := c.Put(ctx, fmt.Sprintf("k%03d", i), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		// Restart twice: the data that survives one restart must also survive the next.
		for range 2 {
			m.Kill()
			m.Start()
			m.WaitServing()
			r, err := c.Get(ctx, "k", clientv3.WithPrefix())
			if err != nil {
				t.Fatal(err)
			}
			if r.Count != 100 || r.Header.Revision != 101 || string(r.Kvs[42].Value) != "42" {
				t.Fatalf("after a restart: %d keys at revision %d", r.Count, r.Header.Revision)
			}
		}
		m.Terminate()
	})
}

func TestThreeMembersAgree(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3)
		ctx := member.ContextWithTimeout(t, 60*time.Second)
		for i, m := range members {
			if _, err := member.Connect(t, m).Put(ctx, fmt.Sprintf("from-%d", i), "v"); err != nil {
				t.Fatal(err)
			}
			// An acknowledged write is immediately readable on every member.
			for _, other := range members {
				r, err := member.Connect(t, other).Get(ctx, fmt.Sprintf("from-%d", i))
				if err != nil || len(r.Kvs) != 1 {
					t.Fatalf("%s reads %v, %v", other.Name, r, err)
				}
			}
		}
		member.RequireEqualKVHashes(t, members)
	})
}

// Gracefully stopping the leader, three times in a row, causes no client errors.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3)
		for range 3 {
			m := member.Leader(t, members)
			var rest []*member.Member
			for _, o := range members {
				if o != m {
					rest = append(rest, o)
				}
			}
			l := member.StartWriteLoad(member.Connect(t, rest...), 4)
			began := time.Now()
			m.Terminate()
			next := member.Leader(t, rest)
			t.Logf("%s leads after %s; the stop took in all", next.Name, time.Since(began))
			before := l.AckedWriteCount.Load()
			member.Eventually(t, 10*time.Second, func() error {
				if l.AckedWriteCount.Load() == before {
					return fmt.Errorf("no write since the hand-over")
				}
				return nil
			})
			m.Start()
			m.WaitServing()
			l.Stop()
			if n := l.FailedWriteCount.Load(); n > 0 {
				t.Errorf("%d writes failed while %s was stopped", n, m.Name)
			}
			l.Verify(t, member.Connect(t, m))
		}
	})
}

// A member that was down while the Raft log was truncated catches up from a snapshot under load.
func TestLaggingMemberGetsSnapshot(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, "--snapshot-count=20", "--snapshot-catchup-entries=10")
		ctx := member.ContextWithTimeout(t, 120*time.Second)
		// Kill a follower, because requests in flight to a killed leader have an unknown outcome.
		lag, rest := members[2], members[:2]
		if member.Leader(t, members) == lag {
			lag, rest = members[1], []*member.Member{members[0], members[2]}
		}
		lag.Kill()
		c := member.Connect(t, rest...)
		for i := range 600 {
			if _, err := c.Put(ctx, fmt.Sprintf("k%d", i%50), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		l := member.StartWriteLoad(c, 2)
		lag.Start()
		lag.WaitServing()
		l.Stop()
		r, err := member.Connect(t, lag).Get(ctx, "k49", clientv3.WithSerializable())
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "599" {
			t.Fatalf("the member that lagged reads %v, %v", r, err)
		}
		member.RequireEqualKVHashes(t, members)
		// The member keeps the snapshot's data after a restart.
		lag.Kill()
		lag.Start()
		lag.WaitServing()
		member.RequireEqualKVHashes(t, members)
	})
}
