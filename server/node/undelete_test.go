package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

func keyspacesOf(t *testing.T, n *Node) metastorepb.KeyspacesClient {
	t.Helper()
	return metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
}

func deleteKeyspace(t *testing.T, n *Node, r *metastorepb.KeyspaceDeleteRequest) (keptUntil time.Time) {
	t.Helper()
	d, err := keyspacesOf(t, n).Delete(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return time.Unix(d.KeptUntil, 0)
}

// undeleted is a keyspace that the test deletes and undeletes. It has a lease, which its client keeps alive
// until the deletion.
type undeleted struct {
	name  string
	c     *clientv3.Client
	lease clientv3.LeaseID
	// before and leases record the keyspace's content and leases at the time of its deletion.
	before, leases string
}

func contents(t *testing.T, k *state.Keyspace) string {
	t.Helper()
	hash, err := k.Hash()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("revision %d, hash %x", k.KV().Rev(), hash)
}

// A deleted keyspace is gone for its clients. Undelete restores all its content, in any group and through any
// member. Its leases do not expire in the meantime.
func TestUndelete(t *testing.T) {
	t.Parallel()
	const ttl = 5
	nodes, ctx := startReady(t, engineConfigs(t, config.EngineMemory)...), t.Context()
	addGroups(t, nodes[0], 3)
	var all []*undeleted
	for group := 1; group <= 3; group++ {
		u := &undeleted{name: fmt.Sprint("g", group)}
		u.c = clientFor(t, nodes[0], u.name+"."+keyspaceDomain)
		lease, err := u.c.Grant(ctx, ttl)
		if err != nil {
			t.Fatal(err)
		}
		u.lease = lease.ID
		if _, err := u.c.KeepAlive(ctx, u.lease); err != nil {
			t.Fatal(err)
		}
		if _, err := u.c.Put(ctx, "leased", "v", clientv3.WithLease(u.lease)); err != nil {
			t.Fatal(err)
		}
		id := nodes[0].raftGroups.FindKeyspace(u.name).ID()
		events := u.c.Watch(ctx, "k")
		kept := deleteKeyspace(t, nodes[1], &metastorepb.KeyspaceDeleteRequest{Name: u.name})
		if left := time.Until(kept); left < driver.SoftDeleteRetention-time.Minute || left > driver.SoftDeleteRetention {
			t.Errorf("%s is kept for %v", u.name, left)
		}
		for range events { // The channel is closed when the watch is canceled.
		}
		in := nodes[0].raftGroups.DriverByID(state.GroupID(group))
		until(t, "its group has retired it", func() bool { return in.Machine().SoftDeletedKeyspaceByID(id) != nil })
		retired := in.Machine().SoftDeletedKeyspaceByID(id)
		u.before, u.leases = contents(t, retired), fmt.Sprint(retired.Leases().ListIDs())
		for _, n := range nodes {
			_, err := pb.NewKVClient(clientFor(t, n, u.name+"."+keyspaceDomain).ActiveConnection()).
				Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			if status.Code(err) != codes.NotFound {
				t.Errorf("a read from %s: %v", u.name, err)
			}
		}
		all = append(all, u)
	}
	list, err := keyspacesOf(t, nodes[2]).List(ctx, &metastorepb.KeyspaceListRequest{Deleted: true})
	if err != nil || len(list.Deleted) != 3 || list.Deleted[2].Name != "g3" || list.Deleted[2].SizeBytes == 0 ||
		list.Deleted[2].KeptUntil == 0 {
		t.Errorf("deleted: %v, %v", list, err)
	}
	time.Sleep((ttl + 2) * time.Second) // Wait for longer than the lease TTL.
	for _, u := range all {
		if _, err := keyspacesOf(t, nodes[2]).Undelete(ctx, &metastorepb.KeyspaceUndeleteRequest{Name: u.name}); err != nil {
			t.Fatal(err)
		}
		back := nodes[2].raftGroups.FindKeyspace(u.name)
		if now, leases := contents(t, back), fmt.Sprint(back.Leases().ListIDs()); now != u.before || leases != u.leases {
			t.Errorf("%s had %s, leases %s; it has %s, leases %s", u.name, u.before, u.leases, now, leases)
		}
		if _, err := u.c.Put(ctx, "k", "again"); err != nil {
			t.Errorf("a put into %s: %v", u.name, err)
		}
	}
	for _, u := range all { // No client renews the leases any more, so they must expire.
		until(t, "the leases expire again", func() bool {
			r, err := u.c.Get(ctx, "leased")
			return err == nil && r.Count == 0
		})
	}
}

// A new keyspace may take the name of a deleted one, which can then be undeleted under another name.
func TestUndeleteUnderAnotherName(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	s, ctx := keyspacesOf(t, n), t.Context()
	undelete := func(r *metastorepb.KeyspaceUndeleteRequest, want codes.Code, text string) {
		t.Helper()
		if _, err := s.Undelete(ctx, r); status.Code(err) != want || err != nil && !strings.Contains(err.Error(), text) {
			t.Errorf("%v gives %v, want %v %q", r, err, want, text)
		}
	}
	putIn(t, n, "a", "k", "first")
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "a"})
	createKeyspaces(t, n, "a")
	putIn(t, n, "a", "k", "second")
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "a"}, codes.AlreadyExists, "under a different name")
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "a", NewName: "A"}, codes.InvalidArgument, "invalid keyspace name")
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "b"}, codes.NotFound, `soft-deleted keyspace "b" not found`)
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "a", NewName: "b"}, codes.OK, "")
	for name, want := range map[string]string{"a": "second", "b": "first"} {
		if got := valueIn(t, n, name, "k"); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "b"})
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "a"})
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "b", NewName: "a"}, codes.FailedPrecondition, "never been used")
	last := n.raftGroups.Catalog().SoftDeletedKeyspaces()[1]
	for _, id := range []uint32{0, uint32(last.ID) + 1} { // A retried delete must not purge the soft-deleted keyspaces.
		if _, err := s.Delete(ctx,
			&metastorepb.KeyspaceDeleteRequest{Name: "a", Now: true, Id: id}); status.Code(err) != codes.NotFound ||
			len(n.raftGroups.Catalog().SoftDeletedKeyspaces()) != 2 {
			t.Errorf("a deletion with the ID %d: %v", id, err)
		}
	}
	if until := deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "a", Now: true, Id: uint32(last.ID)}); until.Unix() != 0 {
		t.Errorf("it can come back until %v", until)
	}
	undelete(&metastorepb.KeyspaceUndeleteRequest{Name: "a"}, codes.NotFound, "")
}

