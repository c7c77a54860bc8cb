package node

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

const smallVolumeBytes = 256 << 20

// TestSoakSmallVolumeWithGroups fills the keyspaces of three groups at the same time. The member
// refuses puts before its volume is full, and never stops.
func TestSoakSmallVolumeWithGroups(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		volume := prereq.Tmpfs(t, smallVolumeBytes)
		c := singleMemberConfig(engine, filepath.Join(volume, "data"))
		c.SnapshotCount, c.SnapshotCatchUpEntries = config.Default().SnapshotCount, config.Default().SnapshotCatchUpEntries
		n := startReady(t, c)[0]
		addGroups(t, n, 3)
		for round := range 2 { // In the second round, the member has sized its budgets for three groups.
			var filling sync.WaitGroup
			for id := 1; id <= 3; id++ {
				filling.Go(func() {
					value, random := make([]byte, 16<<10), rand.NewChaCha8([32]byte{byte(round), byte(id)})
					for i := 0; ; i++ {
						_, _ = random.Read(value) // This never fails. Use random bytes, which cannot be compressed.
						err := tryPutIn(t, n, fmt.Sprint("g", id), fmt.Sprint(round, i), string(value))
						if err != nil {
							if !errors.Is(err, state.ErrNoSpace) {
								t.Errorf("round %d, group %d, put %d: %v", round, id, i, err)
							}
							return
						}
					}
				})
			}
			filling.Wait()
			if err := n.firstGroupDriver.Err(); err != nil {
				t.Fatal(err)
			}
			v, err := disk.VolumeOf(volume)
			if err != nil || v.FreeBytes < 4<<20 {
				t.Errorf("round %d: the volume has %d bytes left, %v", round, v.FreeBytes, err)
			}
			t.Logf("round %d: %d MiB of the volume are free, the groups hold %+v", round, v.FreeBytes>>20,
				n.firstGroupDriver.Machine().Size())
			freeSpaceAndDisarm(t, n)
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
			n = startReady(t, c)[0]
		}
	})
}

// freeSpaceAndDisarm empties the keyspaces of three groups and disarms the alarm.
func freeSpaceAndDisarm(t *testing.T, n *Node) {
	t.Helper()
	for id := 1; id <= 3; id++ {
		name := fmt.Sprint("g", id)
		err := proposeIn(t, n, name, state.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		if err == nil {
			err = proposeIn(t, n, name, state.KindCompact, &pb.CompactionRequest{Revision: n.raftGroups.FindKeyspace(name).KV().Rev()})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := (rpcBackend{n.firstGroupDriver, n.raftGroups}).Defragment(); err != nil {
		t.Fatal(err)
	}
	n.proposeNoSpaceAlarm(t.Context(), n.firstGroupDriver, n.firstGroupDriver.Status().ID, pb.AlarmRequest_DEACTIVATE)
	for id := 1; id <= 3; id++ {
		until(t, "the keyspaces take puts", func() bool { return !n.raftGroups.FindKeyspace(fmt.Sprint("g", id)).IsOutOfSpace() })
	}
}

// Something else has filled the volume while the member was stopped. Startup removes spare WAL files, which
// frees some space.
func TestSoakStartOnFullVolume(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		volume := prereq.Tmpfs(t, smallVolumeBytes)
		c := singleMemberConfig(engine, filepath.Join(volume, "data"))
		n := startReady(t, c)[0]
		client := clientOf(t, n.servers.ClientAddress().String())
		for range 100 {
			if _, err := client.Put(t.Context(), "k", string(make([]byte, 256<<10))); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		foreign, err := os.Create(filepath.Join(volume, "foreign"))
		if err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, err = foreign.Write(make([]byte, 4096))
		}
		if err := foreign.Close(); err != nil {
			t.Fatal(err)
		}
		startReady(t, c)
	})
}
