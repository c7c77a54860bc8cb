package rpc

import (
	"runtime"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/version"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/mvcc"
)

// storeMetricsCollector collects the metrics of one keyspace. Most values are read from the
// backend at scrape time. Metrics with an etcd equivalent use etcd's name. Per-RPC metrics are in package
// callmetrics.
type storeMetricsCollector struct {
	*keyspace
	limits service.Limits
}

// memberMetricsCollector collects the metrics that describe the member, which are hidden from tenants.
type memberMetricsCollector struct{ server *Server }

func newMetricDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descHasLeader          = newMetricDesc("etcd_server_has_leader", "1 if this member knows of a leader, 0 otherwise.")
	descIsLeader           = newMetricDesc("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.")
	descIsLearner          = newMetricDesc("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.")
	descLeaderChanges      = newMetricDesc("etcd_server_leader_changes_seen_total", "The number of leader changes seen.")
	descProposalsCommitted = newMetricDesc("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.")
	descProposalsApplied   = newMetricDesc("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.")
	descProposalsPending   = newMetricDesc("etcd_server_proposals_pending", "The current number of pending proposals to commit.")
	descProposalsFailed    = newMetricDesc("etcd_server_proposals_failed_total", "The total number of failed proposals seen.")
	descQuotaBackendBytes  = newMetricDesc("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.")
	descHealthSuccess      = newMetricDesc("etcd_server_health_success", "The total number of successful health checks.")
	descHealthFailures     = newMetricDesc("etcd_server_health_failures", "The total number of failed health checks.")
	descServerVersion      = newMetricDesc("etcd_server_version",
		"Version of etcd whose API this member implements. The value is always 1.", "server_version")
	descGoVersion = newMetricDesc("etcd_server_go_version",
		"Which Go version server is running with. 1 for 'server_go_version' label with current version.", "server_go_version")
	descServerID = newMetricDesc("etcd_server_id",
		"Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.", "server_id")
	descClusterVersion = newMetricDesc("etcd_cluster_version",
		"Major and minor etcd version of the cluster. The value is always 1.", "cluster_version")
	descKnownPeers = newMetricDesc("etcd_network_known_peers",
		"1 for each member of the cluster that this member knows, including itself.", "Local", "Remote")
	descClientReceivedBytes = newMetricDesc("etcd_network_client_grpc_received_bytes_total",
		"The total number of bytes received from grpc clients.")
	descClientSentBytes = newMetricDesc("etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients.")
	descBuildInfo       = newMetricDesc("metastore_build_info",
		"Version of MetaStore that is running. The value is always 1.", "version")

	descDBSizeBytes = newMetricDesc("etcd_mvcc_db_total_size_in_bytes",
		"Total size of the underlying database physically allocated in bytes.")
	descDBInUseBytes = newMetricDesc("etcd_mvcc_db_total_size_in_use_in_bytes",
		"Total size of the underlying database logically in use in bytes.")
	descPutTotal    = newMetricDesc("etcd_mvcc_put_total", "Total number of puts seen by this member.")
	descDeleteTotal = newMetricDesc("etcd_mvcc_delete_total", "Total number of deletes seen by this member.")
	descRangeTotal  = newMetricDesc("etcd_mvcc_range_total", "Total number of ranges seen by this member.")
	descTxnTotal    = newMetricDesc("etcd_mvcc_txn_total", "Total number of txns seen by this member.")

	descCurrentRev       = newMetricDesc("etcd_debugging_mvcc_current_revision", "The current revision of store.")
	descCompactRev       = newMetricDesc("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.")
	descKeyCount         = newMetricDesc("etcd_debugging_mvcc_keys_total", "Total number of keys.")
	descWatchStreamCount = newMetricDesc("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.")
	descWatcherCount     = newMetricDesc("etcd_debugging_mvcc_watcher_total", "Total number of watchers.")
	descSlowWatchers     = newMetricDesc("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.")
	descWatchEventsTotal = newMetricDesc("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.")
	descPendingEvents    = newMetricDesc("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.")
	descPutBytes         = newMetricDesc("etcd_debugging_mvcc_total_put_size_in_bytes",
		"The total size of put kv pairs seen by this member.")
	descAuthRev     = newMetricDesc("etcd_debugging_auth_revision", "The current revision of auth store.")
	descAlarmActive = newMetricDesc("etcd_debugging_server_alarms", "Active alarms, by member and alarm type.",
		"server_id", "alarm_type")
	descKeyspaceCount = newMetricDesc("metastore_keyspaces", "Number of keyspaces, excluding the default keyspace.")
	descLeaseCount    = newMetricDesc("metastore_leases", "Number of active leases.")
)

