package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// walMetrics records the size and latency of WAL writes.
type walMetrics struct {
	writeDuration, fsyncDuration prometheus.Histogram
	writtenBytes                 prometheus.Gauge
}

func newWALMetrics() walMetrics {
	return walMetrics{
		writeDuration: newHistogram("etcd_disk_wal_write_duration_seconds", "The latency distributions of write called by WAL.", 0.001, 14),
		fsyncDuration: newHistogram("etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.", 0.001, 14),
		// Despite its _total suffix, this metric is a gauge, as in etcd.
		writtenBytes: newGauge("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL."),
	}
}

func (m walMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.writeDuration, m.fsyncDuration, m.writtenBytes}
}

func (m walMetrics) ObserveAppend(sizeBytes int, write, sync time.Duration) {
	m.writtenBytes.Add(float64(sizeBytes))
	m.writeDuration.Observe(write.Seconds())
	m.fsyncDuration.Observe(sync.Seconds())
}

// engineMetrics records the storage engine's metrics. In etcd's metric names, a "commit" corresponds to one
// write batch. The engine does not fsync a batch, because the WAL already holds the same data.
type engineMetrics struct {
	commitDuration, commitWriteDuration, defragDuration prometheus.Histogram
	defragInProgress, openSnapshots                     prometheus.Gauge
}

func newEngineMetrics() engineMetrics {
	return engineMetrics{
		commitDuration: newHistogram("etcd_disk_backend_commit_duration_seconds",
			"The latency distributions of batch commits in the storage engine.", 0.001, 14),
		commitWriteDuration: newHistogram("etcd_debugging_disk_backend_commit_write_duration_seconds",
			"The latency distributions of the write phase of a "+
				"commit, which in MetaStore is the whole commit.", 0.001, 14),
		defragDuration: newHistogram("etcd_disk_backend_defrag_duration_seconds",
			"The latency distribution of backend defragmentation.", 0.1, 13),
		defragInProgress: newGauge("etcd_disk_defrag_inflight",
			"Whether or not defrag is active on the member. 1 means active, 0 means not."),
		openSnapshots: newGauge("etcd_mvcc_db_open_read_transactions", "The number of currently open storage engine snapshots."),
	}
}

func (m engineMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.commitDuration, m.commitWriteDuration, m.defragDuration, m.defragInProgress, m.openSnapshots}
}

func (m engineMetrics) BatchApplied(duration time.Duration) {
	s := duration.Seconds()
	m.commitDuration.Observe(s)
	m.commitWriteDuration.Observe(s)
}

func (m engineMetrics) DefragmentStarted() { m.defragInProgress.Inc() }

func (m engineMetrics) DefragmentFinished(duration time.Duration) {
	m.defragInProgress.Dec()
	m.defragDuration.Observe(duration.Seconds())
}

func (m engineMetrics) SnapshotOpened() { m.openSnapshots.Inc() }
func (m engineMetrics) SnapshotClosed() { m.openSnapshots.Dec() }

// leaseMetrics observes lease grants, revocations and renewals.
type leaseMetrics struct {
	grantedTotal, revokedTotal, renewedTotal prometheus.Counter
	grantedTTLSeconds                        prometheus.Histogram
}

func newLeaseMetrics() leaseMetrics {
	return leaseMetrics{
		grantedTotal:      newCounter("etcd_debugging_lease_granted_total", "The total number of granted leases."),
		revokedTotal:      newCounter("etcd_debugging_lease_revoked_total", "The total number of revoked leases."),
		renewedTotal:      newCounter("etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader."),
		grantedTTLSeconds: newHistogram("etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.", 1, 24),
	}
}

func (m leaseMetrics) collectors() []prometheus.Collector {
	return []prometheus.Collector{m.grantedTotal, m.revokedTotal, m.renewedTotal, m.grantedTTLSeconds}
}

func (m leaseMetrics) Granted(ttlSeconds int64) {
	m.grantedTotal.Inc()
	m.grantedTTLSeconds.Observe(float64(ttlSeconds))
}

func (m leaseMetrics) Revoked() { m.revokedTotal.Inc() }
func (m leaseMetrics) Renewed() { m.renewedTotal.Inc() }
