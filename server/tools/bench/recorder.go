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
	minLatency                 = time.Microsecond
	maxLatency                 = 100 * time.Second
	histogramSignificantDigits = 3
)

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(int64(minLatency), int64(maxLatency), histogramSignificantDigits)
}

// latencyRecorder collects latencies by kind of operation.
type latencyRecorder struct {
	opKindNames []string
	shards      []*latencyShard

	// mu guards the fields below.
	mu                           sync.Mutex
	startTime, intervalStartTime time.Time
	totalHistogramByOpKind       []*hdrhistogram.Histogram
	intervalHistogram            *hdrhistogram.Histogram
	completedIntervals           []IntervalStats
}

// latencyShard collects the latencies of some of the workers during the current reporting interval. Workers
// are spread over several shards to reduce lock contention.
type latencyShard struct {
	mu                sync.Mutex
	histogramByOpKind []*hdrhistogram.Histogram
}

func newLatencyRecorder(kinds []string) *latencyRecorder {
	r := &latencyRecorder{opKindNames: kinds, intervalHistogram: newHistogram()}
	r.totalHistogramByOpKind = newHistograms(len(kinds))
	for range min(8, runtime.GOMAXPROCS(0)) {
		r.shards = append(r.shards, &latencyShard{histogramByOpKind: newHistograms(len(kinds))})
	}
	return r
}

// start marks the start of the measurement.
func (r *latencyRecorder) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startTime = time.Now()
	r.intervalStartTime = r.startTime
}

func newHistograms(n int) []*hdrhistogram.Histogram {
	list := make([]*hdrhistogram.Histogram, n)
	for i := range list {
		list[i] = newHistogram()
	}
	return list
}

func (r *latencyRecorder) shardForWorker(i int) *latencyShard { return r.shards[i%len(r.shards)] }

func (s *latencyShard) recordLatency(kind int, d time.Duration) {
	s.mu.Lock()
	// This cannot fail, because the value is clamped to the histogram's range.
	_ = s.histogramByOpKind[kind].RecordValue(int64(min(max(d, 0), maxLatency)))
	s.mu.Unlock()
}

// finishReportingInterval ends the current reporting interval and starts the next one. It adds the interval's latencies
// to the totals, and returns its statistics for all kinds of operations together.
func (r *latencyRecorder) finishReportingInterval() IntervalStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.intervalHistogram.Reset()
	for _, s := range r.shards {
		s.mu.Lock()
		for kind, h := range s.histogramByOpKind {
			if h.TotalCount() > 0 {
				r.totalHistogramByOpKind[kind].Merge(h)
				r.intervalHistogram.Merge(h)
				h.Reset()
			}
		}
		s.mu.Unlock()
	}
	n := r.intervalHistogram.TotalCount()
	last := IntervalStats{
		ElapsedSeconds: now.Sub(r.startTime).Seconds(), OperationCount: n,
		OpsPerSecond: float64(n) / max(now.Sub(r.intervalStartTime).Seconds(), 1e-6),
		P50Micros:    nanosToMicros(r.intervalHistogram.ValueAtQuantile(50)),
		P99Micros:    nanosToMicros(r.intervalHistogram.ValueAtQuantile(99)),
	}
	r.intervalStartTime = now
	r.completedIntervals = append(r.completedIntervals, last)
	return last
}

// percentileMicros returns a latency percentile of one kind of operation. It excludes the reporting interval
// that is still in progress.
func (r *latencyRecorder) percentileMicros(kind int, percentile float64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return nanosToMicros(r.totalHistogramByOpKind[kind].ValueAtQuantile(percentile))
}

// mergedHistogram returns one histogram with the latencies of the operation kinds whose indexes are in [from,
// to). It excludes the reporting interval that is still in progress.
func (r *latencyRecorder) mergedHistogram(from, to int) *hdrhistogram.Histogram {
	sum := newHistogram()
	for _, h := range r.totalHistogramByOpKind[from:to] {
		sum.Merge(h)
	}
	return sum
}

func nanosToMicros(nanos int64) float64 { return float64(nanos) / 1000 }
