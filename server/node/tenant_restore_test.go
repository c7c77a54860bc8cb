package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// restoreAt restores a keyspace through the client's endpoint.
func restoreAt(
	ctx context.Context, c *clientv3.Client, r *metastorepb.KeyspaceImportRequest, file []byte,
) (*metastorepb.KeyspaceImportResponse, error) {
	s, err := metastorepb.NewKeyspacesClient(c.ActiveConnection()).Import(ctx)
	for more := true; err == nil && more; more = len(file) > 0 {
		r.Blob = file[:min(len(file), 64<<10)]
		file = file[len(r.Blob):]
		err = s.Send(r)
		r = &metastorepb.KeyspaceImportRequest{}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return s.CloseAndRecv()
}

// loginAt returns a client that is authenticated as user at a host name.
func loginAt(t *testing.T, n *Node, host, user string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + host + ":2379"}, Username: user, Password: "pw", DialTimeout: 30 * time.Second,
		DialOptions: []grpc.DialOption{dialTo(n)}, Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // A close error does not matter after the test.
	return c
}

// enableAuth creates the users root and guest, who has no permissions, and enables authentication.
func enableAuth(t *testing.T, c *clientv3.Client) {
	t.Helper()
	_, err1 := c.UserAdd(t.Context(), "guest", "pw")
	_, err2 := c.UserAdd(t.Context(), "root", "pw")
	_, err3 := c.UserGrantRole(t.Context(), "root", "root")
	_, err4 := c.AuthEnable(t.Context())
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		t.Fatal(err)
	}
}

func value(t *testing.T, c *clientv3.Client, key string) string {
	t.Helper()
	r, err := c.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

// A client with full permissions in a keyspace can restore it, even if the cluster's administrators need
// passwords. Nobody else can, and no other keyspace changes.
func TestClientsRestoreTheirKeyspace(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		c := defaultConfig(t)
		c.KeyspaceDomain, c.StorageEngine = keyspaceDomain, engine
		n := startReady(t, c)[0]
		createKeyspaces(t, n, "a", "b")
		a, b, admin := clientFor(t, n, "a."+keyspaceDomain), clientFor(t, n, "b."+keyspaceDomain), clientFor(t, n, "127.0.0.1")
		for _, of := range []*clientv3.Client{a, b, admin} {
			if _, err := of.Put(t.Context(), "k", "old"); err != nil {
				t.Fatal(err)
			}
		}
		file := exported(t, n, "a")
		for _, of := range []*clientv3.Client{a, b, admin} {
			if _, err := of.Put(t.Context(), "k", "new"); err != nil {
				t.Fatal(err)
			}
		}
		enableAuth(t, admin)
		enableAuth(t, a)
		root := loginAt(t, n, "a."+keyspaceDomain, "root")
		watchers := int64(1)
		restore := func(name string) *metastorepb.KeyspaceImportRequest {
			return &metastorepb.KeyspaceImportRequest{Name: name, Restore: true}
		}
		for _, r := range []struct {
			name    string
			by      *clientv3.Client
			request *metastorepb.KeyspaceImportRequest
			file    []byte
			want    codes.Code
		}{
			{"nobody", a, restore("a"), file, codes.InvalidArgument},
			{"a user without the role root", loginAt(t, n, "a."+keyspaceDomain, "guest"), restore("a"), file, codes.PermissionDenied},
			{"another keyspace", root, restore("b"), file, codes.PermissionDenied},
			{"the default keyspace", root, restore("default"), file, codes.PermissionDenied},
			{"a new keyspace", root, &metastorepb.KeyspaceImportRequest{Name: "c"}, file, codes.PermissionDenied},
			{"its own name as a new one", root, &metastorepb.KeyspaceImportRequest{Name: "a"}, file, codes.PermissionDenied},
			{
				"other limits", root,
				&metastorepb.KeyspaceImportRequest{Restore: true, Settings: &metastorepb.KeyspaceSettings{Watchers: &watchers}},
				file, codes.InvalidArgument,
			},
			{"half a file", root, restore("a"), file[:len(file)/2], codes.InvalidArgument},
			{"a damaged file", root, restore("a"), bytes.Replace(file, []byte("old"), []byte("odd"), 1), codes.InvalidArgument},
		} {
			if _, err := restoreAt(t.Context(), r.by, r.request, r.file); status.Code(err) != r.want {
				t.Errorf("%s: %v, want %s", r.name, err, r.want)
			}
		}
		if v := value(t, root, "k"); v != "new" {
			t.Errorf("after refused restores, the value is %q", v)
		}
		done, err := restoreAt(t.Context(), root, restore(""), file)
		if err != nil || done.Keyspace.Name != "a" || done.Keyspace.Keys != 1 {
			t.Fatalf("restore: %v, %v", done, err)
		}
		// The snapshot was taken before any users were created, so no login is needed now.
		if v := value(t, a, "k"); v != "old" {
			t.Errorf("the restored value is %q", v)
		}
		if _, err := restoreAt(t.Context(), a, restore("a"), file); err != nil {
			t.Errorf("restore again, where nobody needs a password: %v", err)
		}
		if got := value(t, b, "k") + value(t, loginAt(t, n, "127.0.0.1", "root"), "k"); got != "newnew" {
			t.Errorf("the other keyspaces have %q", got)
		}
	})
}

