package main

import (
	"log/slog"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// goMemoryLimitRatio is the share of the container's memory that the Go runtime may use. The rest is
// for the binary's pages and the kernel.
const goMemoryLimitRatio = 0.85

// setGoMemoryLimit sets GOMEMLIMIT from the container's memory limit, unless the environment sets it.
// Without it, the heap grows to twice its live size before each garbage collection.
//
// The downward API could pass the limit too, but only all of it, which leaves no headroom.
func setGoMemoryLimit(containerLimit memlimit.Provider, log *slog.Logger) {
	// memlimit.Set logs its own result. An error is ignored, because the operator also works where the limit
	// cannot be read.
	_, _ = memlimit.Set(memlimit.WithProvider(containerLimit), memlimit.WithRatio(goMemoryLimitRatio), memlimit.WithLogger(log))
}