// Describe implements prometheus.Collector. It sends no descriptors, because deriving them from Collect would
// query a backend that may not be running yet.
func (m *storeMetricsCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *storeMetricsCollector) Collect(ch chan<- prometheus.Metric) {
	gauge, counter := newEmitFuncs(ch)
	gauge(descServerVersion, 1, EtcdVersion)
	gauge(descQuotaBackendBytes, float64(m.limits.QuotaBytes()))
	counter(descProposalsFailed, m.services.FailedProposalCount.Load())
	counter(descRangeTotal, m.services.RangeCount.Load())
	counter(descTxnTotal, m.services.TxnCount.Load())
	healthy, unhealthy := m.endpoints.HealthCheckCounts()
	counter(descHealthSuccess, healthy)
	counter(descHealthFailures, unhealthy)
	m.collectStoreMetrics(gauge)
	m.collectWatchMetrics(gauge, counter)
	gauge(descHasLeader, boolToFloat(m.backend.Status().LeaderID != 0))
}

// Describe implements prometheus.Collector, like that of storeMetricsCollector.
func (m *memberMetricsCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *memberMetricsCollector) Collect(ch chan<- prometheus.Metric) {
	gauge, counter := newEmitFuncs(ch)
	if m.server.servesTenants() {
		m.collectKeyspaceMetrics(gauge, ch)
		m.collectReplicaMetrics(gauge)
	}
	m.collectProtectionMetrics(gauge, counter)
	m.collectIndexMemoryMetrics(gauge)
	m.collectPrefixMetrics(gauge)
	gauge(descBuildInfo, 1, Version)
	gauge(descGoVersion, 1, runtime.Version())
	counter(descClientReceivedBytes, m.server.services.Codec.ReceivedBytes.Load())
	counter(descClientSentBytes, m.server.services.Codec.SentBytes.Load())
	m.collectRaftMetrics(gauge, counter)
	m.collectMemberMetrics(gauge)
}

type (
	emitGaugeFunc   func(d *prometheus.Desc, v float64, labels ...string)
	emitCounterFunc func(d *prometheus.Desc, v uint64)
)

func newEmitFuncs(ch chan<- prometheus.Metric) (gauge emitGaugeFunc, counter emitCounterFunc) {
	gauge = func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter = func(d *prometheus.Desc, v uint64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	return gauge, counter
}

func (m *memberMetricsCollector) collectRaftMetrics(gauge emitGaugeFunc, counter emitCounterFunc) {
	st := m.server.backend.Status()
	gauge(descIsLeader, boolToFloat(st.IsLeader()))
	gauge(descIsLearner, boolToFloat(st.IsLearner))
	gauge(descProposalsCommitted, float64(st.CommitIndex)) // the proposal totals are gauges, as in etcd
	gauge(descProposalsApplied, float64(st.AppliedIndex))
	gauge(descProposalsPending, float64(st.PendingProposalCount))
	counter(descLeaderChanges, st.LeaderChangeCount)
}

func (m *storeMetricsCollector) collectStoreMetrics(gauge emitGaugeFunc) {
	machine := m.backend.Keyspace()
	size := machine.Size()
	gauge(descDBSizeBytes, float64(size.TotalBytes))
	gauge(descDBInUseBytes, float64(size.UsedBytes))
	kv := machine.KV()
	gauge(descCurrentRev, float64(kv.Rev()))
	gauge(descCompactRev, float64(kv.CompactRev()))
	if all, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true}); err == nil {
		gauge(descKeyCount, float64(all.Count))
	}
	for _, a := range machine.Alarms() {
		gauge(descAlarmActive, 1, formatHexID(a.MemberID), a.Alarm.String())
	}
	gauge(descLeaseCount, float64(machine.Leases().Len()))
	gauge(descAuthRev, float64(machine.Auth().Revision()))
}

func (m *memberMetricsCollector) collectMemberMetrics(gauge emitGaugeFunc) {
	self := formatHexID(m.server.backend.Status().ID)
	machine := m.server.backend.Keyspace()
	gauge(descServerID, 1, self)
	if v := machine.ClusterVersion(); v != "" {
		gauge(descClusterVersion, 1, version.Cluster(v)) // the label holds only the major and minor version
	}
	for _, other := range machine.Members() {
		gauge(descKnownPeers, 1, self, formatHexID(other.ID))
	}
}

func formatHexID(id uint64) string { return strconv.FormatUint(id, 16) }

func (m *storeMetricsCollector) collectWatchMetrics(gauge emitGaugeFunc, counter emitCounterFunc) {
	w := m.backend.Hub().Stats()
	gauge(descWatchStreamCount, float64(w.StreamCount))
	gauge(descWatcherCount, float64(w.WatcherCount))
	gauge(descSlowWatchers, float64(w.UnsyncedWatcherCount))
	counter(descWatchEventsTotal, w.SentEventCount)
	gauge(descPendingEvents, float64(w.PendingEventCount))
	gauge(descPutBytes, float64(w.PutBytes)) // this total is a gauge, as in etcd
	counter(descPutTotal, w.PutEventCount)
	counter(descDeleteTotal, w.DeleteEventCount)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func newAuditDropsMetric(l *audit.Log) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "metastore_audit_dropped_lines_total",
		Help: "Lines of the audit log that were dropped because its output was too slow or failed.",
	}, func() float64 { return float64(l.Dropped()) })
}
