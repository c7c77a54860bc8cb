package system

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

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
			if err != nil || len(list.Members) != 1 || list.Members[0].Name != self.Name || list.Header.ClusterId != before.Header.ClusterId {
				t.Fatalf("members %v, %v", list, err)
			}
			r, err := root.Get(ctx, "k", clientv3.WithPrefix())
			if err != nil || r.Count != 50 || r.Kvs[49].Lease != int64(lease.ID) {
				t.Fatalf("keys %v, %v", r, err)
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
		r, err := member.ConnectAs(t, "root", "top", m).Get(member.ContextWithTimeout(t, time.Minute), "k", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || r.Count != 50 {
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
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{m.ClientAddr}, DialTimeout: time.Second, Username: "root", Password: "top", Context: ctx, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		return c.Close()
	})
}
