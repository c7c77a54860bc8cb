package system

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/test/system/member"
)

// bumpedRev is the revision of TestForceNewCluster's 50 puts after one bump.
const bumpedRev = 51 + state.ForcedClusterRevisionBump

// The last surviving member of a cluster forces a new cluster with all its data, which then grows back to
// three members.
func TestForceNewCluster(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, "--bcrypt-cost=4")
		c := member.Connect(t, members...)
		ctx := member.ContextWithTimeout(t, time.Minute)
		lease, err := c.Grant(ctx, 3600)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 50 {
			if _, err := c.Put(ctx, fmt.Sprintf("k%02d", i), "v", clientv3.WithLease(lease.ID)); err != nil {
				t.Fatal(err)
			}
		}
		member.EnableAuth(t, c)
		before, err := member.ConnectAs(t, "root", "top", members...).MemberList(ctx)
		if err != nil {
			t.Fatal(err)
		}
		// After a linearizable read, the member has all data.
		self := members[0]
		if _, err := member.ConnectAs(t, "root", "top", self).Get(ctx, "k00"); err != nil {
			t.Fatal(err)
		}
		for _, m := range members {
			m.Kill()
		}
		self.InitialCluster = self.Name + "=http://" + self.PeerAddr
		forced := func() {
			t.Helper()
			root := member.ConnectAs(t, "root", "top", self)
			list, err := root.MemberList(ctx)
			if err != nil || len(list.Members) != 1 || list.Members[0].Name != self.Name ||
				list.Header.ClusterId != before.Header.ClusterId {
				t.Fatalf("members %v, %v", list, err)
			}
			r, err := root.Get(ctx, "k", clientv3.WithPrefix())
			if err != nil || r.Count != 50 || r.Kvs[49].Lease != int64(lease.ID) {
				t.Fatalf("keys %v, %v", r, err)
			}
			if r.Header.Revision != bumpedRev {
				t.Fatalf("revision %d, want %d", r.Header.Revision, bumpedRev)
			}
			if w := <-root.Watch(ctx, "k00", clientv3.WithRev(60)); w.CompactRevision != bumpedRev {
				t.Fatalf("a resumed watch got %+v", w)
			}
			if ttl, err := root.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || ttl.TTL <= 0 || len(ttl.Keys) != 50 {
				t.Fatalf("lease %v, %v", ttl, err)
			}
		}
		// Start twice, because the flag may be left in place by mistake.
		for range 2 {
			self.StartWithArgs(append(self.Args(), "--force-new-cluster"))
			waitRootLogin(self)
			forced()
			self.Kill()
		}
		self.Start()
		waitRootLogin(self)
		forced()
		if engine == member.StorageEngines()[0] {
			// --force-new-cluster-once removes the other members only the first time that it is given a
			// value.
			self.Kill()
			self.StartWithArgs(append(self.Args(), "--force-new-cluster-once=one"))
			waitRootLogin(self)
			forced()
			regrow(t, self, members[1])
			expectMembersAfterForce(t, self, "one", 3)
			expectMembersAfterForce(t, self, "two", 1)
		}
	})
}

// A standby follows its source through a forced new cluster. So does a former primary that was forced while fenced,
// although its revision is then above its source's.
func TestReplicationSurvivesForcedClusters(t *testing.T) {
	t.Parallel()
	engine, ctx := member.StorageEngines()[0], member.ContextWithTimeout(t, 2*time.Minute)
	east, west := startWithKeyspaces(t, engine, "a"), startWithKeyspaces(t, engine)
	force := func(m *member.Member) {
		t.Helper()
		must(member.Connect(t, m).MemberAdd(ctx, []string{"http://" + freeport.On("127.0.0.1")}))(t)
		m.Kill()
		m.StartWithArgs(append(m.Args(), "--force-new-cluster"))
		must(member.Connect(t, m).MemberList(ctx))(t) // waits until the member serves
	}
	writeAndCompare := func(primary *member.Member) {
		t.Helper()
		must(member.Connect(t, primary).Put(ctx, "k", "v"))(t)
		must(connectToKeyspace(t, primary, "a").Put(ctx, "k", "v"))(t)
		awaitSameContents(t, member.Connect(t, east), member.Connect(t, west))
		awaitSameContents(t, connectToKeyspace(t, east, "a"), connectToKeyspace(t, west, "a"))
	}
	mustReplica(t, west, "Following", "start", sourceFlag(east))
	force(east)
	force(west)
	writeAndCompare(east)
	mustReplica(t, west, "the source is fenced", "promote")
	force(east)
	mustReplica(t, east, "Following", "start", sourceFlag(west))
	writeAndCompare(west)
}

