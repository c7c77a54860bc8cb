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
type workMetrics struct {
	apply                    prometheus.Observer
	applyVec                 *prometheus.HistogramVec
	pause, indexPause, sweep prometheus.Histogram
	sweptRows                prometheus.Counter
	lastSweep                prometheus.Gauge
	flush, flushSync         prometheus.Histogram
	snapshot, snapshotSync   prometheus.Histogram
	promoted                 prometheus.Counter
	notPromoted              *prometheus.CounterVec
	expiredLeases            prometheus.Counter
}

func newWorkMetrics() workMetrics {
	m := workMetrics{
		applyVec: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_server_apply_duration_seconds", Help: "The latency distributions of applying a batch of committed entries.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 20),
		}, []string{"version", "op", "success"}),
		pause: newHistogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Bucketed histogram of apply pauses while compaction removes rows.", 1, 13),
		indexPause: newHistogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Bucketed histogram of index compaction pause "+
			"duration. The index is compacted during the same pauses as the database.", 0.5, 14),
		sweep:     newHistogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Bucketed histogram of db compaction total duration.", 100, 14),
		sweptRows: newCounter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted."),
		lastSweep: newGauge("etcd_debugging_mvcc_db_compaction_last", "The unix time of the last db compaction. Resets to 0 on start."),
		flush: newHistogram("etcd_debugging_snap_save_total_duration_seconds", "The total latency distributions of flushing the "+
			"state to disk and truncating the Raft log.", 0.001, 14),
		flushSync: newHistogram("etcd_snap_fsync_duration_seconds", "The latency distributions of flushing the state to disk "+
			"before the Raft log is truncated.", 0.001, 14),
		snapshot:     newHistogram("etcd_snap_db_save_total_duration_seconds", "The total latency distributions of storing a received snapshot.", 0.1, 10),
		snapshotSync: newHistogram("etcd_snap_db_fsync_duration_seconds", "The latency distributions of fsyncing a received snapshot.", 0.001, 14),
		promoted:     newCounter("etcd_server_learner_promote_successes", "The total number of successful learner promotions while this member is leader."),
		notPromoted: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_learner_promote_failures",
			Help: "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
		}, []string{"Reason"}),
		expiredLeases: newCounter("etcd_debugging_server_lease_expired_total", "The total number of expired leases."),
	}
	m.apply = m.applyVec.WithLabelValues("v3", "Batch", "true")
	return m
}

func (m workMetrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.applyVec, m.pause, m.indexPause, m.sweep, m.sweptRows, m.lastSweep,
		m.flush, m.flushSync, m.snapshot, m.snapshotSync, m.promoted, m.notPromoted, m.expiredLeases}
}

func (m workMetrics) Applied(took time.Duration) { m.apply.Observe(took.Seconds()) }

func (m workMetrics) Swept(pause time.Duration, rows uint64) {
	ms := pause.Seconds() * 1e3
	m.pause.Observe(ms)
	m.indexPause.Observe(ms)
	m.sweptRows.Add(float64(rows))
}

func (m workMetrics) SweepEnded(took time.Duration) {
	m.sweep.Observe(took.Seconds() * 1e3)
	m.lastSweep.SetToCurrentTime()
}

func (m workMetrics) Flushed(sync, total time.Duration) {
	m.flushSync.Observe(sync.Seconds())
	m.flush.Observe(total.Seconds())
}

func (m workMetrics) SnapshotStored(sync, total time.Duration) {
	m.snapshotSync.Observe(sync.Seconds())
	m.snapshot.Observe(total.Seconds())
}

func (m workMetrics) Promoted(err error) {
	if err == nil {
		m.promoted.Inc()
		return
	}
	m.notPromoted.WithLabelValues(promoteReason(err)).Inc()
}

func (m workMetrics) Expiring(_ state.KeyspaceID, _ uint64, leases []lease.ID) {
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
