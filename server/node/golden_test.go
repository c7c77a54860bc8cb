package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/tools/check"
)

// Golden data directories test backward compatibility. One set was written at each feature level, by the
// first version that supported that level, and later versions must open all of them. goldenDir holds a tar
// file of each directory, named level-engine-kind (the earliest are named after their version), and the
// member's expected responses as JSON. "make golden" writes the directories for the newest level.
const (
	goldenDir      = "testdata/golden"
	goldenMaxBytes = 100_000
)

var writeGolden = flag.Bool("golden.write", false, "write the golden data dirs of the newest level")

// goldenKinds lists the states in which golden data directories were captured: after a graceful shutdown,
// after a kill with unapplied WAL entries, and after receiving a snapshot.
var goldenKinds = []string{"closed", "killed", "received"}

// golden holds the data that a member is expected to read from a golden data directory.
type golden struct {
	Version, Engine string
	Level           state.FeatureLevel `json:",omitempty"` // Level is omitted for the first feature level.
	goldenStore
	ClusterID      uint64
	ClusterVersion string
	Members        []state.Member
	Removed        []uint64
	Alarms         []*pb.AlarmMember
	Keyspaces      []goldenKeyspace `json:",omitempty"`
	// Retired holds the soft-deleted keyspaces. For those outside the first Raft group, it has only the
	// metadata.
	Retired []goldenKeyspace `json:",omitempty"`
	// Placed holds the keyspaces in groups other than the first.
	Placed []check.KeyspaceReport `json:",omitempty"`
	// DeletedAt is the newest revision of the deleted keyspace, or 0 below FeatureLevelHostedControlPlanes.
	DeletedAt int64 `json:",omitempty"`
}

// goldenStore is the expected content of one keyspace.
type goldenStore struct {
	Revision, CompactRevision int64
	Revisions                 []goldenRevision
	Events                    []goldenEvents
	Leases                    []goldenLease
	AuthEnabled               bool
	AuthRevision              uint64
	Users                     []*authpb.User
	Roles                     []*authpb.Role
	Replication               *state.Replication `json:",omitempty"`
}

// goldenKeyspace is the expected state of a keyspace other than the default one.
type goldenKeyspace struct {
	Info goldenKeyspaceInfo
	goldenStore
}

// goldenKeyspaceInfo is state.KeyspaceInfo with the field names of the recorded JSON files, which never change.
type goldenKeyspaceInfo struct {
	ID           state.KeyspaceID
	Name         string
	Filling      bool
	Group        state.GroupID
	From, Origin state.KeyspaceID
	TermBase     uint64
	Frozen       state.KeyspaceID
	Settings     goldenSettings
	DeletedAt    int64
}

type goldenSettings struct {
	QuotaBytes, RequestsPerSecond, Watchers, HistorySeconds int64
	ClientCA                                                []byte
	QuotaProtection                                         int64 `json:",omitempty"`
}

func recordInfo(k *state.Keyspace) goldenKeyspaceInfo {
	i, s := k.Info(), k.Info().Settings
	return goldenKeyspaceInfo{
		i.ID, i.Name, i.Importing, i.Group, i.ReplacesID, i.OriginalID, i.RaftTermOffset, i.FrozenForTargetID,
		goldenSettings{s.QuotaBytes, s.RequestsPerSecond, s.MaxWatchers, s.HistoryRetentionSeconds, s.ClientCA, s.QuotaProtection},
		i.DeletedAtUnixMillis,
	}
}

type goldenRevision struct {
	Revision int64
	Hash     uint32
	KVs      []*mvccpb.KeyValue
}

type goldenEvents struct {
	Revision int64
	Events   []*mvccpb.Event
}

type goldenLease struct {
	ID, GrantedTTL int64
	Keys           [][]byte
	RemainingTTL   int64 `json:",omitempty"`
}

// record reads all data from a member's state machine. rev is the newest revision of the default keyspace to
// read; 0 reads all revisions.
func record(t *testing.T, m *state.Machine, rev int64, removed []uint64) golden {
	t.Helper()
	g := golden{goldenStore: recordStore(t, m.Keyspace, rev), ClusterID: m.ClusterID(), ClusterVersion: m.ClusterVersion()}
	if l := m.FeatureLevel(); l != state.FeatureLevelInitial {
		g.Level = l
	}
	g.Members, g.Alarms = m.Members(), m.Alarms()
	for _, id := range removed {
		if m.IsMemberRemoved(id) {
			g.Removed = append(g.Removed, id)
		}
	}
	for _, k := range m.Keyspaces() {
		if k.IsServable() {
			g.Keyspaces = append(g.Keyspaces, goldenKeyspace{recordInfo(k), recordStore(t, k, 0)})
		}
	}
	for _, k := range m.SoftDeletedKeyspaces() {
		retired := goldenKeyspace{Info: recordInfo(k)}
		if k.HasKeyStore() {
			retired.goldenStore = recordStore(t, k, 0)
		}
		g.Retired = append(g.Retired, retired)
	}
	g.DeletedAt = m.LastRevOfDeletedKeyspace("deleted")
	return g
}

