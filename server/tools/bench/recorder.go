package bench

import (
	"runtime"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Range and precision of the latency histograms. The resolution is half a microsecond, or three significant
// digits.
const (
	minLatency        = time.Microsecond
	maxLatency        = 100 * time.Second
	significantDigits = 3
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(int64(minLatency), int64(maxLatency), significantDigits)
}

// recorder collects latencies by kind of operation.
type recorder struct {
	kinds  []string
	shards []*shard

	// mu guards the fields below.
	mu                  sync.Mutex
	startTime, lastTick time.Time
	totals              []*hdrhistogram.Histogram
	interval            *hdrhistogram.Histogram
	series              []Interval
}

// shard collects the latencies of a subset of the workers since the current interval began, to reduce lock
// contention.
type shard struct {
	mu     sync.Mutex
	counts []*hdrhistogram.Histogram
}

func newRecorder(kinds []string) *recorder {
	r := &recorder{kinds: kinds, interval: newHistogram()}
	r.totals = histograms(len(kinds))
	for range min(8, runtime.GOMAXPROCS(0)) {
		r.shards = append(r.shards, &shard{counts: histograms(len(kinds))})
	}
	return r
}

// start marks the start of the measurement.
func (r *recorder) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startTime = time.Now()
	r.lastTick = r.startTime
}

func histograms(n int) []*hdrhistogram.Histogram {
	list := make([]*hdrhistogram.Histogram, n)
	for i := range list {
		list[i] = newHistogram()
	}
	return list
}

func (r *recorder) shard(i int) *shard { return r.shards[i%len(r.shards)] }

func (s *shard) record(kind int, d time.Duration) {
	s.mu.Lock()
	_ = s.counts[kind].RecordValue(int64(min(max(d, 0), maxLatency))) // cannot fail: the value is clamped to the histogram's range
	s.mu.Unlock()
}

// tick closes the current interval of the time series, which covers all kinds of operations.
func (r *recorder) tick() Interval {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.interval.Reset()
	for _, s := range r.shards {
		s.mu.Lock()
		for kind, h := range s.counts {
			if h.TotalCount() > 0 {
				r.totals[kind].Merge(h)
				r.interval.Merge(h)
				h.Reset()
			}
		}
		s.mu.Unlock()
	}
	n := r.interval.TotalCount()
	last := Interval{
		At: now.Sub(r.startTime).Seconds(), Operations: n,
		Throughput: float64(n) / max(now.Sub(r.lastTick).Seconds(), 1e-6),
		P50:        micros(r.interval.ValueAtQuantile(50)), P99: micros(r.interval.ValueAtQuantile(99)),
	}
	r.lastTick = now
	r.series = append(r.series, last)
	return last
}

// percentileMicros returns a latency percentile of one kind of operation, up to the last closed interval.
func (r *recorder) percentileMicros(kind int, percentile float64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return micros(r.totals[kind].ValueAtQuantile(percentile))
}

// merged returns the combined latencies of the operation kinds in [from, to), up to the last closed interval.
func (r *recorder) merged(from, to int) *hdrhistogram.Histogram {
	sum := newHistogram()
	for _, h := range r.totals[from:to] {
		sum.Merge(h)
	}
	return sum
}

func micros(nanos int64) float64 { return float64(nanos) / 1000 }
