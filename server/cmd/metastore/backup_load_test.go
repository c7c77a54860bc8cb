package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

// With this domain, 127.0.0.1 is the address of the keyspace "127", and localhost routes to the default
// keyspace. Commands can therefore reach both without DNS.
const addressDomain, atAddress = "--keyspace-domain=0.0.1", "127"

// startWithAddress starts a member with the keyspace "127". own is that keyspace's URL, and admin is the
// default keyspace's.
func startWithAddress(t *testing.T, engine string) (m *member.Member, own, admin string) {
	t.Helper()
	m = member.NewCluster(t, engine, 1, addressDomain)[0]
	m.Start()
	own, admin = m.ClientURL(), "http://localhost"+m.ClientAddr[len("127.0.0.1"):]
	member.Eventually(t, member.RequestTimeout, func() error {
		if _, errs, code := command(t, "keyspace", "create", atAddress, "--endpoints="+admin); code != 0 {
			return errors.New(errs)
		}
		return nil
	})
	return m, own, admin
}

// wantValue checks the value of the test key.
func wantValue(t *testing.T, c *clientv3.Client, want string) {
	t.Helper()
	r, err := c.Get(member.ContextWithTimeout(t, member.RequestTimeout), "k")
	if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != want {
		t.Errorf("got %v, %v; want %s", r, err, want)
	}
}

// Any keyspace of a backup can replace the contents of a running keyspace.
func TestBackupIsLoadedIntoAKeyspace(t *testing.T) {
	t.Parallel()
	m, own, admin := startWithAddress(t, member.StorageEngines()[0])
	c := member.Connect(t, m)
	put := func(value string) {
		t.Helper()
		if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", value); err != nil {
			t.Fatal(err)
		}
	}
	put("old")
	dest := t.TempDir()
	mustBackup(t, "take", "all", "--to", dest, "--endpoints", admin)
	snapshot := filepath.Join(dest, "k.db")
	if out, errs, code := command(t, "keyspace", "export", atAddress, snapshot, "--endpoints="+admin); code != 0 {
		t.Fatal(out, errs)
	}
	before := int64(0)
	for i, args := range [][]string{{"all"}, {"all"}, {"all", "--keyspace=" + atAddress}, {"k.db", "--etcd-snapshot"}} {
		put(fmt.Sprint("new ", i))
		r := mustBackup(t, append([]string{"load", "--from", dest, "--endpoints", own}, args...)...)
		if r.Revision <= before || (r.Manifest == nil) != (len(args) == 2 && args[1] == "--etcd-snapshot") {
			t.Errorf("%q: the result is %+v after revision %d", args, r, before)
		}
		before = r.Revision
		wantValue(t, c, "old")
	}
	put("new")
	load := func(args ...string) []string {
		return append([]string{"load", "--from", dest, "--endpoints", own}, args...)
	}
	wantRefused(t, failure.NotFound, "use --keyspace to select one of: default, 127", load("all", "--keyspace=other")...)
	wantRefused(t, failure.NotFound, `backup "none" not found`, load("none")...)
	wantRefused(t, failure.InvalidArgument, "--etcd-snapshot", load("k.db", "--etcd-snapshot", "--keyspace=a")...)
	wantRefused(t, failure.InvalidArgument, "this endpoint serves the default keyspace", "load", "all", "--from", dest,
		"--endpoints", admin, "--keyspace="+atAddress)
	archives, err := filepath.Glob(filepath.Join(dest, "all", "*.zst"))
	if err != nil || len(archives) != 2 {
		t.Fatal(archives, err)
	}
	for _, file := range append(archives, snapshot) { // corruption in any object must be detected
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, flipBit(b), 0o600); err != nil {
			t.Fatal(err)
		}
		if file == snapshot {
			wantRefused(t, failure.Corrupt, "", load("k.db", "--etcd-snapshot")...)
		} else {
			wantRefused(t, failure.Corrupt, "is corrupt", load("all")...)
		}
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantValue(t, c, "new")
	if out, errs, code := command(t, "keyspace", "restore", atAddress, snapshot, "--endpoints="+own); code != 0 {
		t.Fatal(out, errs)
	}
	wantValue(t, c, "old")
}