func recordStore(t *testing.T, k *state.Keyspace, rev int64) goldenStore {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	kv := k.KV()
	if rev == 0 {
		rev = kv.Rev()
	}
	g := goldenStore{Revision: rev, CompactRevision: kv.CompactRev()}
	for at := g.CompactRevision; at <= rev; at += max((rev-at+1)/3, 1) {
		found, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: at})
		check(err)
		hash, _, _, err := kv.HashKV(at)
		check(err)
		g.Revisions = append(g.Revisions, goldenRevision{at, hash, found.KVs})
	}
	for from := g.CompactRevision; from <= rev; {
		var err error
		from, err = kv.History(from, rev, 64<<10, mvcc.NoRevisionSizeLimit,
			mvcc.HistoryFilter{NeedsPrevKV: mvcc.PrevKVForAllKeys}, func(at int64, events []*mvccpb.Event) error {
				g.Events = append(g.Events, goldenEvents{at, events})
				return nil
			})
		check(err)
	}
	leases := k.Leases()
	for _, id := range leases.ListIDs() {
		l, _ := leases.Lookup(id)
		g.Leases = append(g.Leases, goldenLease{int64(id), l.TTLSeconds, leases.AttachedKeys(id), l.RemainingTTLSeconds})
	}
	users := k.Auth()
	g.AuthEnabled, g.AuthRevision, g.Users, g.Roles = users.Enabled(), users.Revision(), users.Users(), users.Roles()
	if r := k.Replication(); r.Version != 0 {
		g.Replication = r
	}
	return g
}

