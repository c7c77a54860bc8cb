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
	// interval is the time between two decisions.
	interval = 100 * time.Millisecond
	// crowd is how many goroutines may wait for a processor, on average over an interval.
	crowd = 2.0
	// fullProcessor is the use at which one processor counts as full, on average over half a second.
	fullProcessor = 0.9
	// One processor is tried after a member has used no more than fewProcessors for calmTime.
	fewProcessors = 1.0
	calmTime      = time.Second
	// If one processor is enough for less than lastingTime, the next try comes after twice the last
	// pause, up to longestPause.
	lastingTime  = 10 * time.Second
	longestPause = time.Minute
	// largeHeapBytes is the live heap from which on a member keeps all processors: one alone would
	// take long to collect the garbage, beside the requests.
	largeHeapBytes = 256 << 20
)

// Follow chooses the number of processors until stop is called. It leaves the choice to a user who
// has set GOMAXPROCS.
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
		if c.one { // long work does not wait for the ticker
			stepped = pace.Stepped()
		}
		select {
		case <-done:
			return
		case <-stepped:
			pace.Step() // for the meter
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

// sample is what a member did in an interval.
type sample struct {
	// waiting is how many goroutines waited for a processor, and used how many processors the
	// process used, on average.
	waiting, used float64
	heapBytes     uint64
	// longWork says that long work has gone on, such as a large list or a login. On one processor, small
	// requests would wait behind it.
	longWork bool
}

// choice decides between one processor and all.
type choice struct {
	one bool
	// held is how long that has been so, and calm how long one processor would have been enough.
	held, calm time.Duration
	// pause is how long all processors are used before the next try with one.
	pause time.Duration
	// used is the moving average of sample.used.
	used float64
}

// next takes in the sample of an interval.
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

// sampledWaits is 8 because Go notes only every eighth wait.
const sampledWaits = 8

// meter reads what the process did since the last call.
type meter struct {
	samples []metrics.Sample
	// waits, cpu and at are from the last call.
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
		if more := n - m.waits[i]; more > 0 && i > 0 { // the first bucket has no lower end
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
