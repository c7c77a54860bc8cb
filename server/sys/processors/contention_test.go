package processors

import (
	"math"
	"testing"
	"testing/fstest"
	"time"
)

func TestContention(t *testing.T) {
	for name, c := range map[string]struct {
		availableCPUs, usedCPUs float64
		runnable, gomaxprocs    uint64
		want                    bool
	}{
		"a large machine is half idle":       {32, 16, 3, 32, false},
		"a large machine is saturated":       {32, 31, 3, 32, true},
		"one of two CPUs is idle":            {2, 1, 1, 2, false},
		"the cgroup's limit is reached":      {0.5, 0.5, 0, 2, true},
		"other processes occupy the machine": {4, 1, 4, 4, true},
		"a goroutine waits for the only CPU": {32, 0.5, 1, 1, true},
	} {
		d := contentionDetector{availableCPUs: c.availableCPUs}
		now, used := time.Now(), time.Hour
		run := func(duration time.Duration, cpus float64, runnable uint64) (contended bool) {
			for range duration.Milliseconds() {
				now, used = now.Add(time.Millisecond), used+time.Duration(cpus*float64(time.Millisecond))
				contended = d.observe(now, used, runnable, c.gomaxprocs)
			}
			return contended
		}
		run(time.Minute, 0, 0) // must not be saved up
		if got := run(200*time.Millisecond, c.usedCPUs, c.runnable); got != c.want {
			t.Errorf("%s: contended is %v", name, got)
		}
		run(time.Minute, c.usedCPUs, c.runnable)
		if run(maxCPUDebt, 0, 0) {
			t.Errorf("%s: the contention outlasts the load", name)
		}
	}
}

func TestCgroupCPULimit(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  float64
	}{
		"no cgroups":   {nil, math.Inf(1)},
		"v2":           {map[string]string{"sys/fs/cgroup/cpu.max": "50000 100000"}, 0.5},
		"v2 unlimited": {map[string]string{"sys/fs/cgroup/cpu.max": "max 100000"}, math.Inf(1)},
		"v2 service":   {map[string]string{"proc/self/cgroup": "0::/a/b", "sys/fs/cgroup/a/b/cpu.max": "150000 100000"}, 1.5},
		"v1": {
			map[string]string{"sys/fs/cgroup/cpu/cpu.cfs_quota_us": "25000", "sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000"}, 0.25,
		},
		"v1 unlimited": {
			map[string]string{"sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1", "sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000"}, math.Inf(1),
		},
	} {
		root := fstest.MapFS{}
		for file, content := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(content + "\n")}
		}
		if got := cgroupCPULimit(root); got != c.want {
			t.Errorf("%s: got %v CPUs, want %v", name, got, c.want)
		}
	}
}
