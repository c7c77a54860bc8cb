package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// exported exports a keyspace and returns the bytes of the snapshot file.
func exported(t *testing.T, n *Node, name string) []byte {
	t.Helper()
	s, err := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection()).
		Export(t.Context(), &metastorepb.KeyspaceExportRequest{Name: name, Linearizable: true})
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	for {
		r, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return file.Bytes()
		}
		if err != nil {
			t.Fatal(err)
		}
		file.Write(r.Blob)
	}
}

// sendFile uploads a snapshot file through the Import RPC, which imports or restores a keyspace.
func sendFile(t *testing.T, n *Node, r *metastorepb.KeyspaceImportRequest, file []byte) error {
	t.Helper()
	s, err := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection()).Import(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r.Blob = file
	if err := s.Send(r); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	_, err = s.CloseAndRecv()
	return err
}

// informer models a client like kube-apiserver: it has the keys and the last revision that it has seen.
type informer struct {
	*clientv3.Client
	t    *testing.T
	keys map[string]string
	rev  int64
	// listed counts how often the informer had to list the keys again after its initial list.
	listed int
}

func (i *informer) list(ctx context.Context) {
	r, err := i.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		i.t.Fatal(err)
	}
	if r.Header.Revision < i.rev {
		i.t.Errorf("revision %d after %d", r.Header.Revision, i.rev)
	}
	i.keys, i.rev = map[string]string{}, r.Header.Revision
	for _, kv := range r.Kvs {
		i.keys[string(kv.Key)] = string(kv.Value)
	}
}

// follow watches until a key has a value. It lists again only if its next revision is compacted.
func (i *informer) follow(key, value string) {
	i.t.Helper()
	ctx, cancel := context.WithTimeout(i.t.Context(), 30*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		events := i.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(i.rev+1))
		for r := range events {
			if errors.Is(r.Err(), rpctypes.ErrCompacted) {
				i.list(ctx)
				i.listed++
			}
			for _, e := range r.Events {
				if i.rev = e.Kv.ModRevision; e.Type == clientv3.EventTypeDelete {
					delete(i.keys, string(e.Kv.Key))
				} else {
					i.keys[string(e.Kv.Key)] = string(e.Kv.Value)
				}
			}
			if i.keys[key] == value {
				return
			}
		}
	}
	i.t.Fatalf("%s does not become %s: it knows %v at revision %d", key, value, i.keys, i.rev)
}

// Running clients notice that their keyspace was restored, in every group and on every member. Revisions
// never go backwards, and no later write is lost.
func TestRestoreInPlace(t *testing.T) {
	t.Parallel()
	nodes := threeGroups(t)
	for _, in := range []state.GroupID{1, 2} {
		name := fmt.Sprint("in-", in)
		createKeyspaces(t, nodes[0], name)
		if err := nodes[0].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, name, in); err != nil {
			t.Fatal(err)
		}
		writer := clientFor(t, nodes[0], name+"."+keyspaceDomain)
		put := func(key, value string) {
			t.Helper()
			if _, err := writer.Put(t.Context(), key, value); err != nil {
				t.Fatal(err)
			}
		}
		put("k", "old")
		file := exported(t, nodes[1], name)
		for i := range 20 {
			put("k", fmt.Sprint(i))
		}
		put("later", "x")
		var informers []*informer
		for _, n := range nodes {
			i := &informer{Client: clientFor(t, n, name+"."+keyspaceDomain), t: t}
			i.list(t.Context())
			informers = append(informers, i)
		}
		if err := sendFile(t, nodes[2], &metastorepb.KeyspaceImportRequest{Name: name, Restore: true}, file); err != nil {
			t.Fatalf("restore %s: %v", name, err)
		}
		put("new", "y")
		for m, i := range informers {
			i.follow("new", "y")
			if i.keys["k"] != "old" || len(i.keys) != 2 || i.listed != 1 {
				t.Errorf("%s, member %d: a client knows %v after %d lists", name, m, i.keys, i.listed)
			}
		}
	}
}

// A new keyspace starts above the revisions of a deleted keyspace with the same name, whether it is empty or
// imported from a backup.
func TestReusedNameContinuesRevisions(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	i := &informer{Client: clientFor(t, n, "a."+keyspaceDomain), t: t}
	if _, err := i.Put(t.Context(), "k", "old"); err != nil {
		t.Fatal(err)
	}
	file := exported(t, n, "a")
	for range 9 {
		if _, err := i.Put(t.Context(), "k", "now"); err != nil {
			t.Fatal(err)
		}
	}
	s := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	for _, backup := range []bool{false, true} {
		i.list(t.Context())
		if _, err := s.Delete(t.Context(), &metastorepb.KeyspaceDeleteRequest{Name: "a"}); err != nil {
			t.Fatal(err)
		}
		if !backup {
			createKeyspaces(t, n, "a")
		} else if err := sendFile(t, n, &metastorepb.KeyspaceImportRequest{Name: "a"}, file); err != nil {
			t.Fatal(err)
		}
		if _, err := clientFor(t, n, "a."+keyspaceDomain).Put(t.Context(), "new", "y"); err != nil {
			t.Fatal(err)
		}
		i.follow("new", "y")
		if _, has := i.keys["k"]; has != backup {
			t.Errorf("with a backup %t, a client knows %v", backup, i.keys)
		}
	}
	createKeyspaces(t, n, "never-used")
	if r, err := clientFor(t, n, "never-used."+keyspaceDomain).Put(t.Context(), "k", ""); err != nil || r.Header.Revision != 2 {
		t.Errorf("the first put of a keyspace with a new name: %v, %v", r, err)
	}
}

// A rejected restore leaves the keyspace unchanged.
func TestRefusedRestore(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	c := clientFor(t, n, "a."+keyspaceDomain)
	if _, err := c.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	file := exported(t, n, "a")
	watchers := int64(1)
	for name, r := range map[string]struct {
		request *metastorepb.KeyspaceImportRequest
		file    []byte
		want    codes.Code
	}{
		"no such keyspace": {&metastorepb.KeyspaceImportRequest{Name: "b", Restore: true}, file, codes.NotFound},
		"with settings": {
			&metastorepb.KeyspaceImportRequest{Name: "a", Restore: true, Settings: &metastorepb.KeyspaceSettings{Watchers: &watchers}},
			file, codes.InvalidArgument,
		},
		"half a file":     {&metastorepb.KeyspaceImportRequest{Name: "a", Restore: true}, file[:len(file)/2], codes.InvalidArgument},
		"without restore": {&metastorepb.KeyspaceImportRequest{Name: "a"}, file, codes.AlreadyExists},
	} {
		if err := sendFile(t, n, r.request, r.file); status.Code(err) != r.want {
			t.Errorf("%s: %v, want %s", name, err, r.want)
		}
	}
	if r, err := c.Put(t.Context(), "k", "w"); err != nil || r.Header.Revision != 3 {
		t.Errorf("a put afterwards: %v, %v", r, err)
	}
}