func (g golden) text(t *testing.T) []byte {
	t.Helper()
	b, err := json.MarshalIndent(g, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return append(b, '\n')
}

// same fails the test unless g equals want, and reports the first line that differs.
func (g golden) same(t *testing.T, want golden) {
	t.Helper()
	got, wanted := g.text(t), want.text(t)
	if bytes.Equal(got, wanted) {
		return
	}
	if diff := diffContent(strings.Split(string(got), "\n"), strings.Split(string(wanted), "\n")); diff != "" {
		t.Error(diff)
	}
}

// goldenConfig returns the configuration of the member that owns the golden directories.
func goldenConfig(engine, dir string) config.Config {
	c := singleMemberConfig(engine, dir)
	c.MaxLearners, c.KeyspaceDomain = 3, keyspaceDomain
	return c
}

func (n *Node) client(t *testing.T, user, password string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{n.servers.ClientAddress().String()}, Context: t.Context(), Logger: zap.NewNop(),
		Username: user, Password: password,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// This version must read the same data from every golden directory as the version that wrote it, must be able
// to write to it, and must have both old and new data after a restart. TestGolden opens the directories left
// by a kill at the first release and at the newest level. TestSoakGolden opens the rest.
func TestGolden(t *testing.T) {
	t.Parallel()
	testGoldenDirs(t, isGoldenSample)
}

func TestSoakGolden(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testGoldenDirs(t, func(version, kind string) bool { return !isGoldenSample(version, kind) })
}

func isGoldenSample(version, kind string) bool {
	return kind == "killed" && (version == "v0.1.0" || version == fmt.Sprintf("level%d", state.MaxSupportedFeatureLevel))
}

func testGoldenDirs(t *testing.T, selected func(version, kind string) bool) {
	for _, engine := range builtEngines() {
		for _, kind := range goldenKinds {
			suffix := "-" + engine + "-" + kind + ".tar.gz"
			dirs, err := filepath.Glob(filepath.Join(goldenDir, "*"+suffix))
			if err != nil || len(dirs) == 0 {
				t.Errorf("no golden data dir of the %s engine that was %s: %v", engine, kind, err)
			}
			for _, packed := range dirs {
				if !selected(strings.TrimSuffix(filepath.Base(packed), suffix), kind) {
					continue
				}
				t.Run(strings.TrimSuffix(filepath.Base(packed), ".tar.gz"), func(t *testing.T) { testGolden(t, packed, engine, kind) })
			}
		}
	}
}

func testGolden(t *testing.T, packed, engine, kind string) {
	t.Parallel()
	var want golden
	b, err := os.ReadFile(strings.TrimSuffix(packed, "-"+kind+".tar.gz") + ".json")
	if err := errors.Join(err, json.Unmarshal(b, &want)); err != nil {
		t.Fatal(err)
	}
	if len(want.Revisions) < 4 || len(want.Leases) < 3 || len(want.Users) < 2 || len(want.Roles) < 2 || !want.AuthEnabled ||
		len(want.Members) < 3 || len(want.Removed) < 1 || len(want.Alarms) < 1 || want.CompactRevision < 2 || want.Engine != engine {
		t.Fatalf("the answers are not complete: %d revisions, %d leases, %d users, %d roles, members %+v, alarms %v",
			len(want.Revisions), len(want.Leases), len(want.Users), len(want.Roles), want.Members, want.Alarms)
	}
	if want.Level >= state.FeatureLevelKeyspaces &&
		(len(want.Keyspaces) != 2 || len(want.Keyspaces[1].Events) < 5 || len(want.Keyspaces[1].Leases) < 2) {
		t.Fatalf("the answers about %d keyspaces are not complete", len(want.Keyspaces))
	}
	if want.Level >= state.FeatureLevelRaftGroups &&
		(len(want.Placed) != 2 || want.Placed[0].KeyCount < 2 || want.Placed[1].KeyCount < 2 || want.Placed[1].UserCount < 2) {
		t.Fatalf("the answers about other groups are not complete: %+v", want.Placed)
	}
	if want.Level >= state.FeatureLevelHostedControlPlanes && (want.DeletedAt < 10 || want.Keyspaces[0].Info.Settings.HistorySeconds == 0) {
		t.Fatalf("the answers about the history of keyspaces are not complete: %d, %+v", want.DeletedAt, want.Keyspaces[0].Info)
	}
	if want.Level >= state.FeatureLevelSoftDelete && (len(want.Retired) != 2 || want.Retired[1].Revision < 10) {
		t.Fatalf("the answers about deleted keyspaces are not complete: %+v", want.Retired)
	}
	if want.Level >= state.FeatureLevelLeaseCheckpoints &&
		!slices.ContainsFunc(want.Leases, func(l goldenLease) bool { return l.RemainingTTL > 0 }) {
		t.Fatalf("no lease has a checkpoint: %+v", want.Leases)
	}
	if want.Level >= state.FeatureLevelReplicas && want.Keyspaces[0].Replication == nil {
		t.Fatal("no keyspace has a replication state")
	}
	dir := filepath.Join(t.TempDir(), "data")
	untar(t, packed, dir)
	checkGolden(t, dir, kind, want)
	writeToGolden(t, dir, want)
}

// checkGolden compares the content of a golden data directory with want, before any member is started on it.
func checkGolden(t *testing.T, dir, kind string, want golden) {
	t.Helper()
	got := recordAfterRestart(t, dir, want.Removed)
	got.Version = want.Version
	got.same(t, want)
	r, err := check.Run(check.Options{DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if r.FlushedIndex <= 1 || kind == "killed" && r.FlushedIndex >= r.AppliedIndex {
		t.Errorf("not both engine and log hold a part: %+v", r)
	}
	for _, k := range want.Keyspaces {
		i := slices.IndexFunc(r.Keyspaces, func(c check.KeyspaceReport) bool { return c.Name == k.Info.Name })
		if i < 0 || r.Keyspaces[i].Revision != k.Revision || r.Keyspaces[i].UserCount != len(k.Users) {
			t.Errorf("the check reports %+v for the keyspace %s", r.Keyspaces, k.Info.Name)
		}
	}
}

// writeToGolden starts a member on a golden data directory, writes to it, and restarts it.
func writeToGolden(t *testing.T, dir string, want golden) {
	t.Helper()
	const key = "written/by/a/later/version"
	n, err := Start(t.Context(), goldenConfig(want.Engine, dir))
	if err != nil {
		t.Fatal(err)
	}
	<-n.Ready()
	n.sameAs(t, want)
	c := n.client(t, "root", "secret")
	if _, err := c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}); err != nil {
		t.Fatal(err)
	}
	put, err := c.Put(t.Context(), key, "new")
	if err != nil {
		t.Fatal(err)
	}
	if len(want.Keyspaces) > 0 {
		wantUnusedID(t, c, want.nextID())
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}

	if n, err = Start(t.Context(), goldenConfig(want.Engine, dir)); err != nil {
		t.Fatal(err)
	}
	<-n.Ready()
	want.Alarms = []*pb.AlarmMember{}
	n.sameAs(t, want)
	got, err := n.client(t, "reader", "secret").Get(t.Context(), key)
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "new" || got.Header.Revision != put.Header.Revision {
		t.Errorf("after a restart %s is %v, %v; it was written at revision %d", key, got, err, put.Header.Revision)
	}
	for _, k := range want.Retired {
		back, err := n.raftGroups.Catalog().UndeleteKeyspace(t.Context(), auth.Identity{User: "root"}, k.Info.ID, k.Info.Name)
		if err != nil || back.KV().Rev() < 10 || back.Auth().SnapshotUser("reader") == (auth.UserSnapshot{}) {
			t.Errorf("the keyspace %s comes back as %+v, %v", k.Info.Name, back, err)
		}
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// nextID returns the ID that the next new keyspace must get. The most recently created keyspace was deleted,
// so its ID appears nowhere in g and must be skipped.
func (g golden) nextID() uint32 {
	last := uint32(g.Keyspaces[len(g.Keyspaces)-1].Info.ID)
	for _, k := range g.Placed {
		last = max(last, k.ID)
	}
	for _, k := range g.Retired {
		last = max(last, uint32(k.Info.ID))
	}
	return last + 2
}

// wantUnusedID expects a new keyspace to get an ID that no deleted one had.
func wantUnusedID(t *testing.T, c *clientv3.Client, id uint32) {
	t.Helper()
	s := metastorepb.NewKeyspacesClient(c.ActiveConnection())
	r, err := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: "another"})
	if err != nil || r.Keyspace.Id != id || r.Keyspace.Keys != 0 {
		t.Fatalf("a new keyspace is %v, %v; want the ID %d", r, err, id)
	}
	if _, err := s.Delete(t.Context(), &metastorepb.KeyspaceDeleteRequest{Name: "another", Now: true}); err != nil {
		t.Fatal(err)
	}
}

// sameAs checks that the member's data equals want. Only the cluster version may be newer.
func (n *Node) sameAs(t *testing.T, want golden) {
	t.Helper()
	if err := n.firstGroupDriver.ReadBarrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := record(t, n.firstGroupDriver.Machine(), want.Revision, want.Removed)
	for _, k := range n.raftGroups.Keyspaces() {
		if k.Group() == state.FirstGroup {
			continue
		}
		if err := n.raftGroups.KeyspaceHandle(k).ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		c, err := check.ReadKeyspaceContent(k, 0)
		if err != nil {
			t.Fatal(err)
		}
		got.Placed = append(got.Placed,
			check.KeyspaceReport{Name: k.Info().Name, ID: uint32(k.ID()), GroupID: uint32(k.Group()), Content: c})
	}
	got.Version, got.Engine, got.ClusterVersion = want.Version, want.Engine, want.ClusterVersion
	if len(got.Alarms) == 0 {
		got.Alarms = []*pb.AlarmMember{}
	}
	got.same(t, want)
}

// TestWriteGolden writes the golden data directories that TestGolden reads in later versions.
func TestWriteGolden(t *testing.T) {
	if !*writeGolden {
		t.Skip("make golden runs this")
	}
	for _, engine := range builtEngines() {
		base := t.TempDir()
		closed := filepath.Join(base, "closed")
		n, err := Start(t.Context(), goldenConfig(engine, closed))
		if err != nil {
			t.Fatal(err)
		}
		removed := fillGolden(t, n)
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n, err = Start(t.Context(), goldenConfig(engine, closed)); err != nil {
			t.Fatal(err)
		}
		fillRest(t, n)
		if err := os.CopyFS(filepath.Join(base, "killed"), os.DirFS(closed)); err != nil {
			t.Fatal(err)
		}
		if err := n.Stop(context.Background()); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(filepath.Join(base, "received"), os.DirFS(closed)); err != nil {
			t.Fatal(err)
		}
		receiveSnapshot(t, goldenConfig(engine, filepath.Join(base, "received")))
		name := filepath.Join(goldenDir, fmt.Sprintf("level%d-%s", state.MaxSupportedFeatureLevel, engine))
		writeNewFile(t, name+".json", recordAfterRestart(t, closed, removed).text(t))
		for _, kind := range goldenKinds {
			writeNewFile(t, name+"-"+kind+".tar.gz", tarOf(t, filepath.Join(base, kind)))
		}
	}
}

// recordAfterRestart returns the responses after a restart. Before a restart, a member that has compacted
// reports a different hash for the compacted revision.
func recordAfterRestart(t *testing.T, dir string, removed []uint64) (g golden) {
	t.Helper()
	r, err := check.Run(check.Options{DataDir: dir, OnCheckPassed: func(m *state.Machine) error {
		g = record(t, m, 0, removed)
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	g.Version, g.Engine = rpc.Version, r.StorageEngine
	for _, placed := range r.Keyspaces {
		if placed.GroupID != 0 {
			g.Placed = append(g.Placed, placed)
		}
	}
	return g
}
