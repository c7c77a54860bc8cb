package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

func TestRestoredClusterIDDependsOnContent(t *testing.T) {
	t.Parallel()
	empty, leases := emptySnapshot(t), filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(leases, etcdDatabase(t, manyLeases()), 0o600); err != nil {
		t.Fatal(err)
	}
	clusterID := func(t *testing.T, engine string, o storage.RestoreOptions) string {
		c := memoryConfig(t)
		c.InitialCluster = c.Name + "=" + c.AdvertisePeerURLs[0].String() + ",other=http://other.test:2380"
		c.StorageEngine, o.HashCheck = engine, etcdsnap.HashIfPresent
		if err := storage.Restore(t.Context(), c, o); err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Open(disk.OS(), c.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		return d.Metadata().ClusterID
	}
	with := func(name, file string, quota int64) storage.RestoreOptions {
		info := state.KeyspaceInfo{
			ID: state.KeyspaceID(engine.FirstKeyspacePrefix), Name: name, Settings: state.KeyspaceSettings{QuotaBytes: quota},
		}
		return storage.RestoreOptions{
			SnapshotPath: empty, AdditionalKeyspaces: []storage.RestoredKeyspace{{Info: info, SnapshotPath: file}},
		}
	}
	seen := map[string]string{}
	for name, o := range map[string]storage.RestoreOptions{
		"empty":             {SnapshotPath: empty},
		"other data":        {SnapshotPath: leases},
		"bump":              {SnapshotPath: empty, RevisionBumpAmount: 5},
		"keyspace":          with("a", empty, 0),
		"keyspace name":     with("b", empty, 0),
		"keyspace data":     with("a", leases, 0),
		"keyspace settings": with("a", empty, 1<<20),
	} {
		id := clusterID(t, "memory", o)
		if other, ok := seen[id]; ok {
			t.Errorf("%q and %q have the same cluster ID", name, other)
		}
		seen[id] = name
	}
	eachEngine(t, func(t *testing.T, engine string) {
		if id := clusterID(t, engine, with("a", leases, 0)); seen[id] != "keyspace data" {
			t.Errorf("the same data gives another cluster ID, %s", id)
		}
	})
}

func TestEachRestoreOfASingleMemberIsANewCluster(t *testing.T) {
	t.Parallel()
	var ids [2]string
	for i := range ids {
		c := memoryConfig(t)
		if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: emptySnapshot(t)}); err != nil {
			t.Fatal(err)
		}
		m, err := datadir.ReadMetadata(disk.OS(), c.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		ids[i] = m.ClusterID
	}
	if ids[0] == ids[1] {
		t.Errorf("both clusters have the ID %s, so the first one's peers could overwrite the second", ids[0])
	}
}

// If the first member of a restored cluster loses its data, it derives a different cluster ID from its flags
// than the restore did. Requests from the other members must still stop it.
func TestEmptyFirstMemberOfRestoredCluster(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	first, second := configs[0], configs[1]
	first.InitialCluster = first.Name + "=" + first.AdvertisePeerURLs[0].String()
	second.InitialCluster = first.InitialCluster + "," + second.Name + "=" + second.AdvertisePeerURLs[0].String()
	second.InitialClusterState = "existing"
	if err := storage.Restore(t.Context(), first, storage.RestoreOptions{SnapshotPath: emptySnapshot(t)}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	restored := startReady(t, first)[0]
	if _, err := clientOf(t, first.ListenClientURLs[0].Host).MemberAdd(ctx, []string{second.AdvertisePeerURLs[0].String()}); err != nil {
		t.Fatal(err)
	}
	startReady(t, second)
	stopAndWipe(t, restored)
	empty, err := Start(ctx, first)
	if err == nil { // On a busy machine, the peers' requests may arrive after Start has returned.
		err = errors.Join(empty.Wait(ctx), empty.Stop(ctx))
	}
	wantDataLostError(t, err)
}

// The change archiver assumes that a cluster was restored if the cluster's start time is later than the last
// archived record. So adding or restarting a member must not change that start time.
func TestAgeOfTheCluster(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	first, second := configs[0], configs[1]
	first.InitialCluster = first.Name + "=" + first.AdvertisePeerURLs[0].String()
	second.InitialCluster, second.InitialClusterState =
		first.InitialCluster+","+second.Name+"="+second.AdvertisePeerURLs[0].String(), "existing"
	if err := storage.Restore(t.Context(), first, storage.RestoreOptions{SnapshotPath: emptySnapshot(t)}); err != nil {
		t.Fatal(err)
	}
	begin := time.Now().UnixMilli()
	n := startReady(t, first)[0]
	since := n.dataDir.Metadata().ClusterStartUnixMillis
	if since < begin {
		t.Errorf("the restored cluster exists since %d, but has first started at %d", since, begin)
	}
	if _, err := clientOf(t, first.ListenClientURLs[0].Host).
		MemberAddAsLearner(t.Context(), []string{second.AdvertisePeerURLs[0].String()}); err != nil {
		t.Fatal(err)
	}
	if got := startReady(t, second)[0].dataDir.Metadata().ClusterStartUnixMillis; got != since {
		t.Errorf("the new member has %d, want %d", got, since)
	}
	for _, first.ForceNewCluster = range []bool{false, true} {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		n = startReady(t, first)[0]
		if got := n.dataDir.Metadata().ClusterStartUnixMillis; (got > since) != first.ForceNewCluster {
			t.Errorf("after a start with --force-new-cluster=%t, %d has become %d", first.ForceNewCluster, since, got)
		}
	}
}
