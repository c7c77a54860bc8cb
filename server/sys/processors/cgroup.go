package processors

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"strings"
)

// cgroupCPULimit returns the CPU limit of the process's cgroup, or infinity if it finds none below root.
// GOMAXPROCS is no substitute, because the Go runtime rounds the limit up, to at least 2.
func cgroupCPULimit(root fs.FS) float64 {
	read := func(elem ...string) string {
		b, _ := fs.ReadFile(root, path.Join(elem...)) // a missing file means that there is no limit
		return strings.TrimSpace(string(b))
	}
	// A container sees its own cgroup at the mount point. A systemd service is further down.
	const mount = "sys/fs/cgroup"
	limits := []string{read(mount, "cpu.max"), read(mount, "cpu/cpu.cfs_quota_us") + " " + read(mount, "cpu/cpu.cfs_period_us")}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		if dir, isV2 := strings.CutPrefix(strings.TrimSpace(line), "0::"); isV2 {
			limits = append(limits, read(mount, dir, "cpu.max"))
		}
	}
	cpus := math.Inf(1)
	for _, limit := range limits {
		var quota, period float64
		if _, err := fmt.Sscan(limit, &quota, &period); err == nil && quota > 0 {
			cpus = min(cpus, quota/period)
		}
	}
	return cpus
}
