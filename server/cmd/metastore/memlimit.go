package main

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/sys/goheap"
)

// limitMemory keeps the Go heap within the container. Without GOMEMLIMIT, the limit is the
// memory limit of the cgroup minus the memory for RocksDB. The operator sets the same limit
// for its pods. The result is the memory that the node may use; 0 when there is no limit.
func limitMemory(c *config.Config) int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return logGoLimit(c.Logger, "GOMEMLIMIT", debug.SetMemoryLimit(-1))
	}
	total, err := memlimit.FromCgroup()
	switch {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
		return logGoLimit(c.Logger, "none", math.MaxInt64)
	case err != nil:
		c.Logger.Warn("memory limit of the cgroup not read", "error", err)
		return logGoLimit(c.Logger, "none", math.MaxInt64)
	}
	limit := goheap.Limit(int64(min(total, math.MaxInt64)), c.NativeBytes())
	debug.SetMemoryLimit(limit)
	return logGoLimit(c.Logger, "cgroup", limit)
}

func logGoLimit(l *slog.Logger, from string, limit int64) int64 {
	if limit == math.MaxInt64 {
		l.Info("the Go heap has no memory limit", "source", from)
		return 0
	}
	l.Info("memory limit of the Go heap", "bytes", limit, "source", from)
	return limit
}
