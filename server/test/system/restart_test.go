package system

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// After a member is killed and restarted, not even its first response has a lower revision than it had
// returned before.
func TestNoStaleRevisionAfterRestart(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		member.RunForEachEngine(t, func(t *testing.T, engine string) {
			members := member.StartCluster(t, engine, size)
			for round := range 4 {
				m := members[round%size]
				c := member.Connect(t, m)
				var ackedRev int64
				for i := range 100 {
					r, err := c.Put(member.ContextWithTimeout(t, 10*time.Second), "k", fmt.Sprint(i))
					if err != nil {
						t.Fatal(err)
					}
					ackedRev = r.Header.Revision
				}
				m.Kill()
				m.Start()
				for name, revision := range map[string]func(context.Context) (int64, error){
					"status": func(ctx context.Context) (int64, error) {
						r, err := c.Status(ctx, m.ClientAddr)
						if err != nil {
							return 0, err
						}
						return r.Header.Revision, nil
					},
					"a serializable read": func(ctx context.Context) (int64, error) {
						r, err := c.Get(ctx, "k", clientv3.WithSerializable())
						if err != nil {
							return 0, err
						}
						return r.Header.Revision, nil
					},
				} {
					member.Eventually(t, 30*time.Second, func() error {
						got, err := revision(member.ContextWithTimeout(t, time.Second))
						if err == nil && got < ackedRev {
							t.Fatalf("%s after a kill is of revision %d, and %d was acknowledged before", name, got, ackedRev)
						}
						return err
					})
				}
			}
		})
	}
}

// A member that was down while a new member joined and became the leader serves its clients again, although
// its own state does not include the leader.
func TestRestartWithUnknownLeader(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--strict-reconfig-check=false")
	member.StartAll(members)
	stays, goes, away := members[0], members[1], members[2]
	away.Kill()
	c := member.Connect(t, stays)
	comes := member.NewJoiningMember(t, "comes", member.StorageEngines()[0], members[:2])
	id := member.AddLearner(t, c, comes)
	comes.Start()
	member.Promote(t, c, id)
	if _, err := c.MemberRemove(member.ContextWithTimeout(t, 20*time.Second), member.ID(t, goes)); err != nil {
		t.Fatal(err)
	}
	goes.Kill()
	voters := []*member.Member{stays, comes}
	if leader := member.Leader(t, voters); leader != comes {
		if _, err := member.Connect(t, leader).MoveLeader(member.ContextWithTimeout(t, 10*time.Second), id); err != nil {
			t.Fatal(err)
		}
	}
	away.Start()
	away.WaitServing()
	if _, err := member.Connect(t, away).Put(member.ContextWithTimeout(t, 5*time.Second), "k", "v"); err != nil {
		t.Errorf("a put through the member that is back: %v", err)
	}
	member.RequireEqualKVHashes(t, append(voters, away))
}

// Members that return under a heavy write load need one snapshot each, although far more is written during
// the transfer than the Raft log normally retains for followers on a volume of that size.
func TestCatchUpUnderWriteLoad(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		const size, megabytes, slow = 5, 256, 128 << 10
		catchUpBytes := megabytes << 20 / 32
		members := member.NewCluster(t, engine, size, "--election-timeout=5000") // A new leader would send another snapshot.
		links := connectByRelays(t, members)
		attachVolumes(t, members, megabytes)
		member.StartAll(members)
		leader := member.Leader(t, members)
		others := member.AllExcept(members, leader)
		away, rest := others[:2], append(others[2:], leader)
		c := member.Connect(t, rest...)
		for _, m := range away {
			m.Kill()
		}
		writeBytes(t, c, 3*catchUpBytes) // The peers truncate the entries that the stopped members need.
		links.SetFault(size, fault.Link{Rate: slow}, func(_, to int) bool { return slices.Contains(away, members[to]) })
		for _, m := range away {
			m.Start()
		}
		received := func(m *member.Member) int { return strings.Count(m.Output.String(), "snapshot received") }
		member.Eventually(t, member.StartTimeout, func() error {
			if n := strings.Count(leader.Output.String(), "sending snapshot"); n < len(away) {
				return fmt.Errorf("%d snapshots are on their way", n)
			}
			return nil
		})
		writeBytes(t, c, 3*catchUpBytes)
		for _, m := range away {
			if received(m) > 0 {
				t.Fatal("a snapshot was there before the writes ended: this test shows nothing")
			}
		}
		links.Heal()
		for _, m := range away {
			back := member.Connect(t, m)
			member.Eventually(t, 2*member.StartTimeout, func() error { return linearizableRead(back) })
			if n := received(m); n != 1 {
				t.Errorf("member %s needed %d snapshots", m.Name, n)
			}
		}
		member.RequireEqualKVHashes(t, members)
	})
}

// writeBytes puts a total of sizeBytes from several concurrent clients.
func writeBytes(t *testing.T, c *clientv3.Client, sizeBytes int) {
	t.Helper()
	const clients, valueBytes, keys = 8, 64 << 10, 16
	var writing sync.WaitGroup
	for i := range clients {
		writing.Go(func() {
			r, value := rand.NewChaCha8([32]byte{byte(i)}), make([]byte, valueBytes)
			for n := range sizeBytes / clients / valueBytes {
				_, _ = r.Read(value) // Read never fails. Random values are incompressible.
				if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout),
					fmt.Sprintf("much/%d/%d", i, n%keys), string(value)); err != nil {
					t.Errorf("put %d of client %d: %v", n, i, err)
					return
				}
			}
		})
	}
	writing.Wait()
	if t.Failed() {
		t.FailNow()
	}
}
