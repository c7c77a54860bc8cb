package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/test/system/member"
)

const keyspaceFlag, keyspaceDomain = "--keyspace-domain=stores.test", "stores.test"

// keyspaceClient returns a client that connects to one member under a keyspace's host name.
func keyspaceClient(t *testing.T, name string, m *member.Member) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + name + "." + keyspaceDomain}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", m.ClientAddr)
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// mustKeyspace runs a metastore keyspace subcommand that must succeed.
func mustKeyspace(t *testing.T, m *member.Member, args ...string) string {
	t.Helper()
	out, errs, code := subcommands{t, []string{"keyspace", "--endpoints=" + m.ClientURL()}}.run(args...)
	if code != 0 {
		t.Fatalf("keyspace %q ends with %d: %s", args, code, errs)
	}
	return out
}

// summarizeKeyspace summarizes the contents of a keyspace on a member.
func summarizeKeyspace(t *testing.T, name string, m *member.Member) string {
	t.Helper()
	c := keyspaceClient(t, name, m)
	r, err := c.Get(member.ContextWithTimeout(t, member.RequestTimeout), "\x00", clientv3.WithFromKey())
	if err != nil {
		t.Fatal(err)
	}
	h, err := c.HashKV(member.ContextWithTimeout(t, member.RequestTimeout), "http://"+name+"."+keyspaceDomain, 0)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("revision %d, %d keys, hash %d, compacted to %d", r.Header.Revision, r.Count, h.Hash, h.CompactRevision)
}

// A backup of a whole cluster restores all keyspaces on every member of a new cluster. A backup with a
// corrupt keyspace is rejected.
func TestSoakBackupRestoresKeyspaces(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := member.StartCluster(t, engine, 1, keyspaceFlag)[0]
		fillHistory(t, member.Connect(t, m), 50)
		want := map[string]string{}
		for i, name := range []string{"tenant-a", "tenant-b"} {
			mustKeyspace(t, m, "create", name, fmt.Sprintf("--watchers=%d", 100+i))
			fillHistory(t, keyspaceClient(t, name, m), 100*(i+1))
			want[name] = summarizeKeyspace(t, name, m)
		}
		dest := t.TempDir()
		taken := mustBackup(t, "take", "all", "--to", dest, "--endpoints", m.ClientURL(), "--verify=restore-test").Manifest
		if taken.KeyspacesTar.KeyspaceCount != 2 {
			t.Fatalf("the manifest is %+v", taken)
		}
		restored := member.NewCluster(t, engine, 3, keyspaceFlag)
		for _, r := range restored {
			mustBackup(t, restoreArgs(r, "all", dest)...)
			r.Start()
		}
		for _, r := range restored {
			r.WaitServing()
			wantMatchesManifest(t, r, taken)
			for name, was := range want {
				if now := summarizeKeyspace(t, name, r); now != was {
					t.Errorf("%s: the keyspace %s has %s, it had %s", r.Name, name, now, was)
				}
			}
		}
		if out := mustKeyspace(t, restored[0], "get", "tenant-b"); !strings.Contains(out, "limit 101") {
			t.Errorf("the settings of tenant-b are\n%s", out)
		}
		wantKeyspacesWritable(t, restored)
		archives, err := filepath.Glob(filepath.Join(dest, "all", "keyspaces.tar*"))
		if err != nil || len(archives) != 1 {
			t.Fatalf("the archives are %v: %v", archives, err)
		}
		b, err := os.ReadFile(archives[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(archives[0], flipBit(b), 0o600); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, failure.Corrupt, "keyspaces.tar", "verify", "all", "--from", dest)
		wantRefused(t, failure.Corrupt, "keyspaces.tar", restoreArgs(member.New(t, "other", engine), "all", dest)...)
	})
}

// wantKeyspacesWritable checks that restored keyspaces accept writes, that new keyspaces can be created, and
// that all members have both after a restart.
func wantKeyspacesWritable(t *testing.T, members []*member.Member) {
	t.Helper()
	mustKeyspace(t, members[0], "create", "new")
	for _, name := range []string{"tenant-a", "new"} {
		if _, err := keyspaceClient(t, name, members[1]).
			Put(member.ContextWithTimeout(t, member.RequestTimeout), "later", name); err != nil {
			t.Fatal(err)
		}
	}
	members[2].Terminate()
	members[2].Start()
	members[2].WaitServing()
	for _, name := range []string{"tenant-a", "new"} {
		r, err := keyspaceClient(t, name, members[2]).Get(member.ContextWithTimeout(t, 10*time.Second), "later")
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != name {
			t.Errorf("after a restart the keyspace %s has %v: %v", name, r, err)
		}
	}
}

// A member without a quorum can still be backed up, including all keyspaces. Such a backup is not guaranteed
// to contain all acknowledged writes.
func TestSoakBackupWithoutQuorum(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 2, keyspaceFlag)
	mustKeyspace(t, members[0], "create", "tenant")
	mustKeyspace(t, members[1], "get", "tenant")
	members[0].Kill()
	if m := mustBackup(t, "take", "last", "--to", t.TempDir(), "--endpoints", members[1].ClientURL()).
		Manifest; m.KeyspacesTar.KeyspaceCount != 1 {
		t.Errorf("the manifest is %+v", m)
	}
	keyspaces := metastorepb.NewKeyspacesClient(member.Connect(t, members[1]).ActiveConnection())
	export, err := keyspaces.Export(member.ContextWithTimeout(t, member.RequestTimeout),
		&metastorepb.KeyspaceExportRequest{Name: "tenant", Linearizable: true})
	if err == nil {
		_, err = export.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("without a quorum, a linearizable export ends with %v", err)
	}
}

// The CA bundles together exceed gRPC's default receive limit.
func TestSoakLargeCABundlesAreListedAndBackedUp(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	const count = 66
	ca, err := os.ReadFile(filepath.Join(member.WriteCerts(t), "ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	settings := &metastorepb.KeyspaceSettings{ClientCa: bytes.Repeat(ca, metastorepb.MaxClientCABytes/len(ca))}
	m := member.StartCluster(t, "memory", 1, keyspaceFlag)[0]
	keyspaces := metastorepb.NewKeyspacesClient(member.Connect(t, m).ActiveConnection())
	for i := range count {
		if _, err := keyspaces.Create(t.Context(),
			&metastorepb.KeyspaceCreateRequest{Name: fmt.Sprint("tenant-", i), Settings: settings}); err != nil {
			t.Fatal(err)
		}
	}
	dest, restored := t.TempDir(), member.NewCluster(t, "memory", 1, keyspaceFlag)[0]
	mustBackup(t, "take", "all", "--to", dest, "--endpoints", m.ClientURL())
	mustBackup(t, restoreArgs(restored, "all", dest)...)
	restored.Start()
	restored.WaitServing()
	if got := strings.Count(mustKeyspace(t, restored, "list", "--json"),
		base64.StdEncoding.EncodeToString(settings.ClientCa)); got != count {
		t.Errorf("%d of %d restored keyspaces have their bundle", got, count)
	}
}
