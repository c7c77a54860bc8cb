package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ScrubMetrics records the progress of the scrub. It implements corruption.ScrubObserver.
type ScrubMetrics struct {
	readBytes   prometheus.Counter
	failures    prometheus.Counter
	completedAt prometheus.Gauge
}

func newScrubMetrics() ScrubMetrics {
	return ScrubMetrics{
		readBytes: newCounter("metastore_scrub_read_bytes_total",
			"Total number of bytes that the scrub has read to verify the checksums of RocksDB's table files."),
		failures: newCounter("metastore_scrub_failures_total",
			"Total number of times that a table file was found corrupt or unreadable. A recorded finding counts at each start."),
		completedAt: newGauge("metastore_scrub_last_completed_timestamp_seconds",
			"Unix time at which the daily scrub last completed. 0 before the first one, and with the memory engine."),
	}
}

func (m ScrubMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.readBytes, m.failures, m.completedAt}
}

// ScrubRead counts bytes that the scrub has read.
func (m ScrubMetrics) ScrubRead(sizeBytes int) { m.readBytes.Add(float64(sizeBytes)) }

// ScrubFailed counts a file that is corrupt or unreadable.
func (m ScrubMetrics) ScrubFailed() { m.failures.Inc() }

// ScrubCompleted records when the scrub last completed.
func (m ScrubMetrics) ScrubCompleted(at time.Time) { m.completedAt.Set(float64(at.Unix())) }
