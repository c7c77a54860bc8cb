package main

import (
	"log/slog"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// goMemoryLimitRatio is the share of the container's memory that the Go runtime may use. The rest is
// for the binary's pages and the kernel.
const goMemoryLimitRatio = 0.85

// setGoMemoryLimit sets GOMEMLIMIT from the container's memory limit, unless the environment sets it. Without
// GOMEMLIMIT, the heap grows to twice its live size before each garbage collection.
//
// The Kubernetes downward API could set the variable too, but only to the container's full limit, which
// leaves no headroom.
func setGoMemoryLimit(containerLimit memlimit.Provider, log *slog.Logger) {
	// memlimit.Set logs its own result. Its error is ignored, because the operator can run without GOMEMLIMIT
	// if the container's limit cannot be read.
	_, _ = memlimit.Set(memlimit.WithProvider(containerLimit), memlimit.WithRatio(goMemoryLimitRatio), memlimit.WithLogger(log))
}