// A tenant cannot get more space through a restore than through puts.
func TestTenantRestoreRespectsQuota(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "large", "a")
	large, a := clientFor(t, n, "large."+keyspaceDomain), clientFor(t, n, "a."+keyspaceDomain)
	for _, c := range []*clientv3.Client{large, a} {
		if _, err := c.Put(t.Context(), "k", strings.Repeat("v", 50_000)); err != nil {
			t.Fatal(err)
		}
	}
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{QuotaBytes: ptr(20_000)})
	if _, err := restoreAt(t.Context(), a, &metastorepb.KeyspaceImportRequest{Restore: true},
		exported(t, n, "large")); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a restore beyond the quota: %v", err)
	}
	// A file that exceeds the quota is rejected before its upload completes.
	_, err := restoreAt(t.Context(), a, &metastorepb.KeyspaceImportRequest{Restore: true}, make([]byte, 65<<20))
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "too large for a keyspace") {
		t.Errorf("a file beyond the quota: %v", err)
	}
	if v := value(t, a, "k"); len(v) != 50_000 {
		t.Errorf("the value has %d bytes now", len(v))
	}
}

// The uploads of many tenants together cannot fill a member.
func TestTenantRestoresShareMemberQuota(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	c.KeyspaceDomain, c.QuotaBackendBytes = keyspaceDomain, 16<<20
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a", "b")
	part := &metastorepb.KeyspaceImportRequest{Restore: true, Blob: make([]byte, 1<<20)}
	slow, err := metastorepb.NewKeyspacesClient(clientFor(t, n, "a."+keyspaceDomain).ActiveConnection()).Import(t.Context())
	for range 9 {
		err = errors.Join(err, slow.Send(part))
	}
	if err != nil {
		t.Fatal(err)
	}
	// Wait for the member to store the uploaded chunks. Send returns before that, so the next upload could
	// otherwise take their space.
	until(t, "the member has all parts", func() bool {
		files, err := filepath.Glob(filepath.Join(n.dataDir.TmpPath(), "import-*.db"))
		if err != nil || len(files) == 0 {
			return false
		}
		info, err := os.Stat(files[0])
		return err == nil && info.Size() == 9<<20
	})
	b := clientFor(t, n, "b."+keyspaceDomain)
	refused := func() bool {
		_, err := restoreAt(t.Context(), b, &metastorepb.KeyspaceImportRequest{Restore: true}, make([]byte, 9<<20))
		return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), metastorepb.NoRoomNow)
	}
	until(t, "another tenant's file finds no room", refused)
	// The uploaded file is not a valid snapshot.
	if _, err := slow.CloseAndRecv(); status.Code(err) != codes.InvalidArgument {
		t.Fatal(err)
	}
	until(t, "its room is free again", func() bool { return !refused() })
	_, err = restoreAt(t.Context(), b, &metastorepb.KeyspaceImportRequest{Restore: true}, make([]byte, 15<<20))
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a file that needs more than nine tenths of the quota: %v", err)
	}
}

// compactedAt returns the bytes of an etcd database that has no keys and was compacted at revision rev.
func compactedAt(t *testing.T, rev uint64) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, err1 := tx.CreateBucket([]byte("key"))
		meta, err2 := tx.CreateBucket([]byte("meta"))
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		at := binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, rev), '_'), 0)
		return meta.Put([]byte("finishedCompactRev"), at)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// After a cluster restore, new keyspaces start above the revisions of all others, so a tenant must not be
// able to exhaust the revision space. Its own backups are still accepted.
func TestTenantRestoreCannotExhaustRevisions(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	a := clientFor(t, n, "a."+keyspaceDomain)
	restore := func(file []byte) error {
		_, err := restoreAt(t.Context(), a, &metastorepb.KeyspaceImportRequest{Restore: true, SkipHashCheck: true}, file)
		return err
	}
	if err := restore(compactedAt(t, 1<<48+1)); status.Code(err) != codes.InvalidArgument ||
		!strings.Contains(err.Error(), "exceeds the maximum") {
		t.Errorf("a revision that is too high: %v", err)
	}
	if err := restore(compactedAt(t, 1<<48)); err != nil {
		t.Fatalf("the highest revision: %v", err)
	}
	if r, err := a.Put(t.Context(), "k", "v"); err != nil || r.Header.Revision <= 1<<48 {
		t.Fatal(r, err)
	}
	if err := restore(exported(t, n, "a")); err != nil {
		t.Errorf("its own backup: %v", err)
	}
}

// If a member stops while it restores a keyspace, the client can retry through another member.
func TestTenantRestoreAfterAbandonedRestore(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	a := clientFor(t, n, "a."+keyspaceDomain)
	if _, err := a.Put(t.Context(), "k", "old"); err != nil {
		t.Fatal(err)
	}
	file := exported(t, n, "a")
	end := n.raftGroups.Catalog().BeginImport("a") // Mark the import as active, or the leader may abort the restore too early.
	_, err := n.raftGroups.Catalog().BeginRestore(t.Context(), auth.Identity{}, "a")
	end()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := restoreAt(ctx, a, &metastorepb.KeyspaceImportRequest{Restore: true}, file); err != nil {
		t.Errorf("the restore: %v", err)
	}
}

// A restore must not replace a keyspace that was fenced in the meantime with a writable one.
func TestRestoreKeepsFence(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	defer n.raftGroups.Catalog().BeginImport("a")()
	target, err := n.raftGroups.Catalog().BeginRestore(t.Context(), auth.Identity{}, "a")
	if err != nil {
		t.Fatal(err)
	}
	fences := metastorepb.NewFencesClient(clientFor(t, n, "a."+keyspaceDomain).ActiveConnection())
	if _, err := fences.Update(t.Context(), &metastorepb.FenceUpdateRequest{Add: 7}); err != nil {
		t.Fatal(err)
	}
	if err := n.raftGroups.Catalog().FinishRestore(t.Context(), auth.Identity{}, target); !errors.Is(err, state.ErrFenced) {
		t.Errorf("got %v, want %v", err, state.ErrFenced)
	}
}
