package member

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// NewJoiningMember configures a member to join the existing cluster of members, without starting it.
func NewJoiningMember(t *testing.T, name, engine string, members []*Member) *Member {
	t.Helper()
	m := New(t, name, engine)
	m.InitialClusterState = "existing"
	for _, o := range members {
		m.InitialCluster += fmt.Sprintf(",%s=http://%s", o.Name, o.PeerAddr)
	}
	return m
}

// AddLearner adds m as a learner and returns its ID. It retries on ErrUnhealthy because, as in etcd, a
// cluster rejects membership changes shortly after its members have connected.
func AddLearner(t *testing.T, c *clientv3.Client, m *Member) uint64 {
	t.Helper()
	var id uint64
	Eventually(t, 30*time.Second, func() error {
		r, err := c.MemberAddAsLearner(ContextWithTimeout(t, 10*time.Second), []string{"http://" + m.PeerAddr})
		if err != nil && !errors.Is(err, rpctypes.ErrUnhealthy) {
			t.Fatal(err)
		}
		if err == nil {
			id = r.Member.ID
		}
		return err
	})
	return id
}

// Promote promotes a learner to a voter as soon as the learner has caught up.
func Promote(t *testing.T, c *clientv3.Client, id uint64) {
	t.Helper()
	Eventually(t, 30*time.Second, func() error {
		_, err := c.MemberPromote(ContextWithTimeout(t, 10*time.Second), id)
		if err != nil && !errors.Is(err, rpctypes.ErrMemberLearnerNotReady) &&
			!errors.Is(err, rpctypes.ErrUnhealthy) && !errors.Is(err, rpctypes.ErrMemberNotEnoughStarted) {
			t.Fatal(err)
		}
		return err
	})
}
