package processors

import (
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// maxCPUUtilization is the fraction of the available CPUs above which background work yields. The rest
	// lets the Go scheduler poll the network, and keeps the kernel from throttling the process's cgroup, which
	// would stall requests for most of a CFS period.
	maxCPUUtilization = 0.9
	// maxCPUCredit is how long a period of idleness counts toward later CPU usage. maxCPUDebt is the longest
	// that excess usage is held against background work, and equals the default CFS period.
	maxCPUCredit, maxCPUDebt = 10 * time.Millisecond, 100 * time.Millisecond
)

// PaceBackgroundWork makes background work (see package pace) yield while the CPUs are contended, until stop
// is called. It must be called before AutoTuneGOMAXPROCS.
func PaceBackgroundWork() (stop func()) {
	cpus := min(float64(runtime.GOMAXPROCS(0)), cgroupCPULimit(os.DirFS("/")))
	d := &contentionDetector{availableCPUs: cpus}
	var mu sync.Mutex
	runtimeMetrics := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}, {Name: "/sched/gomaxprocs:threads"}}
	return pace.YieldCPUsWhen(int(math.Ceil(cpus)), func() bool {
		mu.Lock()
		defer mu.Unlock()
		metrics.Read(runtimeMetrics)
		used, _ := cpuTime()
		return d.observe(time.Now(), used, runtimeMetrics[0].Value.Uint64(), runtimeMetrics[1].Value.Uint64())
	})
}

// contentionDetector decides whether the CPUs are contended. It needs two signals. The run queue does not show
// a cgroup's limit, and the CPU usage does not show that other processes occupy the machine.
type contentionDetector struct {
	availableCPUs float64
	// credit is a token bucket that fills with time and drains with CPU usage.
	credit time.Duration
	// prevSampleTime and prevCPUTime are the arguments of the previous call to observe.
	prevSampleTime time.Time
	prevCPUTime    time.Duration
}

// observe reports whether a goroutine is waiting for each CPU, or the process has recently exceeded
// maxCPUUtilization. usedCPUTime is the total since the process started.
func (d *contentionDetector) observe(now time.Time, usedCPUTime time.Duration, runnableGoroutines, gomaxprocs uint64) (contended bool) {
	if !d.prevSampleTime.IsZero() {
		spent := time.Duration(float64(usedCPUTime-d.prevCPUTime) / (maxCPUUtilization * d.availableCPUs))
		d.credit = min(max(d.credit+now.Sub(d.prevSampleTime)-spent, -maxCPUDebt), maxCPUCredit)
	}
	d.prevSampleTime = now
	d.prevCPUTime = usedCPUTime
	return d.credit < 0 || runnableGoroutines >= gomaxprocs
}
