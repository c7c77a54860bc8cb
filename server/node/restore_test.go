package node

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// emptySnapshot returns the path of a snapshot of a store without any write.
func emptySnapshot(t *testing.T) string {
	t.Helper()
	e, err := memory.Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, Group: group})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := m.Bootstrap(7, []state.Member{{ID: 1, PeerURLs: []string{"http://a:1"}}}); err != nil {
		t.Fatal(err)
	}
	snap, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Close()
	tmp, err := etcdsnap.NewStreamer(t.Context(), snap)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := tmp.Stream(t.Context(), func(chunk []byte, _ int64) error { b.Write(chunk); return nil }); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(name, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func memoryConfig(t *testing.T) config.Config {
	c := baseConfig()
	c.StorageEngine, c.DataDir = config.EngineMemory, filepath.Join(t.TempDir(), "data")
	local := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.ListenClientURLs, c.ListenPeerURLs = local, local
	return c
}

// After an interrupted restore, no member starts on the data directory, but another restore succeeds.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	c, file := memoryConfig(t), emptySnapshot(t)
	d, err := datadir.Open(disk.OS(), c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	err = d.WriteMetadata(datadir.MemberMetadata{
		FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: config.EngineMemory, ClusterID: "1",
		MemberID: "1", RestoreInProgress: true,
	})
	if err := errors.Join(err, os.Mkdir(filepath.Join(c.DataDir, "engine"), 0o700), d.Close()); err != nil {
		t.Fatal(err)
	}
	var exitErr *exit.Error
	if _, err := Start(t.Context(), c); !errors.As(err, &exitErr) || exitErr.Code != exit.DataCorrupt ||
		!strings.Contains(err.Error(), "a restore into the data dir") {
		t.Fatalf("a member starts on half a restore: %v", err)
	}
	if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); !errors.As(err, &exitErr) ||
		exitErr.Code != exit.WrongDataDir {
		t.Errorf("a restore over a member's data: %v", err)
	}
}

// A restore that is killed while it first writes the MARKER file can be retried.
func TestRestoreInterruptedWhileWritingMarker(t *testing.T) {
	c, file := memoryConfig(t), emptySnapshot(t)
	left := filepath.Join(c.DataDir, "MARKER.new")
	if err := errors.Join(os.MkdirAll(c.DataDir, 0o700), os.WriteFile(left, []byte("{"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("half a marker is left: %v", err)
	}
}

// A failed restore leaves the data directory empty.
func TestRestoreFails(t *testing.T) {
	c, file := memoryConfig(t), emptySnapshot(t)
	if err := os.MkdirAll(filepath.Join(c.DataDir, "lost+found"), 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := storage.Restore(ctx, c, storage.RestoreOptions{SnapshotPath: file}); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled restore ends with %v", err)
	}
	names, err := os.ReadDir(c.DataDir)
	if err != nil || len(names) != 1 || names[0].Name() != "lost+found" {
		t.Errorf("the data dir holds %v: %v", names, err)
	}
	if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); err != nil {
		t.Error(err)
	}
}

func TestTmpIsClearedAtStart(t *testing.T) {
	t.Parallel()
	c := memoryConfig(t)
	n, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	left := filepath.Join(c.DataDir, "tmp", "snapshot-1.db")
	if err := errors.Join(os.MkdirAll(filepath.Dir(left), 0o700), os.WriteFile(left, nil, 0o600), n.Stop(t.Context())); err != nil {
		t.Fatal(err)
	}
	if n, err = Start(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	defer n.Stop(t.Context())
	if _, err := os.Stat(left); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a snapshot of an earlier run is left: %v", err)
	}
}

// A keyspace that is missing from a backup is recreated after the restore. Its clients watch from revisions
// that it had before, and must get a compaction error instead of waiting for them.
func TestKeyspaceMissingFromBackup(t *testing.T) {
	t.Parallel()
	file := emptySnapshot(t)
	kept := storage.RestoredKeyspace{SnapshotPath: file, Info: state.KeyspaceInfo{ID: 1 << 17, Name: "kept"}}
	for name, restored := range map[string][]storage.RestoredKeyspace{"no other keyspaces": nil, "another keyspace": {kept}} {
		t.Run(name, func(t *testing.T) {
			c := defaultConfig(t)
			c.KeyspaceDomain = keyspaceDomain
			if err := storage.Restore(t.Context(), c,
				storage.RestoreOptions{SnapshotPath: file, RevisionBumpAmount: 10_000, AdditionalKeyspaces: restored}); err != nil {
				t.Fatal(err)
			}
			n := startReady(t, c)[0]
			createKeyspaces(t, n, "lost")
			client := clientFor(t, n, "lost."+keyspaceDomain)
			put, err := client.Put(t.Context(), "k", "v")
			if err != nil || put.Header.Revision <= 10_000 {
				t.Fatalf("the next revision is %+v, %v", put, err)
			}
			if r := <-client.Watch(t.Context(), "", clientv3.WithPrefix(),
				clientv3.WithRev(5_001)); !errors.Is(r.Err(), rpctypes.ErrCompacted) {
				t.Errorf("the watcher gets %+v, %v", r, r.Err())
			}
			// A lower ID may have belonged to a lost keyspace.
			if id := n.firstGroupDriver.Machine().KeyspaceByName("lost").ID(); restored != nil && id < kept.Info.ID+1_000 {
				t.Errorf("the keyspace has the ID %d", id)
			}
		})
	}
}

// An import after a restore keeps the revisions and history of its file. To bring back a keyspace that
// clients already know, create it and restore it in place, so that its revisions do not go backwards.
func TestImportIntoARestoredCluster(t *testing.T) {
	t.Parallel()
	from := startWithKeyspaces(t, "a")
	client := clientFor(t, from, "a."+keyspaceDomain)
	for _, value := range []string{"1", "2", "3"} {
		if _, err := client.Put(t.Context(), "k", value); err != nil {
			t.Fatal(err)
		}
	}
	file := exported(t, from, "a")
	c := defaultConfig(t)
	c.KeyspaceDomain = keyspaceDomain
	if err := storage.Restore(t.Context(), c,
		storage.RestoreOptions{SnapshotPath: emptySnapshot(t), RevisionBumpAmount: 10_000}); err != nil {
		t.Fatal(err)
	}
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "lost")
	for name, restore := range map[string]bool{"new": false, "lost": true} {
		if err := sendFile(t, n, &metastorepb.KeyspaceImportRequest{Name: name, Restore: restore}, file); err != nil {
			t.Fatal(err)
		}
	}
	old, err := clientFor(t, n, "new."+keyspaceDomain).Get(t.Context(), "k", clientv3.WithRev(3))
	if err != nil || old.Header.Revision != 4 || len(old.Kvs) != 1 || string(old.Kvs[0].Value) != "2" {
		t.Errorf("an old value after the import: %v, %v", old, err)
	}
	now, err := clientFor(t, n, "lost."+keyspaceDomain).Get(t.Context(), "k")
	if err != nil || now.Header.Revision <= 10_000 || len(now.Kvs) != 1 || string(now.Kvs[0].Value) != "3" {
		t.Errorf("a lost keyspace after its restore: %v, %v", now, err)
	}
}
