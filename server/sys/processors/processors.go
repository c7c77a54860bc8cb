package processors

import (
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"metastore.io/metastore/server/sys/pace"
	"metastore.io/metastore/server/sys/tick"
)

const (
	// sampleInterval is how often the load is sampled and GOMAXPROCS is reconsidered.
	sampleInterval = 100 * time.Millisecond
	// maxAvgRunnableGoroutines is the threshold for switching from one CPU to all CPUs. It applies to the
	// number of goroutines that are waiting for a CPU, averaged over one sampleInterval.
	maxAvgRunnableGoroutines = 2.0
	// cpuSaturationThreshold is the utilization at which one CPU counts as saturated, averaged over half a
	// second.
	cpuSaturationThreshold = 0.9
	// A member switches to GOMAXPROCS=1 after it has used at most lowCPUUsageThreshold CPUs for
	// lowUsageTimeBeforeSingleCPU.
	lowCPUUsageThreshold        = 1.0
	lowUsageTimeBeforeSingleCPU = time.Second
	// singleCPUStableDuration is how long a switch to GOMAXPROCS=1 must last to count as successful. If the
	// member has to switch back to all CPUs sooner, the wait before its next attempt doubles, up to
	// maxSingleCPURetryBackoff.
	singleCPUStableDuration  = 10 * time.Second
	maxSingleCPURetryBackoff = time.Minute
	// maxSingleCPUHeapBytes is the live heap size above which a member always uses all CPUs, because one CPU would
	// take too long to collect garbage while it also serves requests.
	maxSingleCPUHeapBytes = 256 << 20
)

// AutoTuneGOMAXPROCS adjusts GOMAXPROCS until stop is called. It does nothing if the user has set GOMAXPROCS.
func AutoTuneGOMAXPROCS() (stop func()) {
	if _, known := cpuTime(); !known || os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return func() {}
	}
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { runGOMAXPROCSTuner(done) })
	return func() {
		close(done)
		running.Wait()
	}
}

func runGOMAXPROCSTuner(done <-chan struct{}) {
	defer runtime.SetDefaultGOMAXPROCS()
	var c gomaxprocsGovernor
	m := newCPULoadMeter()
	for {
		var stepped <-chan struct{}
		if c.usingSingleCPU { // react to a long-running task without waiting for the ticker
			stepped = pace.LongTaskSignal()
		}
		select {
		case <-done:
			return
		case <-stepped:
			pace.SignalLongTask() // receiving cleared the long-task signal, so set it again for readSample to see
		case <-tick.Next(sampleInterval):
		}
		if was := c.usingSingleCPU; c.observeSample(m.readSample()) != was {
			setSingleCPU(c.usingSingleCPU)
		}
	}
}

func setSingleCPU(singleCPU bool) {
	if singleCPU {
		runtime.GOMAXPROCS(1)
	} else {
		runtime.SetDefaultGOMAXPROCS()
	}
}

// cpuLoadSample describes the process's activity during one interval.
type cpuLoadSample struct {
	// avgRunnableGoroutines is the average number of goroutines that waited for a CPU, and usedCPUs is the average
	// number of CPUs in use.
	avgRunnableGoroutines, usedCPUs float64
	liveHeapBytes                   uint64
	// hasLongRunningTask is true if a long-running task, such as a large list or a login, was active. On one CPU, small
	// requests would queue behind it.
	hasLongRunningTask bool
}

// gomaxprocsGovernor decides between one CPU and all CPUs.
type gomaxprocsGovernor struct {
	usingSingleCPU bool
	// timeInCurrentMode is the time since the last switch between one CPU and all CPUs. timeAtLowCPUUsage is
	// how long the load has continuously been low enough for one CPU.
	timeInCurrentMode, timeAtLowCPUUsage time.Duration
	// singleCPURetryBackoff is how long to use all CPUs before trying a single CPU again.
	singleCPURetryBackoff time.Duration
	// avgUsedCPUs is the moving average of cpuLoadSample.usedCPUs.
	avgUsedCPUs float64
}

