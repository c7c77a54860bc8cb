package processors

import (
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"time"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// sampleInterval is how often the load is sampled and GOMAXPROCS is reconsidered.
	sampleInterval = 100 * time.Millisecond
	// maxRunnable is the maximum number of goroutines that may wait for a CPU, averaged over one interval.
	maxRunnable = 2.0
	// saturationThreshold is the utilization at which one CPU counts as saturated, averaged over half a
	// second.
	saturationThreshold = 0.9
	// The member tries a single CPU after it has used at most lowUsageCPUs for lowUsageDuration.
	lowUsageCPUs     = 1.0
	lowUsageDuration = time.Second
	// If a single CPU suffices for less than stableDuration, the backoff before the next attempt doubles, up
	// to maxBackoff.
	stableDuration = 10 * time.Second
	maxBackoff     = time.Minute
	// largeHeapBytes is the live heap size above which a member always uses all CPUs, because one CPU would
	// take too long to collect garbage while it also serves requests.
	largeHeapBytes = 256 << 20
)

// AutoTune adjusts GOMAXPROCS until stop is called. It does nothing if the user has set GOMAXPROCS.
func AutoTune() (stop func()) {
	if _, known := cpuTime(); !known || os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return func() {}
	}
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { runTuner(done) })
	return func() {
		close(done)
		running.Wait()
	}
}

func runTuner(done <-chan struct{}) {
	defer runtime.SetDefaultGOMAXPROCS()
	var c governor
	m := newMeter()
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		var stepped <-chan struct{}
		if c.singleCPU { // react to a long-running task without waiting for the ticker
			stepped = pace.LongTaskSignal()
		}
		select {
		case <-done:
			return
		case <-stepped:
			pace.SignalLongTask() // put the signal back for cpuLoadMeter.readSample
		case <-ticker.C:
		}
		if was := c.singleCPU; c.update(m.read()) != was {
			setSingleCPU(c.singleCPU)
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

// sample describes the process's activity during one interval.
type sample struct {
	// runnable is the average number of goroutines that waited for a CPU, and usedCPUs is the average number
	// of CPUs in use.
	runnable, usedCPUs float64
	heapBytes          uint64
	// longTask is true if a long-running task, such as a large list or a login, was active. On one CPU, small
	// requests would queue behind it.
	longTask bool
}

// governor decides between one CPU and all CPUs.
type governor struct {
	singleCPU bool
	// timeInCurrentMode is the time since the last switch between one CPU and all CPUs. timeAtLowCPUUsage is
	// how long one CPU would have been enough.
	inModeFor, lowUsageFor time.Duration
	// backoff is how long to use all CPUs before trying a single CPU again.
	backoff time.Duration
	// avgUsedCPUs is the moving average of cpuLoadSample.usedCPUs.
	avgUsedCPUs float64
}

// update processes the sample of one interval and reports whether to use a single CPU.
func (c *governor) update(s sample) (singleCPU bool) {
	c.inModeFor += sampleInterval
	c.avgUsedCPUs += (s.usedCPUs - c.avgUsedCPUs) / 5
	enough := s.runnable <= maxRunnable && !s.longTask && s.heapBytes <= largeHeapBytes
	if c.singleCPU {
		if !enough || c.avgUsedCPUs > saturationThreshold {
			c.backoff *= 2
			if c.inModeFor >= stableDuration {
				c.backoff = 0
			}
			c.backoff = min(max(c.backoff, lowUsageDuration), maxBackoff)
			c.singleCPU, c.inModeFor, c.lowUsageFor = false, 0, 0
		}
		return c.singleCPU
	}
	if c.lowUsageFor += sampleInterval; !enough || s.usedCPUs > lowUsageCPUs {
		c.lowUsageFor = 0
	}
	if c.lowUsageFor >= lowUsageDuration && c.inModeFor >= c.backoff {
		c.singleCPU, c.inModeFor, c.avgUsedCPUs = true, 0, 0
	}
	return c.singleCPU
}

// schedSamplingRate is 8 because the Go runtime records only every eighth scheduling latency.
const schedSamplingRate = 8

// meter measures the process's activity between successive calls to readSample.
type meter struct {
	samples []metrics.Sample
	// prevSchedLatencyCounts, prevCPUTime and prevSampleTime are the values from the previous call to
	// readSample.
	waits []uint64
	cpu   time.Duration
	at    time.Time
}

func newMeter() *meter {
	m := &meter{samples: []metrics.Sample{{Name: "/sched/latencies:seconds"}, {Name: "/gc/heap/live:bytes"}}}
	m.read()
	return m
}

func (m *meter) read() (s sample) {
	now := time.Now()
	cpu, _ := cpuTime()
	elapsedSeconds := now.Sub(m.at).Seconds()
	s.usedCPUs = (cpu - m.cpu).Seconds() / elapsedSeconds
	metrics.Read(m.samples)
	h := m.samples[0].Value.Float64Histogram()
	if m.waits == nil {
		m.waits = make([]uint64, len(h.Counts))
	}
	for i, n := range h.Counts {
		if delta := n - m.waits[i]; delta > 0 && i > 0 { // the first bucket has no lower bound
			s.runnable += float64(delta) * h.Buckets[i] * schedSamplingRate / elapsedSeconds
		}
		m.waits[i] = n
	}
	s.heapBytes = m.samples[1].Value.Uint64()
	select {
	case <-pace.LongTaskSignal():
		s.longTask = true
	default:
	}
	m.cpu, m.at = cpu, now
	return s
}
