package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// threeGroups starts three members with three groups.
func threeGroups(t *testing.T) []*Node {
	t.Helper()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].KeyspaceDomain = keyspaceDomain
		configs[i].ElectionTimeoutMillis = 10_000 // Avoid leader changes, which would abort moves and requests.
	}
	nodes := startReady(t, configs...)
	for range 2 {
		if _, err := nodes[0].raftGroups.AddGroup(t.Context(), auth.Identity{}); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// While a keyspace moves, clients of all members notice only a short delay.
func TestKeyspaceMovesWhileInUse(t *testing.T) {
	t.Parallel()
	nodes := threeGroups(t)
	createKeyspaces(t, nodes[0], "a")
	first := clientFor(t, nodes[0], "a."+keyspaceDomain)
	lease, err := first.Grant(t.Context(), 60)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Put(t.Context(), "leased", "v", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var working, watching sync.WaitGroup
	written := make([]atomic.Int64, len(nodes))
	for i, n := range nodes {
		c := clientFor(t, n, "a."+keyspaceDomain)
		events := c.Watch(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(1))
		watching.Go(func() { // Every member must deliver each revision once and in order.
			next := int64(2)
			for r := range events {
				if r.Err() != nil {
					t.Errorf("the watch at member %d ends: %v", i, r.Err())
					return
				}
				for _, e := range r.Events {
					if e.Kv.ModRevision != next {
						t.Errorf("member %d sends revision %d where %d is next", i, e.Kv.ModRevision, next)
						return
					}
					next++
					if string(e.Kv.Key) == "end" {
						return
					}
				}
			}
		})
		working.Go(func() { countUp(ctx, t, c, fmt.Sprint("count-", i), &written[i]) })
	}
	for _, to := range []state.GroupID{2, 1, 3, 2, 1} {
		for i := range written {
			before := written[i].Load()
			until(t, "each client goes on writing", func() bool { return written[i].Load() >= before+2 })
		}
		if err := nodes[to%3].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "a", to); err != nil {
			t.Fatalf("move to group %d: %v", to, err)
		}
		if k := nodes[to%3].raftGroups.FindKeyspace("a"); max(nodes[to%3].raftGroups.CatalogEntry(k).Group, state.FirstGroup) != to {
			t.Errorf("the keyspace is not in group %d", to)
		}
		for _, g := range nodes[to%3].raftGroups.GroupStatus() {
			if want := map[state.GroupID]int{to: 1}[g.GroupID]; g.KeyspaceCount != want {
				t.Errorf("group %d has %d keyspaces, want %d", g.GroupID, g.KeyspaceCount, want)
			}
		}
		if _, err := first.KeepAliveOnce(t.Context(), lease.ID); err != nil {
			t.Errorf("keep the lease alive: %v", err)
		}
	}
	stop()
	working.Wait()
	for i := range written {
		n := written[i].Load()
		r, err := first.Get(t.Context(), fmt.Sprint("count-", i))
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != fmt.Sprint(n) {
			t.Errorf("counter %d is %v, want %d: %v", i, r, n, err)
		}
	}
	if r, err := first.Revoke(t.Context(), lease.ID); err != nil {
		t.Error(r, err)
	}
	if r, err := first.Get(t.Context(), "leased"); err != nil || r.Count != 0 {
		t.Errorf("the key outlives its lease: %v, %v", r, err)
	}
	if _, err := first.Put(t.Context(), "end", ""); err != nil {
		t.Fatal(err)
	}
	watching.Wait()
}

// countUp reads a counter and writes the next number, until the context ends. written is the last
// number written.
func countUp(ctx context.Context, t *testing.T, c *clientv3.Client, key string, written *atomic.Int64) {
	var term, rev uint64
	for ; ctx.Err() == nil; written.Add(1) {
		n := written.Load()
		r, err := c.Get(t.Context(), key)
		if err == nil && n > 0 && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != fmt.Sprint(n)) {
			err = fmt.Errorf("read %v after writing %d", r.Kvs, n)
		}
		if err == nil && (r.Header.RaftTerm < term || uint64(r.Header.Revision) < rev) {
			err = fmt.Errorf("term %d and revision %d after %d and %d", r.Header.RaftTerm, r.Header.Revision, term, rev)
		}
		if err != nil {
			t.Errorf("%s: %v", key, err)
			return
		}
		term, rev = r.Header.RaftTerm, uint64(r.Header.Revision)
		if _, err := c.Put(t.Context(), key, fmt.Sprint(n+1)); err != nil {
			t.Errorf("%s: %v", key, err)
			return
		}
	}
}

