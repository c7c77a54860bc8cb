package metrics

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// hostMetrics observes applies, compactions, flushes, snapshots and learner promotions.
type hostMetrics struct {
	apply                                   prometheus.Observer
	applyVec                                *prometheus.HistogramVec
	compactionPause, indexPause, compaction prometheus.Histogram
	compactedRows                           prometheus.Counter
	lastCompaction                          prometheus.Gauge
	flush, flushSync                        prometheus.Histogram
	snapshot, snapshotSync                  prometheus.Histogram
	promoted                                prometheus.Counter
	promoteFailures                         *prometheus.CounterVec
	expiredLeases                           prometheus.Counter
}

func newHostMetrics() hostMetrics {
	m := hostMetrics{
		applyVec: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_server_apply_duration_seconds", Help: "The latency distributions of applying a batch of committed entries.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 20),
		}, []string{"version", "op", "success"}),
		compactionPause: newHistogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Bucketed histogram of apply pauses while compaction removes rows.", 1, 13),
		indexPause: newHistogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Bucketed histogram of index compaction pause "+
			"duration. The index is compacted during the same pauses as the database.", 0.5, 14),
		compaction:     newHistogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Bucketed histogram of db compaction total duration.", 100, 14),
		compactedRows:  newCounter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted."),
		lastCompaction: newGauge("etcd_debugging_mvcc_db_compaction_last", "The unix time of the last db compaction. Resets to 0 on start."),
		flush: newHistogram("etcd_debugging_snap_save_total_duration_seconds", "The total latency distributions of flushing the "+
			"state to disk and truncating the Raft log.", 0.001, 14),
		flushSync: newHistogram("etcd_snap_fsync_duration_seconds", "The latency distributions of flushing the state to disk "+
			"before the Raft log is truncated.", 0.001, 14),
		snapshot:     newHistogram("etcd_snap_db_save_total_duration_seconds", "The total latency distributions of storing a received snapshot.", 0.1, 10),
		snapshotSync: newHistogram("etcd_snap_db_fsync_duration_seconds", "The latency distributions of fsyncing a received snapshot.", 0.001, 14),
		promoted:     newCounter("etcd_server_learner_promote_successes", "The total number of successful learner promotions while this member is leader."),
		promoteFailures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_learner_promote_failures",
			Help: "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
		}, []string{"Reason"}),
		expiredLeases: newCounter("etcd_debugging_server_lease_expired_total", "The total number of expired leases."),
	}
	m.apply = m.applyVec.WithLabelValues("v3", "Batch", "true")
	return m
}

func (m hostMetrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.applyVec, m.compactionPause, m.indexPause, m.compaction, m.compactedRows, m.lastCompaction,
		m.flush, m.flushSync, m.snapshot, m.snapshotSync, m.promoted, m.promoteFailures, m.expiredLeases}
}

func (m hostMetrics) Applied(duration time.Duration) { m.apply.Observe(duration.Seconds()) }

func (m hostMetrics) CompactionStep(pause time.Duration, rows uint64) {
	ms := pause.Seconds() * 1e3
	m.compactionPause.Observe(ms)
	m.indexPause.Observe(ms)
	m.compactedRows.Add(float64(rows))
}

func (m hostMetrics) CompactionFinished(duration time.Duration) {
	m.compaction.Observe(duration.Seconds() * 1e3)
	m.lastCompaction.SetToCurrentTime()
}

func (m hostMetrics) Flushed(sync, total time.Duration) {
	m.flushSync.Observe(sync.Seconds())
	m.flush.Observe(total.Seconds())
}

func (m hostMetrics) SnapshotStored(sync, total time.Duration) {
	m.snapshotSync.Observe(sync.Seconds())
	m.snapshot.Observe(total.Seconds())
}

func (m hostMetrics) Promoted(err error) {
	if err == nil {
		m.promoted.Inc()
		return
	}
	m.promoteFailures.WithLabelValues(promoteReason(err)).Inc()
}

func (m hostMetrics) LeasesExpired(_ state.KeyspaceID, _ uint64, leases []lease.ID) {
	m.expiredLeases.Add(float64(len(leases)))
}

// promoteReason returns the label value for a failed promotion. The set of values is small and fixed.
func promoteReason(err error) string {
	for _, known := range []error{replica.ErrLearnerNotReady, state.ErrMemberNotFound, state.ErrNotLearner, replica.ErrUnhealthy, replica.ErrTimeout} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "other"
}
