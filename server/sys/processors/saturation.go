package processors

import (
	"os"
	"runtime"
	"time"
)

// saturatedUtilization is below maxCPUUtilization, because a throttled cgroup does not use all of its quota.
const saturatedUtilization = 0.75

// WatchSaturation returns a function that reports whether the process has since used nearly all the CPU time that it
// may. A process that others keep from running has not.
func WatchSaturation() (isSaturated func() bool) {
	cpus := min(float64(startupGOMAXPROCS), cgroupCPULimit(os.DirFS("/")))
	began := time.Now()
	before, _ := cpuTime()
	return func() bool {
		after, _ := cpuTime()
		return float64(after-before) >= saturatedUtilization*cpus*float64(time.Since(began))
	}
}

var startupGOMAXPROCS = runtime.GOMAXPROCS(0)