func TestReplicaKeepsWritesThatForcedClusterLost(t *testing.T) {
	t.Parallel()
	engine, ctx := member.StorageEngines()[0], member.ContextWithTimeout(t, 2*time.Minute)
	primary, standby := startWithKeyspaces(t, engine, "a"), startWithKeyspaces(t, engine)
	put := func(key string) {
		t.Helper()
		must(member.Connect(t, primary).Put(ctx, key, "v"))(t)
		must(connectToKeyspace(t, primary, "a").Put(ctx, key, "v"))(t)
	}
	put("old")
	// A copy of the data directory from this moment stands in for a survivor that lags.
	survivor := filepath.Join(t.TempDir(), "survivor")
	primary.Kill()
	if err := os.CopyFS(survivor, os.DirFS(primary.Dir)); err != nil {
		t.Fatal(err)
	}
	primary.StartWithArgs(append(primary.Args(), "--data-dir="+survivor))
	must(member.Connect(t, primary).MemberAdd(ctx, []string{"http://" + freeport.On("127.0.0.1")}))(t)
	primary.Kill()
	primary.Start()
	put("lost")
	mustReplica(t, standby, "Following", "start", sourceFlag(primary))
	primary.Kill()
	primary.StartWithArgs(append(primary.Args(), "--data-dir="+survivor, "--force-new-cluster"))

	for _, args := range [][]string{nil, {"a"}} {
		awaitReplicaStatus(t, standby, "recovered without the replica's last 1 revisions", args...)
	}
	seen := must(connectToKeyspace(t, primary, "a").Put(ctx, "new", "v"))(t).Header.Revision
	primary.Kill()
	mustReplica(t, standby, "", "promote", "--force")
	for _, c := range []*clientv3.Client{member.Connect(t, standby), connectToKeyspace(t, standby, "a")} {
		if r := must(c.Get(ctx, "lost"))(t); r.Count != 1 || r.Header.Revision <= seen {
			t.Errorf("got %v, want the lost key and a revision above %d", r, seen)
		}
	}
}

func expectMembersAfterForce(t *testing.T, self *member.Member, word string, want int) {
	t.Helper()
	self.Kill()
	self.StartWithArgs(append(self.Args(), "--force-new-cluster-once="+word))
	waitRootLogin(self)
	list, err := member.ConnectAs(t, "root", "top", self).MemberList(member.ContextWithTimeout(t, time.Minute))
	if err != nil || len(list.Members) != want {
		t.Fatalf("started with the word %s: %v, %v", word, list, err)
	}
}

// regrow grows a single-member cluster back to three members, and checks that a member of the old cluster is
// rejected as removed.
func regrow(t *testing.T, self, old *member.Member) {
	t.Helper()
	root := member.ConnectAs(t, "root", "top", self)
	grown := []*member.Member{self}
	for _, name := range []string{"n1", "n2"} {
		m := member.NewJoiningMember(t, name, self.Engine, grown)
		id := member.AddLearner(t, root, m)
		m.Start()
		member.Promote(t, root, id)
		waitRootLogin(m) // The member may not have learned of its promotion yet.
		grown = append(grown, m)
	}
	for _, m := range grown {
		r, err := member.ConnectAs(t, "root", "top", m).
			Get(member.ContextWithTimeout(t, time.Minute), "k", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || r.Count != 50 || r.Header.Revision != bumpedRev {
			t.Errorf("%s has %v, %v", m.Name, r, err)
		}
	}
	old.Start()
	if code := old.WaitForExitCode(30 * time.Second); code != exit.MemberRemoved {
		t.Errorf("a member of the lost cluster ends with %d:\n%s", code, member.LastLines(old.Output.String(), 10))
	}
}

// waitRootLogin waits until root can authenticate on a member.
func waitRootLogin(m *member.Member) {
	m.T.Helper()
	member.Eventually(m.T, member.StartTimeout, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{m.ClientAddr}, DialTimeout: time.Second, Username: "root", Password: "top",
			Context: ctx, Logger: zap.NewNop(),
		})
		if err != nil {
			return err
		}
		return c.Close()
	})
}
