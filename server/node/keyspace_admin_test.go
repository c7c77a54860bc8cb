package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// Each keyspace retains its history according to its own setting.
func TestKeyspaceHistory(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "all")
	s := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	second := int64(1)
	if _, err := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{
		Name: "short", Settings: &metastorepb.KeyspaceSettings{HistorySeconds: &second},
	}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"all", "short"} {
		for i := range 5 {
			if _, err := clientFor(t, n, name+"."+keyspaceDomain).Put(t.Context(), "k", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
	}
	until(t, "the history of a second ago is given up", func() bool { return n.raftGroups.FindKeyspace("short").KV().CompactRev() == 6 })
	if rev := n.raftGroups.FindKeyspace("all").KV().CompactRev(); rev > 0 {
		t.Errorf("another keyspace is compacted to %d", rev)
	}
}

// The cluster administrator can compact a keyspace and disarm its alarms, although the keyspace admits only
// its own users.
func TestAdminCompactsAndDisarmsKeyspace(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	quota := int64(20_000)
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{QuotaBytes: &quota})
	c, ctx := clientFor(t, n, "a."+keyspaceDomain), t.Context()
	fill := func() {
		t.Helper()
		for range 100 {
			if _, err := c.Put(ctx, "k", string(make([]byte, 1000))); errors.Is(err, rpctypes.ErrNoSpace) {
				return
			} else if err != nil {
				t.Fatal(err)
			}
		}
		t.Fatal("the keyspace does not get full")
	}
	fill()
	_, err1 := c.UserAdd(ctx, "root", "pw")
	_, err2 := c.UserGrantRole(ctx, "root", "root")
	_, err3 := c.AuthEnable(ctx)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	s := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	r, err := s.Compact(ctx, &metastorepb.KeyspaceCompactRequest{Name: "a"})
	if err != nil || r.Keyspace.CompactRevision != r.Keyspace.Revision {
		t.Fatalf("compact: %v, %v", r, err)
	}
	if _, err := s.Compact(ctx, &metastorepb.KeyspaceCompactRequest{Name: "a"}); err != nil {
		t.Errorf("compact again: %v", err)
	}
	if k, err := s.Disarm(ctx, &metastorepb.KeyspaceDisarmRequest{Name: "a"}); err != nil || len(k.Keyspace.Alarms) > 0 {
		t.Fatalf("disarm: %v, %v", k, err)
	}
	user, err := clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints(), Username: "root", Password: "pw", DialTimeout: 30 * time.Second,
		DialOptions: []grpc.DialOption{dialTo(n)}, Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	c = user
	// The compacted values may briefly still use space, which must not raise a new NOSPACE alarm.
	until(t, "there is room", func() bool { _, err := c.Put(ctx, "k", "v"); return err == nil })
	fill()
	if size, most := gathered(t, n.metrics.Registry, "metastore_keyspace_size_bytes{a}"), gathered(t,
		n.metrics.Registry, "metastore_keyspace_quota_bytes{a}"); size < most*0.9 || most != float64(quota) {
		t.Errorf("the metrics of a full keyspace: %v of %v bytes", size, most)
	}
	// Raising the quota disarms the alarm automatically.
	quota *= 10
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{QuotaBytes: &quota})
	if _, err := user.Put(ctx, "k", "v"); err != nil {
		t.Errorf("a put with a larger quota: %v", err)
	}
}

// failsOnce wraps a keyspace so that its first proposal fails.
type failsOnce struct {
	keyspaceView
	failed bool
}

func (k *failsOnce) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	if !k.failed {
		k.failed = true
		return state.CommandResult{}, 0, errors.New("no leader")
	}
	return k.keyspaceView.Propose(ctx, c)
}

// A failed compaction is retried without waiting for another retention period.
func TestFailedCompactionIsRetried(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	for range 5 {
		if _, err := clientFor(t, n, "a."+keyspaceDomain).Put(t.Context(), "k", ""); err != nil {
			t.Fatal(err)
		}
	}
	k := &failsOnce{keyspaceView: n.readyKeyspaces()[1]}
	r := &revisionHistory{sampleTimes: []time.Time{time.Now().Add(-time.Hour)}, sampledRevisions: []int64{k.Keyspace().KV().Rev()}}
	for range 2 {
		n.compactIfDue(t.Context(), k, config.CompactionPolicy{RetentionPeriod: time.Hour}, r)
	}
	if rev := k.Keyspace().KV().CompactRev(); rev != 6 {
		t.Errorf("the keyspace is compacted to %d, want 6", rev)
	}
}