// If the member that is moving a keyspace stops, the keyspace stays in its source group and remains usable.
func TestInterruptedMove(t *testing.T) {
	t.Parallel()
	nodes := threeGroups(t)
	createKeyspaces(t, nodes[0], "a")
	c := clientFor(t, nodes[0], "a."+keyspaceDomain)
	if _, err := c.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	// Run only the first steps of a keyspace move, as if the member that runs it then stopped.
	source := nodes[0].firstGroupDriver.Machine().KeyspaceByName("a")
	to := state.GroupID(2)
	if source.Info().Group == to {
		to = 3
	}
	propose := func(h *driver.Driver, c state.Command) {
		t.Helper()
		// The leader may already have removed the copy.
		if r, _, err := h.Propose(t.Context(), c); err != nil || r.Err != nil && !errors.Is(r.Err, state.ErrKeyspaceNotFound) {
			t.Fatal(err, r.Err)
		}
	}
	propose(nodes[0].firstGroupDriver, state.NewMoveKeyspaceCommand(source.ID(), to))
	if target := nodes[0].firstGroupDriver.Machine().ReplacementKeyspace(source.ID()); target != nil {
		in := nodes[0].firstGroupDriver
		if source.Info().Group != 0 {
			in = nodes[0].raftGroups.DriverByID(2)
		}
		propose(in, state.NewFreezeKeyspaceCommand(source.ID(), target.ID(), true))
	}
	if r, err := c.Put(t.Context(), "k", "w"); err != nil || r.Header.Revision != 3 {
		t.Errorf("a put after the move was given up: %v, %v", r, err)
	}
	until(t, "nothing is left of the move", func() bool {
		return nodes[0].firstGroupDriver.Machine().ReplacementKeyspace(source.ID()) == nil
	})
	if err := nodes[0].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "a", to); err != nil {
		t.Errorf("the next move: %v", err)
	}
}

// Auth tokens stay valid on every member after a move.
func TestAuthTokensSurviveMove(t *testing.T) {
	t.Parallel()
	nodes := threeGroups(t)
	createKeyspaces(t, nodes[0], "a")
	users := clientFor(t, nodes[0], "a."+keyspaceDomain)
	if _, err := users.UserAdd(t.Context(), "root", "pw"); err != nil {
		t.Fatal(err)
	}
	if _, err := users.UserGrantRole(t.Context(), "root", "root"); err != nil {
		t.Fatal(err)
	}
	if _, err := users.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
	login, err := users.Authenticate(t.Context(), "root", "pw")
	if err != nil {
		t.Fatal(err)
	}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", login.Token)
	for _, to := range []state.GroupID{2, 3, 1} {
		if err := nodes[0].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "a", to); err != nil {
			t.Fatal(err)
		}
		for i, n := range nodes {
			kv := pb.NewKVClient(clientFor(t, n, "a."+keyspaceDomain).ActiveConnection())
			if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}); err != nil {
				t.Errorf("member %d, group %d: %v", i, to, err)
			}
		}
	}
	// A password change after a move invalidates the auth token, even if the keyspace's previous Raft group
	// still stores the token.
	if err := nodes[0].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "a", 2); err != nil {
		t.Fatal(err)
	}
	kv := pb.NewAuthClient(users.ActiveConnection())
	if _, err := kv.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "root", Password: "new"}); err != nil {
		t.Fatal(err)
	}
	for i, n := range nodes {
		// A member that has yet to apply the change accepts the token, and the put then fails with another error.
		if err := n.raftGroups.DriverByID(2).ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		// Use plain gRPC, because etcd's client would retry for seconds.
		kv := pb.NewKVClient(dialHost(t, n, "a."+keyspaceDomain))
		if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("member %d takes a login from before the new password: %v", i, err)
		}
	}
}
