package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
)

// A member automatically reclaims the unused space of all groups.
func TestAutoDefragCoversAllGroups(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Skip("the memory engine gives its space back while it works")
	}
	c := singleMemberConfig(config.EngineRocksDB, filepath.Join(t.TempDir(), "data"))
	c.QuotaBackendBytes = 8 << 20
	n := startReady(t, c)[0]
	addGroups(t, n, 2)
	for i := range 12 {
		putIn(t, n, "g2", fmt.Sprint(i), strings.Repeat(rand.Text(), 10_000))
	}
	err := errors.Join(proposeIn(t, n, "g2", state.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}),
		proposeIn(t, n, "g2", state.KindCompact, &pb.CompactionRequest{Revision: 15}))
	if err != nil {
		t.Fatal(err)
	}
	further := n.additionalGroupDrivers()[0]
	if size := measureGroupSize(further); size.TotalBytes < 2<<20 {
		t.Errorf("group 2 holds only %d bytes", size.TotalBytes)
	}
	until(t, "the space is given back", func() bool { return measureGroupSize(further).TotalBytes < 1<<20 })
}

// A client's Defragment request applies to the whole member, so it defragments all Raft groups.
func TestClientsDefragmentAllGroups(t *testing.T) {
	t.Parallel()
	c := singleMemberConfig(config.EngineMemory, filepath.Join(t.TempDir(), "data"))
	client := freeURL()
	c.ListenClientURLs, c.AdvertiseClientURLs = []url.URL{client}, []url.URL{client}
	n := startReady(t, c)[0]
	addGroups(t, n, 3)
	if _, err := clientFor(t, n, "127.0.0.1").Defragment(t.Context(), "http://127.0.0.1:2379"); err != nil {
		t.Fatal(err)
	}
	if done := gathered(t, n.metrics.Registry, "etcd_disk_backend_defrag_duration_seconds"); done != 3 {
		t.Errorf("of 3 groups %v are defragmented", done)
	}
}

func TestDefragmentationOfManyGroups(t *testing.T) {
	n := &Node{cfg: &config.Config{StartupDefragThresholdMB: 1, Logger: slog.New(slog.DiscardHandler)}}
	calls := 0
	with := func(err error) func() error { return func() error { calls++; return err } }
	full, closed, failure := fmt.Errorf("a: %w", engine.ErrNoSpace), engine.ErrClosed, errors.New("b")
	if err := n.defragmentIfAboveThreshold(engine.SpaceUsage{TotalBytes: 1 << 20, UsedBytes: 1}, with(nil)); err != nil || calls != 0 {
		t.Errorf("with too little unused space there are %d calls, %v", calls, err)
	}
	if err := n.defragmentIfAboveThreshold(engine.SpaceUsage{TotalBytes: 2 << 20, UsedBytes: 1}, with(full),
		with(closed), with(nil)); err != nil || calls != 3 {
		t.Errorf("of 3 groups %d are defragmented, %v", calls, err)
	}
	if err := n.defragmentIfAboveThreshold(engine.SpaceUsage{TotalBytes: 2 << 20, UsedBytes: 1}, with(failure)); !errors.Is(err, failure) {
		t.Errorf("the failure is %v", err)
	}
}
