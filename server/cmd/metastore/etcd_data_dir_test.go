package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/test/system/member"
)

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
