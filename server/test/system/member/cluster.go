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

// CheckHashes wants the same key space on every member, history included.
func CheckHashes(t *testing.T, members []*Member) {
	t.Helper()
	ctx := Within(t, 60*time.Second)
	var rev int64
	for _, m := range members {
		r, err := Connect(t, m).Get(ctx, "x") // linearizable: it has caught up
		if err != nil {
			t.Fatal(err)
		}
		if rev == 0 { // the others are at it, or beyond when a late write came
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

// StartAll starts what does not run and waits until it serves.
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

// Others returns all members except one.
func Others(members []*Member, but *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(members), func(m *Member) bool { return m == but })
}

// NewCluster makes n members that know each other, and starts none.
func NewCluster(t *testing.T, engine string, n int, flags ...string) []*Member {
	t.Helper()
	var members []*Member
	for i := range n {
		m := New(t, fmt.Sprintf("m%d", i), engine)
		m.Flags = flags
		members = append(members, m)
	}
	Introduce(members)
	return members
}

// Introduce tells the members of a new cluster where they reach each other.
func Introduce(members []*Member) {
	var initial []string
	for _, m := range members {
		initial = append(initial, m.Name+"=http://"+m.AdvertisedAddr)
	}
	for _, m := range members {
		m.InitialCluster = strings.Join(initial, ",")
	}
}

// StartCluster makes n members and waits until they serve.
func StartCluster(t *testing.T, engine string, n int, flags ...string) []*Member {
	t.Helper()
	members := NewCluster(t, engine, n, flags...)
	StartAll(members)
	return members
}

// Leader finds the member that leads.
func Leader(t *testing.T, members []*Member) *Member {
	t.Helper()
	var found *Member
	Eventually(t, StartPatience, func() error {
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
				found = m
				return nil
			}
		}
		return fmt.Errorf("no member leads")
	})
	return found
}
