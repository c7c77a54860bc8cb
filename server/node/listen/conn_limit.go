package listen

import (
	"fmt"
	"math"
	"time"

	"go.etcd.io/etcd/pkg/v3/runtime"
	"golang.org/x/time/rate"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/grpcserver"
)

const (
	// reservedFileDescriptors is what client connections leave for the WAL, the peers and the metrics, as in etcd.
	reservedFileDescriptors = 150
	// RocksDB gets rocksDBOpenFilesFactor times --rocksdb-max-open-files, because each Raft group has an engine and a
	// snapshot opens an engine's files again. It gets at most the remaining descriptors divided by rocksDBShareDivisor.
	rocksDBOpenFilesFactor = 8
	rocksDBShareDivisor    = 4

	connLimitWarningInterval = time.Minute
)

// limitClientConnections caps the connections to all client addresses together. A member that cannot open a file exits.
func (ls *listeners) limitClientConnections(c *config.Config) error {
	descriptors, err := runtime.FDLimit()
	if err != nil {
		descriptors = math.MaxInt32 // The file descriptor limit is unknown on this platform.
	}
	// Each listener takes a slot before it accepts.
	if least := uint64(reservedFileDescriptors + 2*len(ls.clientEndpoints)); descriptors < least {
		return fmt.Errorf("the file descriptor limit is %d, but must be at least %d", descriptors, least)
	}
	n := maxClientConnections(c, int(min(descriptors, 1<<30)))
	log := c.Logger.With("max-connections", n, "file-descriptor-limit", descriptors)
	log.Info("limiting client connections")
	warnings := rate.Sometimes{Interval: connLimitWarningInterval}
	limit := grpcserver.NewConnLimit(n, func() {
		warnings.Do(func() {
			log.Warn("too many client connections; new ones wait until a client disconnects; " +
				"look for a client that leaks connections, or raise the file descriptor limit")
		})
	})
	ls.connGate = newConnGate(n)
	for _, e := range ls.clientEndpoints {
		e.listener = grpcserver.LimitListener(e.listener, limit)
	}
	return nil
}

func maxClientConnections(c *config.Config, descriptors int) int {
	free := descriptors - reservedFileDescriptors
	if c.StorageEngine != config.EngineRocksDB {
		return free
	}
	forRocksDB := free / rocksDBShareDivisor
	if files := c.RocksDBOptions.MaxOpenFiles; files > 0 {
		forRocksDB = min(forRocksDB, rocksDBOpenFilesFactor*files)
	}
	return free - forRocksDB
}
