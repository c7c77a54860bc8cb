package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// A checkpoint follows its lease through a move, a restart, an import and a restore, until a keep-alive clears it.
func TestLeaseCheckpointIsKept(t *testing.T) {
	t.Parallel()
	const ttl, remaining = 10_000, 1000
	c := defaultConfig(t)
	c.KeyspaceDomain = keyspaceDomain
	n := startReady(t, c)[0]
	g := &goldenFiller{t: t}
	g.must(n.raftGroups.AddGroup(t.Context(), auth.Identity{}))
	g.must(metastorepb.NewKeyspacesClient(n.client(t, "", "").ActiveConnection()).
		Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: "a"}))
	granted, err := n.keyspaceClient(t, "a").Grant(t.Context(), ttl)
	g.must(nil, err)
	wantTTL := func(when, keyspace string, want int64) {
		t.Helper()
		client := n.client(t, "", "")
		if keyspace != "" {
			client = n.keyspaceClient(t, keyspace)
		}
		if r, err := client.TimeToLive(t.Context(), granted.ID); err != nil || r.GrantedTTL != ttl || r.TTL < want/2 || r.TTL > want+60 {
			t.Fatalf("%s: %+v, %v; want a TTL of about %d s", when, r, err, want)
		}
	}
	restart := func() {
		stopNodes(t, n)
		n = startReady(t, c)[0]
	}
	k := n.raftGroups.FindKeyspace("a")
	d := n.raftGroups.DriverByID(k.Group())
	checkpoint := func(term uint64) {
		command := state.NewLeaseCheckpointCommand(term, []lease.Checkpoint{{ID: lease.ID(granted.ID), RemainingTTLSeconds: remaining}})
		command.Keyspace = k.ID()
		r, _, err := d.Propose(t.Context(), command)
		g.must(nil, err)
		g.must(nil, r.Err)
	}
	checkpoint(d.Status().Term - 1)
	wantTTL("after a checkpoint of another term", "a", ttl)
	checkpoint(d.Status().Term)
	g.must(nil, n.raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "a", 3-k.Group()))
	wantTTL("after a move", "a", remaining)
	restart()
	wantTTL("after a restart", "a", remaining)
	snapshot := exported(t, n, "a")
	g.must(nil, sendFile(t, n, &metastorepb.KeyspaceImportRequest{Name: "b"}, snapshot))
	wantTTL("after an import", "b", remaining)
	g.must(n.keyspaceClient(t, "a").KeepAliveOnce(t.Context(), granted.ID))
	restart()
	wantTTL("after a keep-alive and a restart", "a", ttl)

	file := filepath.Join(t.TempDir(), "snapshot.db")
	g.must(nil, os.WriteFile(file, snapshot, 0o600))
	for level, want := range map[state.FeatureLevel]int64{
		state.FeatureLevelLeaseCheckpoints: remaining, state.FeatureLevelLeaseCheckpoints - 1: ttl,
	} {
		stopNodes(t, n)
		c = defaultConfig(t)
		g.must(nil, storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file, MaxFeatureLevel: level}))
		n = startReady(t, c)[0]
		wantLevel(t, level, n)
		wantTTL("after a restore", "", want)
	}
}

// A new leader continues from the checkpoint, and a keep-alive through a follower clears it on all members.
func TestLeaseCheckpointSurvivesLeaderChanges(t *testing.T) {
	t.Parallel()
	const ttl, remaining = 10_000, 1000
	nodes := startReady(t, threeConfigs(t)...)
	g := &goldenFiller{t: t}
	granted, err := nodes[0].client(t, "", "").Grant(t.Context(), ttl)
	g.must(nil, err)
	leader := func() int {
		g.must(nil, nodes[0].firstGroupDriver.ReadBarrier(t.Context()))
		id := nodes[0].firstGroupDriver.Status().LeaderID
		return slices.IndexFunc(nodes, func(n *Node) bool { return n.firstGroupDriver.Status().ID == id })
	}
	wantTTLFromNextLeader := func(want int64) {
		t.Helper()
		from := leader()
		to := nodes[(from+1)%3]
		g.must(nodes[from].client(t, "", "").MoveLeader(t.Context(), to.firstGroupDriver.Status().ID))
		if r, err := to.client(t, "", "").TimeToLive(t.Context(), granted.ID); err != nil || r.TTL < want/2 || r.TTL > want+60 {
			t.Fatalf("%+v, %v; want a TTL of about %d s", r, err, want)
		}
	}
	d := nodes[leader()].firstGroupDriver
	r, _, err := d.Propose(t.Context(),
		state.NewLeaseCheckpointCommand(d.Status().Term, []lease.Checkpoint{{ID: lease.ID(granted.ID), RemainingTTLSeconds: remaining}}))
	g.must(nil, err)
	g.must(nil, r.Err)
	wantTTLFromNextLeader(remaining)
	g.must(nodes[(leader()+2)%3].client(t, "", "").KeepAliveOnce(t.Context(), granted.ID))
	wantTTLFromNextLeader(ttl)
}
