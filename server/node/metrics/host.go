package metrics

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// driverMetrics implements driver.Observer. It records metrics about applied entries, compactions, storage
// engine flushes, snapshots and learner promotions.
type driverMetrics struct {
	applyDuration                                                               prometheus.Observer
	applyDurationVec                                                            *prometheus.HistogramVec
	compactionPauseMillis, indexCompactionPauseMillis, compactionDurationMillis prometheus.Histogram
	compactedRowsTotal                                                          prometheus.Counter
	lastCompactionTimestamp                                                     prometheus.Gauge
	flushDuration, flushFsyncDuration                                           prometheus.Histogram
	snapshotSaveDuration, snapshotFsyncDuration                                 prometheus.Histogram
	learnerPromoteSuccesses                                                     prometheus.Counter
	learnerPromoteFailures                                                      *prometheus.CounterVec
	expiredLeasesTotal                                                          prometheus.Counter
}

func newDriverMetrics() driverMetrics {
	m := driverMetrics{
		applyDurationVec: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_server_apply_duration_seconds", Help: "The latency distributions of applying a batch of committed entries.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 20),
		}, []string{"version", "op", "success"}),
		compactionPauseMillis: newHistogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
			"Bucketed histogram of apply pauses while compaction removes rows.", 1, 13),
		indexCompactionPauseMillis: newHistogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
			"Bucketed histogram of index compaction pause "+
				"duration. The index is compacted during the same pauses as the database.", 0.5, 14),
		compactionDurationMillis: newHistogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
			"Bucketed histogram of db compaction total duration.", 100, 14),
		compactedRowsTotal: newCounter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted."),
		lastCompactionTimestamp: newGauge("etcd_debugging_mvcc_db_compaction_last",
			"The unix time of the last db compaction. Resets to 0 on start."),
		flushDuration: newHistogram("etcd_debugging_snap_save_total_duration_seconds", "The total latency distributions of flushing the "+
			"state to disk and truncating the Raft log.", 0.001, 14),
		flushFsyncDuration: newHistogram("etcd_snap_fsync_duration_seconds", "The latency distributions of flushing the state to disk "+
			"before the Raft log is truncated.", 0.001, 14),
		snapshotSaveDuration: newHistogram("etcd_snap_db_save_total_duration_seconds",
			"The total latency distributions of storing a received snapshot.", 0.1, 10),
		snapshotFsyncDuration: newHistogram("etcd_snap_db_fsync_duration_seconds",
			"The latency distributions of fsyncing a received snapshot.", 0.001, 14),
		learnerPromoteSuccesses: newCounter("etcd_server_learner_promote_successes",
			"The total number of successful learner promotions while this member is leader."),
		learnerPromoteFailures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_learner_promote_failures",
			Help: "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
		}, []string{"Reason"}),
		expiredLeasesTotal: newCounter("etcd_debugging_server_lease_expired_total", "The total number of expired leases."),
	}
	m.applyDuration = m.applyDurationVec.WithLabelValues("v3", "Batch", "true")
	return m
}

func (m driverMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.applyDurationVec, m.compactionPauseMillis, m.indexCompactionPauseMillis,
		m.compactionDurationMillis, m.compactedRowsTotal, m.lastCompactionTimestamp,
		m.flushDuration, m.flushFsyncDuration, m.snapshotSaveDuration, m.snapshotFsyncDuration,
		m.learnerPromoteSuccesses, m.learnerPromoteFailures, m.expiredLeasesTotal}
}

func (m driverMetrics) ObserveApply(duration time.Duration) {
	m.applyDuration.Observe(duration.Seconds())
}

func (m driverMetrics) ObserveCompactionStep(pause time.Duration, rows uint64) {
	ms := pause.Seconds() * 1e3
	m.compactionPauseMillis.Observe(ms)
	m.indexCompactionPauseMillis.Observe(ms)
	m.compactedRowsTotal.Add(float64(rows))
}

func (m driverMetrics) ObserveCompactionFinished(duration time.Duration) {
	m.compactionDurationMillis.Observe(duration.Seconds() * 1e3)
	m.lastCompactionTimestamp.SetToCurrentTime()
}

func (m driverMetrics) ObserveFlush(sync, total time.Duration) {
	m.flushFsyncDuration.Observe(sync.Seconds())
	m.flushDuration.Observe(total.Seconds())
}

func (m driverMetrics) ObserveSnapshotStored(sync, total time.Duration) {
	m.snapshotFsyncDuration.Observe(sync.Seconds())
	m.snapshotSaveDuration.Observe(total.Seconds())
}

func (m driverMetrics) ObserveLearnerPromotion(err error) {
	if err == nil {
		m.learnerPromoteSuccesses.Inc()
		return
	}
	m.learnerPromoteFailures.WithLabelValues(promoteFailureLabel(err)).Inc()
}

func (m driverMetrics) ObserveExpiredLeases(_ state.KeyspaceID, _ uint64, leases []lease.ID) {
	m.expiredLeasesTotal.Add(float64(len(leases)))
}

// promoteFailureLabel returns the label value for a failed promotion. The set of values is small and fixed.
func promoteFailureLabel(err error) string {
	for _, known := range []error{
		raftgroup.ErrLearnerNotReady, state.ErrMemberNotFound, state.ErrNotLearner, raftgroup.ErrUnhealthyCluster, raftgroup.ErrTimeout,
	} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "other"
}
