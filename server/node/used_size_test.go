//go:build rocksdb

package node

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/store/engine"
)

// Text and random values fill a store, in separate files or interleaved, and then one kind is deleted.
func TestUsedSizeApproachesTheSizeAfterDefragmentation(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			const quotaBytes = 8 << 20
			config := defaultConfig(t)
			config.StorageEngine = "rocksdb"
			config.QuotaBackendBytes = quotaBytes
			config.RocksDBOptions.WriteBufferBytes = 512 << 10
			n := startReady(t, config)[0]
			c := clientFor(t, n, "127.0.0.1")
			size := n.firstGroupDriver.Keyspace().Size
			// The engine reuses a measurement for a second, during which it does not see flushes.
			freshSize := func() engine.SpaceUsage {
				time.Sleep(1100 * time.Millisecond)
				return size()
			}
			random := rand.New(rand.NewPCG(seed, 0))
			runLength := 1 + random.IntN(40)
			for i := 0; size().UsedBytes < quotaBytes*85/100 || freshSize().UsedBytes < quotaBytes*70/100; i++ {
				kind := i / runLength % 2
				value := incompressible(16<<10+random.IntN(16<<10)) + strings.Repeat("x", kind*random.IntN(256<<10))
				if _, err := c.Put(t.Context(), fmt.Sprint(kind, "/", i), value); err != nil {
					t.Fatal(err)
				}
			}
			deleted, err := c.Delete(t.Context(), fmt.Sprint(seed%2, "/"), clientv3.WithPrefix())
			if err == nil {
				_, err = c.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())
			}
			if err != nil {
				t.Fatal(err)
			}
			before := freshSize()
			for deadline := time.Now().Add(time.Minute); needsAutoDefrag(before, quotaBytes, 0); before = freshSize() {
				if time.Now().After(deadline) {
					t.Fatalf("no defragmentation at %+v", before)
				}
			}
			if err := n.firstGroupDriver.Defragment(); err != nil {
				t.Fatal(err)
			}
			tolerance := (quotaBytes-before.UsedBytes)/3 + config.RocksDBOptions.WriteBufferBytes
			if excess := before.UsedBytes - size().TotalBytes; max(excess, -excess) > tolerance {
				t.Errorf("%+v, but %d bytes after defragmentation", before, size().TotalBytes)
			}
		})
	}
}