// The backup of a cluster that had no keyspaces yet does not stand in for a tenant's data.
func TestLoadReadsDefaultKeyspaceOfAClusterOnlyOnRequest(t *testing.T) {
	t.Parallel()
	early := member.StartCluster(t, config.EngineMemory, 1)[0]
	if _, err := member.Connect(t, early).Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "default"); err != nil {
		t.Fatal(err)
	}
	dest := t.TempDir()
	mustBackup(t, "take", "early", "--to", dest, "--endpoints", early.ClientURL())
	m, own, _ := startWithAddress(t, config.EngineMemory)
	load := []string{"load", "early", "--from", dest, "--endpoints", own}
	wantRefused(t, failure.NotFound, "use --keyspace to select one of: default", load...)
	mustBackup(t, append(load, "--keyspace=default")...)
	wantValue(t, member.Connect(t, m), "default")
}

// A member that responds slowly does not make a load fail.
func TestLoadWaitsForASlowMember(t *testing.T) {
	t.Parallel()
	m, own, _ := startWithAddress(t, config.EngineMemory)
	dest := t.TempDir()
	mustBackup(t, "take", "own", "--to", dest, "--endpoints", own)
	slow := newStallingProxy(t, m.ClientAddr, 0, false)
	p := startBackup(t, "load", "own", "--from", dest, "--endpoints", "http://"+slow.address)
	member.Eventually(t, member.RequestTimeout, func() error {
		if out := p.out.String(); !strings.Contains(out, "retrying with a longer timeout") {
			return errors.New(out)
		}
		return nil
	})
	slow.release()
	if r, code := p.result(t); code != 0 {
		t.Errorf("it ends with %d, %+v", code, r)
	}
}

// stallingRelay returns the URL of a proxy for an address. Each connection forwards only the client's first
// passedBytes bytes, and discards the rest.
func stallingRelay(t *testing.T, to string, passedBytes int64) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	carry := func(client net.Conn) { // any error closes the connection
		defer client.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer server.Close()
		defer context.AfterFunc(t.Context(), func() { _ = client.Close() })()
		running.Go(func() { _, _ = io.Copy(client, server) })
		_, _ = io.CopyN(server, client, passedBytes)
		_, _ = io.Copy(io.Discard, client)
	}
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { carry(client) })
		}
	})
	return "http://" + l.Addr().String()
}

// A killed load leaves the keyspace unchanged, and can be retried immediately.
func TestSoakKilledLoadIsRepeated(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	m, own, admin := startWithAddress(t, member.StorageEngines()[0])
	c := member.Connect(t, m)
	for i := range 16 {
		if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), fmt.Sprint("large ", i),
			string(make([]byte, 1<<20))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "old"); err != nil {
		t.Fatal(err)
	}
	dest := t.TempDir()
	mustBackup(t, "take", "all", "--to", dest, "--endpoints", admin)
	if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "new"); err != nil {
		t.Fatal(err)
	}
	// The file has 16 MiB, so the load cannot finish before it is killed.
	killed := member.Command("backup", "load", "all", "--from", dest, "--endpoints", stallingRelay(t, m.ClientAddr, 8<<20))
	if err := killed.Start(); err != nil {
		t.Fatal(err)
	}
	member.Eventually(t, member.RequestTimeout, func() error {
		if files, err := filepath.Glob(filepath.Join(m.Dir, "*", "import-*.db")); err != nil || len(files) == 0 {
			return fmt.Errorf("the member gets no file: %v", err)
		}
		return nil
	})
	if err := killed.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = killed.Wait() // the process was killed, so Wait returns an error
	wantValue(t, c, "new")
	mustBackup(t, "load", "all", "--from", dest, "--endpoints", own)
	wantValue(t, c, "old")
}
