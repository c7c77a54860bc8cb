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
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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
	for range maxConcurrentSnapshots + 1 {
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

// A snapshot is canceled if its client reads nothing for snapshotIdleTimeout.
func TestSnapshotThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(newMember(t, watch.Options{}), Options{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		slots, began, sent := make(chan struct{}, 1), time.Now(), 0
		err = s.sendSnapshot(ctx, slots, always, func([]byte, int64) error {
			if sent++; sent == 1 { // the client is slow to read the first chunk, but stays within the timeout
				time.Sleep(snapshotIdleTimeout - time.Second)
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		})
		end() // fail the blocked send, as the transport does when a handler returns
		if took := time.Since(began); status.Code(err) != codes.DeadlineExceeded || took != 2*snapshotIdleTimeout-time.Second {
			t.Errorf("ended after %v: %v", took, err)
		}
		if len(slots) != 0 {
			t.Error("the slot is still taken")
		}
	})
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
	err := s.s.sendSnapshot(t.Context(), make(chan struct{}, 1), always, func([]byte, int64) error { return closeEngine() })
	if status.Code(err) != codes.Unavailable {
		t.Errorf("got %v", err)
	}
}

func TestRetentionLimit(t *testing.T) {
	// Sizes are in MiB: total, used and spare.
	for name, c := range map[string]struct {
		quota    int64
		sizes    [][3]int64
		canceled bool
	}{
		"idle store above its quota":        {1000, [][3]int64{{1200, 1100, 0}, {1200, 1100, 0}}, false},
		"small variation at the quota":      {1000, [][3]int64{{1000, 1000, 0}, {1030, 1000, 0}}, false},
		"data grows":                        {1000, [][3]int64{{100, 100, 0}, {1000, 1000, 0}}, false},
		"volume has spare space":            {1000, [][3]int64{{900, 900, 5000}, {1800, 900, 4000}}, false},
		"half of the free quota":            {1000, [][3]int64{{600, 600, 50}, {850, 600, 50}}, false},
		"more than half of the free quota":  {1000, [][3]int64{{600, 600, 50}, {851, 600, 50}}, true},
		"compaction under NOSPACE":          {1000, [][3]int64{{1000, 1000, 0}, {1000, 100, 0}}, true},
		"older snapshot retains most":       {1000, [][3]int64{{780, 600, 0}, {850, 600, 0}}, false},
		"older snapshot has ended":          {1000, [][3]int64{{800, 600, 0}, {600, 600, 0}, {810, 600, 0}}, true},
		"no quota, within the spare space":  {-1, [][3]int64{{600, 600, 150}, {750, 600, 150}}, false},
		"no quota, exceeds the spare space": {-1, [][3]int64{{600, 600, 150}, {800, 600, 150}}, true},
	} {
		size := func(i int) engine.SpaceUsage {
			return engine.SpaceUsage{
				TotalBytes: c.sizes[i][0] << 20, UsedBytes: c.sizes[i][1] << 20, QuotaExemptUnusedBytes: c.sizes[i][2] << 20,
			}
		}
		limit := newSnapshotRetainedSpaceLimit(c.quota<<20, size(0))
		var err error
		for i := 1; i < len(c.sizes) && err == nil; i++ {
			err = limit.checkRetainedSpace(size(i))
		}
		if (status.Code(err) == codes.ResourceExhausted) != c.canceled {
			t.Errorf("%s: got %v", name, err)
		}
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
func (o oneKeyspace) BackendFor(*state.Keyspace) Backend                      { return o.b }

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
	s.keyspaceRouter.findTenant("a").server.snapshotSemaphore <- struct{}{} // simulate a tenant's snapshot whose client reads slowly
	s.keyspaceRouter.findTenant("a").exportSemaphore <- struct{}{}          // simulate another backup that reads slowly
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