// When a member is almost full, soft-deleted keyspaces are purged, oldest first, until there is enough space.
func TestFullMemberPurgesDeletedKeyspaces(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	c.KeyspaceDomain, c.QuotaBackendBytes = keyspaceDomain, 10<<20
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a", "b", "c")
	for _, name := range []string{"b", "a", "c"} {
		for i := range 4 {
			putIn(t, n, name, fmt.Sprint(i), strings.Repeat("x", 512<<10))
		}
		deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: name})
	}
	for i := range 3 { // After these puts, 9 of the 10 MiB of quota are in use.
		if _, err := clientFor(t, n, "127.0.0.1").Put(t.Context(), fmt.Sprint(i), strings.Repeat("x", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	until(t, "one has made room", func() bool {
		return len(n.raftGroups.Catalog().SoftDeletedKeyspaces()) == 2 && !n.firstGroupDriver.Machine().IsPurgingKeyspaces()
	})
	time.Sleep(2 * keyspaceCleanupInterval)
	if left := n.raftGroups.Catalog().SoftDeletedKeyspaces(); len(left) != 2 || left[0].Name != "a" {
		t.Errorf("left are %v", left)
	}

	// If an import fails for lack of space, the error names the keyspaces that use the space.
	file, err := keyspacesOf(t, n).Import(t.Context())
	for i := 0; i < 12 && err == nil; i++ {
		err = file.Send(&metastorepb.KeyspaceImportRequest{Name: "d", Blob: make([]byte, 1<<20)})
	}
	if _, err = file.CloseAndRecv(); status.Code(err) != codes.ResourceExhausted ||
		!strings.Contains(err.Error(), "metastore keyspace delete a --now --id=") {
		t.Errorf("an import: %v", err)
	}
}

// Soft-deleted keyspaces are also purged early if the volume is full, or if unused space that counts toward
// the quota fills it. In these cases the engine gets time to reclaim space before the next purge.
func TestShouldPurgeEarly(t *testing.T) {
	for _, c := range []struct {
		total, used, quota int64
		isVolumeFull       bool
		ago                time.Duration
		want               bool
	}{
		{90, 90, 100, false, 0, true},
		{90, 10, 100, false, 0, false},
		{90, 10, 100, false, time.Hour, true},
		{80, 10, 100, false, time.Hour, false},
		{90, 90, -1, false, time.Hour, false},
		{90, 90, -1, true, time.Hour, true},
		{90, 90, -1, true, 0, false},
	} {
		if got := shouldPurgeDeletedKeyspaceEarly(engine.SpaceUsage{TotalBytes: c.total, UsedBytes: c.used}, c.quota,
			c.isVolumeFull, c.ago); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

// Any soft-deleted keyspace can be the one that was purged, not only the oldest.
func TestAnyPurged(t *testing.T) {
	var all []raftgroup.SoftDeletedKeyspace
	for id := state.KeyspaceID(20); id < 23; id++ {
		all = append(all, raftgroup.SoftDeletedKeyspace{KeyspaceInfo: state.KeyspaceInfo{ID: id}})
	}
	if anyKeyspacePurged(nil, all) || anyKeyspacePurged(all[:2], all) {
		t.Error("a keyspace that was only just deleted counts as ended")
	}
	for i := range all {
		if !anyKeyspacePurged(all, slices.Delete(slices.Clone(all), i, i+1)) {
			t.Errorf("the end of keyspace %d is not noticed", all[i].ID)
		}
	}
}