// observeSample processes the sample of one interval and reports whether to use a single CPU.
func (c *gomaxprocsGovernor) observeSample(s cpuLoadSample) (singleCPU bool) {
	c.timeInCurrentMode += sampleInterval
	c.avgUsedCPUs += (s.usedCPUs - c.avgUsedCPUs) / 5
	enough := s.avgRunnableGoroutines <= maxAvgRunnableGoroutines && !s.hasLongRunningTask && s.liveHeapBytes <= maxSingleCPUHeapBytes
	if c.usingSingleCPU {
		if !enough || c.avgUsedCPUs > cpuSaturationThreshold {
			c.singleCPURetryBackoff *= 2
			if c.timeInCurrentMode >= singleCPUStableDuration {
				c.singleCPURetryBackoff = 0
			}
			c.singleCPURetryBackoff = min(max(c.singleCPURetryBackoff, lowUsageTimeBeforeSingleCPU), maxSingleCPURetryBackoff)
			c.usingSingleCPU = false
			c.timeInCurrentMode = 0
			c.timeAtLowCPUUsage = 0
		}
		return c.usingSingleCPU
	}
	if c.timeAtLowCPUUsage += sampleInterval; !enough || s.usedCPUs > lowCPUUsageThreshold {
		c.timeAtLowCPUUsage = 0
	}
	if c.timeAtLowCPUUsage >= lowUsageTimeBeforeSingleCPU && c.timeInCurrentMode >= c.singleCPURetryBackoff {
		c.usingSingleCPU = true
		c.timeInCurrentMode = 0
		c.avgUsedCPUs = 0
	}
	return c.usingSingleCPU
}

// schedLatencySamplingRate scales the counts in the Go runtime's scheduling latency histogram, which records
// only every eighth event.
const schedLatencySamplingRate = 8

// cpuLoadMeter measures the process's activity between successive calls to readSample.
type cpuLoadMeter struct {
	runtimeMetrics []metrics.Sample
	// prevSchedLatencyCounts, prevCPUTime and prevSampleTime are the values from the previous call to
	// readSample.
	prevSchedLatencyCounts []uint64
	prevCPUTime            time.Duration
	prevSampleTime         time.Time
}

func newCPULoadMeter() *cpuLoadMeter {
	m := &cpuLoadMeter{runtimeMetrics: []metrics.Sample{{Name: "/sched/latencies:seconds"}, {Name: "/gc/heap/live:bytes"}}}
	m.readSample()
	return m
}

func (m *cpuLoadMeter) readSample() (s cpuLoadSample) {
	now := time.Now()
	cpu, _ := cpuTime()
	elapsedSeconds := now.Sub(m.prevSampleTime).Seconds()
	s.usedCPUs = (cpu - m.prevCPUTime).Seconds() / elapsedSeconds
	metrics.Read(m.runtimeMetrics)
	h := m.runtimeMetrics[0].Value.Float64Histogram()
	if m.prevSchedLatencyCounts == nil {
		m.prevSchedLatencyCounts = make([]uint64, len(h.Counts))
	}
	for i, n := range h.Counts {
		// Skip the histogram's first bucket, whose lower bound is negative infinity.
		if delta := n - m.prevSchedLatencyCounts[i]; delta > 0 && i > 0 {
			s.avgRunnableGoroutines += float64(delta) * h.Buckets[i] * schedLatencySamplingRate / elapsedSeconds
		}
		m.prevSchedLatencyCounts[i] = n
	}
	s.liveHeapBytes = m.runtimeMetrics[1].Value.Uint64()
	select {
	case <-pace.LongTaskSignal():
		s.hasLongRunningTask = true
	default:
	}
	m.prevCPUTime = cpu
	m.prevSampleTime = now
	return s
}
