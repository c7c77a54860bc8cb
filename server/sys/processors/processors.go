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
	// sampleInterval is the time between two decisions.
	interval = 100 * time.Millisecond
	// maxRunnable is the maximum number of goroutines that may wait for a CPU, averaged over one interval.
	crowd = 2.0
	// saturationThreshold is the utilization at which one CPU counts as saturated, averaged over half a
	// second.
	fullProcessor = 0.9
	// The member tries a single CPU after it has used at most lowUsageCPUs for lowUsageDuration.
	fewProcessors = 1.0
	calmTime      = time.Second
	// If a single CPU suffices for less than stableDuration, the backoff before the next attempt doubles, up
	// to maxBackoff.
	lastingTime  = 10 * time.Second
	longestPause = time.Minute
	// largeHeapBytes is the live heap size above which a member always uses all CPUs, because one CPU would
	// take too long to collect garbage while it also serves requests.
	largeHeapBytes = 256 << 20
)

// AutoTune adjusts GOMAXPROCS until stop is called. It does nothing if the user has set GOMAXPROCS.
func Follow() (stop func()) {
	if _, known := cpuTime(); !known || os.Getenv("GOMAXPROCS") != "" || runtime.GOMAXPROCS(0) == 1 {
		return func() {}
	}
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { follow(done) })
	return func() {
		close(done)
		running.Wait()
	}
}

func follow(done <-chan struct{}) {
	defer runtime.SetDefaultGOMAXPROCS()
	var c choice
	m := newMeter()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		var stepped <-chan struct{}
		if c.one { // react to a long-running task without waiting for the ticker
			stepped = pace.Stepped()
		}
		select {
		case <-done:
			return
		case <-stepped:
			pace.Step() // put the signal back for meter.read
		case <-ticker.C:
		}
		if was := c.one; c.next(m.read()) != was {
			use(c.one)
		}
	}
}

func use(one bool) {
	if one {
		runtime.GOMAXPROCS(1)
	} else {
		runtime.SetDefaultGOMAXPROCS()
	}
}

// sample describes the process's activity during one interval.
type sample struct {
	// runnable is the average number of goroutines that waited for a CPU, and usedCPUs is the average number
	// of CPUs in use.
	waiting, used float64
	heapBytes     uint64
	// longTask is true if a long-running task, such as a large list or a login, was active. On one CPU, small
	// requests would queue behind it.
	longWork bool
}

// governor decides between one CPU and all CPUs.
type choice struct {
	one bool
	// inModeFor is how long the current mode has lasted, and lowUsageFor is how long one CPU would have been
	// enough.
	held, calm time.Duration
	// backoff is how long to use all CPUs before trying a single CPU again.
	pause time.Duration
	// avgUsedCPUs is the moving average of sample.usedCPUs.
	used float64
}

// update processes the sample of one interval and reports whether to use a single CPU.
func (c *choice) next(s sample) (one bool) {
	c.held += interval
	c.used += (s.used - c.used) / 5
	enough := s.waiting <= crowd && !s.longWork && s.heapBytes <= largeHeapBytes
	if c.one {
		if !enough || c.used > fullProcessor {
			c.pause *= 2
			if c.held >= lastingTime {
				c.pause = 0
			}
			c.pause = min(max(c.pause, calmTime), longestPause)
			c.one, c.held, c.calm = false, 0, 0
		}
		return c.one
	}
	if c.calm += interval; !enough || s.used > fewProcessors {
		c.calm = 0
	}
	if c.calm >= calmTime && c.held >= c.pause {
		c.one, c.held, c.used = true, 0, 0
	}
	return c.one
}

// schedSamplingRate is 8 because the Go runtime records only every eighth scheduling latency.
const sampledWaits = 8

// meter measures the process's activity between successive calls to read.
type meter struct {
	samples []metrics.Sample
	// waits, cpu and at are the values from the previous call.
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
	took := now.Sub(m.at).Seconds()
	s.used = (cpu - m.cpu).Seconds() / took
	metrics.Read(m.samples)
	h := m.samples[0].Value.Float64Histogram()
	if m.waits == nil {
		m.waits = make([]uint64, len(h.Counts))
	}
	for i, n := range h.Counts {
		if more := n - m.waits[i]; more > 0 && i > 0 { // the first bucket has no lower bound
			s.waiting += float64(more) * h.Buckets[i] * sampledWaits / took
		}
		m.waits[i] = n
	}
	s.heapBytes = m.samples[1].Value.Uint64()
	select {
	case <-pace.Stepped():
		s.longWork = true
	default:
	}
	m.cpu, m.at = cpu, now
	return s
}
