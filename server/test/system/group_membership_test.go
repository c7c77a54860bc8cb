package system

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// In a cluster with three groups, a new member joins all groups, then a group's leader is removed, and then a
// member that is down. The clients of all groups continue throughout.
func TestMembershipChangesWithThreeGroups(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := startWithGroups(t, engine)
		stays := members[0]
		c := member.Connect(t, stays)
		clients := map[uint32]*openLoopWriter{}
		for _, g := range groupIDs {
			clients[g] = startOpenLoopWriter(t, stays, keyspaceIn(g), "member/")
		}
		goOn := func() {
			t.Helper()
			for _, s := range clients {
				s.p95After(t, time.Now(), 10)
			}
		}

		joins := member.NewJoiningMember(t, "joins", engine, members)
		joins.Flags = stays.Flags
		id := member.AddLearner(t, c, joins)
		if _, err := c.MemberPromote(member.ContextWithTimeout(t, member.RequestTimeout), id); !errors.Is(err,
			rpctypes.ErrMemberLearnerNotReady) && !errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) {
			t.Errorf("promoting a learner that never started: %v", err)
		}
		joins.Start()
		member.Promote(t, c, id)
		joins.WaitServing()
		goOn()

		leads := members[1]
		for _, m := range awaitBalancedLeaders(t, append(members, joins)) {
			if m == members[2] {
				leads = m
			}
		}
		removeMember(t, c, member.ID(t, leads))
		checkExitsAsRemoved(t, leads)
		changed := time.Now()
		goOn()

		left := []*member.Member{stays, joins}
		for _, m := range members[1:] {
			if m != leads {
				id := member.ID(t, m)
				m.Kill()
				removeMember(t, c, id)
				m.Start()
				checkExitsAsRemoved(t, m)
			}
		}
		goOn()
		awaitBalancedLeaders(t, left)
		for g, s := range clients {
			s.end()
			for _, p := range s.failed {
				if p.began.Before(changed) { // Later puts may have been in flight to the killed member.
					t.Errorf("a put in group %d at %s failed after %s, while members came and went in order: %v", g,
						p.began.Format(time.StampMilli), p.took, p.err)
				}
			}
			for _, m := range left {
				s.verify(t, m, keyspaceIn(g), "member/")
			}
			checkKeyspaceHashes(t, left, keyspaceIn(g))
		}
	})
}

// removeMember removes a member, retrying while the cluster reports that it is unhealthy.
func removeMember(t *testing.T, c *clientv3.Client, id uint64) {
	t.Helper()
	member.Eventually(t, member.StartTimeout, func() error {
		_, err := c.MemberRemove(member.ContextWithTimeout(t, member.RequestTimeout), id)
		if err != nil && !errors.Is(err, rpctypes.ErrUnhealthy) {
			t.Fatal(err)
		}
		return err
	})
	list, err := c.MemberList(member.ContextWithTimeout(t, member.RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range list.Members {
		if m.ID == id {
			t.Errorf("%s is removed and still listed", m.Name)
		}
	}
}

// checkExitsAsRemoved checks that a member exits because it was removed.
func checkExitsAsRemoved(t *testing.T, m *member.Member) {
	t.Helper()
	if code := m.WaitForExitCode(member.StartTimeout); code != exit.MemberRemoved {
		t.Fatalf("the removed member %s ended with code %d", m.Name, code)
	}
}

// checkKeyspaceHashes checks that a keyspace has the same hash on all members.
func checkKeyspaceHashes(t *testing.T, members []*member.Member, keyspace string) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, member.RequestTimeout)
	want := ""
	for _, m := range members {
		url := keyspaceURL(t, m, keyspace)
		c := connectVia(t, url, m.ClientAddr)
		if _, err := c.Get(ctx, "x"); err != nil { // A linearizable read waits for the member to catch up.
			t.Fatal(err)
		}
		h, err := c.HashKV(ctx, url, 0)
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintf("hash %d at revision %d", h.Hash, h.HashRevision)
		if want == "" {
			want = got
		}
		if got != want {
			t.Errorf("%s: %s has %s, want %s", m.Name, keyspace, got, want)
		}
	}
}
