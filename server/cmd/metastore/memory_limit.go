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

// setGoMemoryLimit sets the Go memory limit so that the heap fits into the container. Unless GOMEMLIMIT is set,
// the limit is the cgroup's memory limit minus the memory reserved for RocksDB; the operator computes the
// same limit for its pods. It returns the limit, or 0 if there is none.
func setGoMemoryLimit(c *config.Config) int64 {
	if os.Getenv("GOMEMLIMIT") != "" {
		return logGoMemoryLimit(c.Logger, "GOMEMLIMIT", debug.SetMemoryLimit(-1))
	}
	total, err := memlimit.FromCgroup()
	switch {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
		return logGoMemoryLimit(c.Logger, "none", math.MaxInt64)
	case err != nil:
		c.Logger.Warn("failed to read the cgroup memory limit", "error", err)
		return logGoMemoryLimit(c.Logger, "none", math.MaxInt64)
	}
	limit := goheap.HeapLimitBytes(int64(min(total, math.MaxInt64)), c.RocksDBMemoryBytes())
	debug.SetMemoryLimit(limit)
	return logGoMemoryLimit(c.Logger, "cgroup", limit)
}

func logGoMemoryLimit(l *slog.Logger, from string, limit int64) int64 {
	if limit == math.MaxInt64 {
		l.Info("the Go heap has no memory limit", "source", from)
		return 0
	}
	l.Info("memory limit of the Go heap", "bytes", limit, "source", from)
	return limit
}
