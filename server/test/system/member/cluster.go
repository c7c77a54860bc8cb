package member

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// RequireEqualKVHashes checks that all members have the same HashKV, which covers the keys and their history.
func RequireEqualKVHashes(t *testing.T, members []*Member) {
	t.Helper()
	ctx := ContextWithTimeout(t, 60*time.Second)
	var rev int64
	for _, m := range members {
		r, err := Connect(t, m).Get(ctx, "x") // A linearizable read waits for the member to catch up.
		if err != nil {
			t.Fatal(err)
		}
		// Compare all members at the first member's revision. The members that are read later have reached at least
		// that revision.
		if rev == 0 {
			rev = r.Header.Revision
		}
	}
	var want *clientv3.HashKVResponse
	for _, m := range members {
		h, err := Connect(t, m).HashKV(ctx, m.ClientAddr, rev)
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = h
		}
		if h.Hash != want.Hash || h.CompactRevision != want.CompactRevision {
			t.Fatalf("%s has hash %d (compacted %d), %s has %d (compacted %d), at revision %d",
				m.Name, h.Hash, h.CompactRevision, members[0].Name, want.Hash, want.CompactRevision, rev)
		}
	}
}

// StartAll starts the members that are not running, and waits until all members serve requests.
func StartAll(members []*Member) {
	for _, m := range members {
		if !m.Running() {
			m.Start()
		}
	}
	for _, m := range members {
		m.WaitServing()
	}
}

// AllExcept returns all members except one.
func AllExcept(members []*Member, except *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *Member) bool { return m == except })
}

// NewCluster configures a cluster of n members without starting them.
func NewCluster(t *testing.T, engine string, n int, flags ...string) []*Member {
	t.Helper()
	var members []*Member
	for i := range n {
		m := New(t, fmt.Sprintf("m%d", i), engine)
		m.Flags = flags
		members = append(members, m)
	}
	SetInitialCluster(members)
	return members
}

// SetInitialCluster sets each member's --initial-cluster to the advertised peer addresses of all members.
func SetInitialCluster(members []*Member) {
	var initial []string
	for _, m := range members {
		initial = append(initial, m.Name+"=http://"+m.AdvertisedAddr)
	}
	for _, m := range members {
		m.InitialCluster = strings.Join(initial, ",")
	}
}

// StartCluster starts a cluster of n members and waits until they serve requests.
func StartCluster(t *testing.T, engine string, n int, flags ...string) []*Member {
	t.Helper()
	members := NewCluster(t, engine, n, flags...)
	StartAll(members)
	return members
}

// Leader waits until a running member is the leader, and returns that member.
func Leader(t *testing.T, members []*Member) *Member {
	t.Helper()
	var leader *Member
	Eventually(t, StartTimeout, func() error {
		for _, m := range members {
			if !m.Running() {
				continue
			}
			c := Connect(t, m)
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			s, err := c.Status(ctx, m.ClientAddr)
			cancel()
			_ = c.Close()
			if err == nil && s.Leader != 0 && s.Leader == s.Header.MemberId {
				leader = m
				return nil
			}
		}
		return fmt.Errorf("no member is the leader")
	})
	return leader
}
