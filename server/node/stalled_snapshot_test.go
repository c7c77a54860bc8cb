package node

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/etcdsnap"
)

// A stalled client blocks neither compaction, defragmentation nor shutdown, and still gets the state
// from the time of its request.
func TestSoakStalledSnapshotBlocksNothing(t *testing.T) {
	prereq.Soak(t)
	eachEngine(t, func(t *testing.T, engine string) {
		const keys = 8
		c := defaultConfig(t)
		c.StorageEngine = engine
		n := startReady(t, c)[0]
		client := clientFor(t, n, "127.0.0.1")
		putLarge(t, client, keys)
		resume := stallSnapshot(t, n, "127.0.0.1")
		stallSnapshot(t, n, "127.0.0.1")
		deleteAndCompact(t, client)
		if _, err := client.Defragment(t.Context(), client.Endpoints()[0]); err != nil {
			t.Fatal(err)
		}
		all, err := resume()
		path := filepath.Join(t.TempDir(), "snapshot.db")
		if err := errors.Join(err, os.WriteFile(path, all, 0o600)); err != nil {
			t.Fatal(err)
		}
		file, err := etcdsnap.Open(path, etcdsnap.HashRequired)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if got, err := file.Status(); err != nil || got.TotalKey != keys {
			t.Errorf("the snapshot has %d keys, want %d: %v", got.TotalKey, keys, err)
		}
		if err := n.Stop(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// The stalled snapshot of a tenant retains the compacted rows of other keyspaces. It is canceled before
// they use up the quota.
func TestStalledSnapshotReleasesQuota(t *testing.T) {
	c := defaultConfig(t)
	c.KeyspaceDomain, c.QuotaBackendBytes = keyspaceDomain, 32<<20
	logger, logged := logToFile(t)
	c.Logger = logger
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a")
	for i := range 8 {
		putIn(t, n, "a", fmt.Sprint(i), strings.Repeat("x", 512<<10))
	}
	client := clientFor(t, n, "127.0.0.1")
	putLarge(t, client, 44)
	resume := stallSnapshot(t, n, "a."+keyspaceDomain)
	deleteAndCompact(t, client)
	until(t, "the snapshot is canceled", func() bool { return strings.Contains(logged(), "canceled snapshot stream to client") })
	if _, err := resume(); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the snapshot ended with %v", err)
	}
	putLarge(t, client, 44)
}

// stallSnapshot starts a snapshot and reads only its first chunk. resume reads the rest.
func stallSnapshot(t *testing.T, n *Node, host string) (resume func() ([]byte, error)) {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+host+":2379", dialTo(n),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	first, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if header, err := stream.Header(); err != nil || len(header.Get("metastore-snapshot")) != 1 {
		t.Errorf("the header is %v: %v", header, err)
	}
	return func() ([]byte, error) {
		for all := first.Blob; ; {
			r, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return all, nil
			}
			if err != nil {
				return nil, err
			}
			all = append(all, r.Blob...)
		}
	}
}

// putLarge puts keys with values of 512 KiB.
func putLarge(t *testing.T, c *clientv3.Client, keys int) {
	t.Helper()
	for i := range keys {
		if _, err := c.Put(t.Context(), fmt.Sprint("large/", i), strings.Repeat("x", 512<<10)); err != nil {
			t.Fatal(err)
		}
	}
}

func deleteAndCompact(t *testing.T, c *clientv3.Client) {
	t.Helper()
	r, err := c.Delete(t.Context(), "large/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Compact(t.Context(), r.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
}
