package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// A member that finds an etcd data directory prints the command that migrates the data, and that command
// works.
func TestDataDirOfEtcd(t *testing.T) {
	t.Parallel()
	snapshot, err := os.ReadFile(unpack(t, filepath.Join("testdata", "etcd-v3.6.16.db.gz")))
	if err != nil {
		t.Fatal(err)
	}
	const sumBytes = 32 // etcd's database file lacks a snapshot's trailing checksum
	etcd := filepath.Join(t.TempDir(), "etcd")
	snapDir := filepath.Join(etcd, "member", "snap")
	if err := os.MkdirAll(snapDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(snapDir, "db"), snapshot[:len(snapshot)-sumBytes], 0o600); err != nil {
		t.Fatal(err)
	}
	m := member.New(t, "default", config.EngineMemory) // the printed command uses the default name
	fresh := m.Dir
	m.Dir = etcd
	m.Start()
	if code := m.WaitForExitCode(member.RequestTimeout); code != exit.WrongDataDir {
		t.Errorf("exit code %d, want %d", code, exit.WrongDataDir)
	}
	if names, err := os.ReadDir(etcd); err != nil || len(names) != 1 {
		t.Errorf("etcd's folder holds %v, %v", names, err)
	}
	_, last, _ := strings.Cut(m.Output.String(), "\nmetastore: ")
	_, advice, found := strings.Cut(last, ": metastore snapshot restore ")
	if !found {
		t.Fatalf("it names no command:\n%s", member.LastLines(m.Output.String(), 3))
	}
	m.Dir = fresh
	args := append([]string{"snapshot", "restore"}, strings.Fields(strings.Replace(advice, "NEW", fresh, 1))...)
	_, errs, code := command(t, append(args, "--storage-engine="+m.Engine, "--initial-cluster="+m.InitialCluster,
		"--initial-advertise-peer-urls=http://"+m.PeerAddr)...)
	if code != 0 {
		t.Fatalf("%q ends with %d: %s", args, code, errs)
	}
	m.Start()
	m.WaitServing()
	r, err := member.Connect(t, m).Get(member.ContextWithTimeout(t, 5*time.Second), "key/001")
	if err != nil || len(r.Kvs) != 1 {
		t.Errorf("etcd's key: %v, %v", r, err)
	}
}

// The database of a real etcd is refused while it lacks writes that are in the WAL, and accepted
// after etcd has replayed them and shut down.
func TestTakeOverAfterCrashOfEtcd(t *testing.T) {
	t.Parallel()
	dir, peer := filepath.Join(t.TempDir(), "etcd"), freeport.On("127.0.0.1")
	db := filepath.Join(dir, "member", "snap", "db")
	takeOver := func() (string, int) {
		_, errs, code := command(t, "snapshot", "restore", db, "--skip-hash-check", "--storage-engine=memory",
			"--data-dir="+filepath.Join(t.TempDir(), "new"))
		return errs, code
	}
	startEtcd(t, dir, peer).stop()
	stale, err := os.ReadFile(db)
	if err != nil {
		t.Fatal(err)
	}
	e := startEtcd(t, dir, peer)
	if _, err := e.client3.Put(member.ContextWithTimeout(t, time.Minute), "k", "v"); err != nil {
		t.Fatal(err)
	}
	e.stop()
	if err := os.WriteFile(db, stale, 0o600); err != nil { // as if etcd was killed before it committed the put
		t.Fatal(err)
	}
	if errs, code := takeOver(); code == 0 || !strings.Contains(errs, "WAL has 1 writes") {
		t.Errorf("after a crash: exit code %d: %s", code, errs)
	}
	e = startEtcd(t, dir, peer)
	if _, err := e.client3.Put(member.ContextWithTimeout(t, time.Minute), "k", "v", clientv3.WithLease(1)); err == nil {
		t.Fatal("a put with an unknown lease succeeded") // the failed put is in the WAL, but changes nothing
	}
	e.stop()
	if errs, code := takeOver(); code != 0 {
		t.Errorf("after a graceful shutdown: exit code %d: %s", code, errs)
	}
}
