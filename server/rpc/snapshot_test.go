package rpc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/limits"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// A snapshot ends with its SHA-256 checksum, and is sent without a temporary file. A client that disconnects
// midway no longer counts toward the limit on concurrent snapshots.
func TestSnapshot(t *testing.T) {
	s := serve(t, Options{SnapshotUploadDir: filepath.Join(os.DevNull, "unwritable")}, watch.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for range 6 { // write more data than fits into the connection's flow control windows
		if _, err := s.client.Put(ctx, "big", string(make([]byte, 1<<20))); err != nil {
			t.Fatal(err)
		}
	}
	for range limits.MaxConcurrentSnapshots + 1 {
		one, leave := context.WithCancel(ctx)
		r, err := s.client.SnapshotWithVersion(one)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(r.Snapshot, make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		leave()
		_ = r.Snapshot.Close() // the error is ignored, because the stream was canceled
	}
	r, err := s.client.SnapshotWithVersion(ctx)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(r.Snapshot)
	if err != nil || r.Version != etcdsnap.StorageVersion {
		t.Fatalf("version %q: %v", r.Version, err)
	}
	at := len(all) - sha256.Size
	if sum := sha256.Sum256(all[:at]); at < 6<<20 || !bytes.Equal(sum[:], all[at:]) {
		t.Errorf("%d bytes end with %x, want %x", len(all), all[at:], sum)
	}
}

// A Raft snapshot closes the engine that it replaces. The client gets an error that it can retry.
func TestSnapshotOfClosedEngine(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	for range 2 { // each large value takes one step of the snapshot's scan
		if _, err := s.client.Put(t.Context(), "big", string(make([]byte, 1<<20))); err != nil {
			t.Fatal(err)
		}
	}
	closeEngine := sync.OnceValue(s.m.Close)
	err := s.s.defaultKeyspace.services.SendSnapshot(
		t.Context(),
		make(chan struct{}, 1),
		always,
		func([]byte, int64) error { return closeEngine() },
	)
	if status.Code(err) != codes.Unavailable {
		t.Errorf("got %v", err)
	}
}

type catalogue = Keyspaces

// oneKeyspace implements Keyspaces by returning the test member's own keyspace for every name.
type oneKeyspace struct {
	catalogue
	b *member
}

func (o oneKeyspace) FindKeyspace(string) *state.Keyspace                     { return o.b.Keyspace() }
func (o oneKeyspace) OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID { return id }
func (o oneKeyspace) CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo      { return k.Info() }
func (o oneKeyspace) BackendFor(*state.Keyspace) service.Backend              { return o.b }

// exported is a fake server stream for the Export RPC.
type exported struct {
	grpc.ServerStreamingServer[metastorepb.KeyspaceExportResponse]
	ctx   context.Context // the context of the stream
	bytes int
}

func (e *exported) Context() context.Context { return e.ctx }

func (e *exported) Send(r *metastorepb.KeyspaceExportResponse) error {
	e.bytes += len(r.Blob)
	return nil
}

// Cluster backups wait neither for a tenant's own snapshots nor for each other.
func TestExportDoesNotWaitForSnapshots(t *testing.T) {
	b := newMember(t, watch.Options{})
	s, err := New(b, Options{Keyspaces: oneKeyspace{b: b}})
	if err != nil {
		t.Fatal(err)
	}
	s.findTenant("a").limits.SnapshotSemaphore(t.Context()) <- struct{}{} // simulate a tenant's snapshot whose client reads slowly
	s.findTenant("a").limits.ExportSemaphore <- struct{}{}                // simulate another backup that reads slowly
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	to := &exported{ctx: ctx}
	if err := admin.NewKeyspacesServer(s.adminOptions()).Export(&metastorepb.KeyspaceExportRequest{Name: "a"}, to); err != nil ||
		to.bytes == 0 {
		t.Errorf("exported %d bytes: %v", to.bytes, err)
	}
}

// always is a permission check that always succeeds.
func always() error { return nil }
