package rpc

import (
	"runtime"
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"go.etcd.io/etcd/api/v3/version"

	"metastore.io/metastore/server/store/mvcc"
)

// metrics collects the metrics of a keyspace's store and of the member. Most values are read from the backend
// at scrape time. Metrics with an etcd equivalent use etcd's name. Per-RPC metrics are in package
// callmetrics.
type metrics struct {
	s *Server

	ranges, txns, proposalsFailed atomic.Uint64
}

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	descHasLeader     = newDesc("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.")
	descIsLeader      = newDesc("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.")
	descIsLearner     = newDesc("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.")
	descLeaderChanges = newDesc("etcd_server_leader_changes_seen_total", "The number of leader changes seen.")
	descCommitted     = newDesc("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.")
	descApplied       = newDesc("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.")
	descPending       = newDesc("etcd_server_proposals_pending", "The current number of pending proposals to commit.")
	descFailed        = newDesc("etcd_server_proposals_failed_total", "The total number of failed proposals seen.")
	descQuota         = newDesc("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.")
	descHealthy       = newDesc("etcd_server_health_success", "The total number of successful health checks.")
	descUnhealthy     = newDesc("etcd_server_health_failures", "The total number of failed health checks.")
	descVersion       = newDesc("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.", "server_version")
	descGo            = newDesc("etcd_server_go_version", "Which Go version server is running with. 1 for 'server_go_version' label with current version.", "server_go_version")
	descID            = newDesc("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.", "server_id")
	descCluster       = newDesc("etcd_cluster_version", "Which version is running. 1 for 'cluster_version' label with current cluster version", "cluster_version")
	descKnownPeers    = newDesc("etcd_network_known_peers", "The current number of known peers.", "Local", "Remote")
	descReceived      = newDesc("etcd_network_client_grpc_received_bytes_total", "The total number of bytes received from grpc clients.")
	descSent          = newDesc("etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients.")
	descMetaStore     = newDesc("metastore_build_info", "Version of MetaStore that is running. The value is always 1.", "version")

	descTotalBytes = newDesc("etcd_mvcc_db_total_size_in_bytes", "Total size of the underlying database physically allocated in bytes.")
	descUsedBytes  = newDesc("etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.")
	descPuts       = newDesc("etcd_mvcc_put_total", "Total number of puts seen by this member.")
	descDeletes    = newDesc("etcd_mvcc_delete_total", "Total number of deletes seen by this member.")
	descRanges     = newDesc("etcd_mvcc_range_total", "Total number of ranges seen by this member.")
	descTxns       = newDesc("etcd_mvcc_txn_total", "Total number of txns seen by this member.")

	descRev           = newDesc("etcd_debugging_mvcc_current_revision", "The current revision of store.")
	descCompactRev    = newDesc("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.")
	descKeys          = newDesc("etcd_debugging_mvcc_keys_total", "Total number of keys.")
	descStreams       = newDesc("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.")
	descWatchers      = newDesc("etcd_debugging_mvcc_watcher_total", "Total number of watchers.")
	descSlowWatchers  = newDesc("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.")
	descEvents        = newDesc("etcd_debugging_mvcc_events_total", "Total number of events sent by this member.")
	descPendingEvents = newDesc("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.")
	descPutBytes      = newDesc("etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member.")
	descAuthRev       = newDesc("etcd_debugging_auth_revision", "The current revision of auth store.")
	descAlarmActive   = newDesc("etcd_debugging_server_alarms", "Active alarms, by member and alarm type.", "server_id", "alarm_type")
	descKeyspaces     = newDesc("metastore_keyspaces", "Number of keyspaces, excluding the default keyspace.")
	descLeases        = newDesc("metastore_leases", "Number of active leases.")
)

// Describe implements prometheus.Collector. It sends no descriptors, because collecting them would query a
// backend that may not be running yet.
func (m *metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v uint64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	gauge(descVersion, 1, EtcdVersion)
	gauge(descQuota, float64(m.s.quotaBytes()))
	counter(descFailed, m.proposalsFailed.Load())
	counter(descRanges, m.ranges.Load())
	counter(descTxns, m.txns.Load())
	healthy, unhealthy := m.s.HealthChecks()
	counter(descHealthy, healthy)
	counter(descUnhealthy, unhealthy)
	m.collectStore(gauge)
	m.collectWatch(gauge, counter)
	if m.s.tenant != nil {
		gauge(descHasLeader, boolToFloat(m.s.backend.Status().Leader != 0))
		return // the remaining metrics describe the member and are hidden from tenants
	}
	if m.s.router != nil {
		m.collectKeyspaces(gauge, ch)
	}
	gauge(descMetaStore, 1, Version)
	gauge(descGo, 1, runtime.Version())
	counter(descReceived, m.s.codec.Received.Load())
	counter(descSent, m.s.codec.Sent.Load())
	m.collectReplica(gauge, counter)
	m.collectMembers(gauge)
}

type (
	gaugeFunc   func(d *prometheus.Desc, v float64, labels ...string)
	counterFunc func(d *prometheus.Desc, v uint64)
)

func (m *metrics) collectReplica(gauge gaugeFunc, counter counterFunc) {
	st := m.s.backend.Status()
	gauge(descHasLeader, boolToFloat(st.Leader != 0))
	gauge(descIsLeader, boolToFloat(st.IsLeader()))
	gauge(descIsLearner, boolToFloat(st.Learner))
	gauge(descCommitted, float64(st.Committed)) // etcd also exports these as gauges
	gauge(descApplied, float64(st.Applied))
	gauge(descPending, float64(st.Pending))
	counter(descLeaderChanges, st.LeaderChanges)
}

func (m *metrics) collectStore(gauge gaugeFunc) {
	machine := m.s.backend.Keyspace()
	size := machine.Size()
	gauge(descTotalBytes, float64(size.TotalBytes))
	gauge(descUsedBytes, float64(size.UsedBytes))
	kv := machine.KV()
	gauge(descRev, float64(kv.Rev()))
	gauge(descCompactRev, float64(kv.CompactRev()))
	if all, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true}); err == nil {
		gauge(descKeys, float64(all.Count))
	}
	for _, a := range machine.Alarms() {
		gauge(descAlarmActive, 1, hexID(a.MemberID), a.Alarm.String())
	}
	gauge(descLeases, float64(machine.Leases().Len()))
	gauge(descAuthRev, float64(machine.Auth().Revision()))
}

func (m *metrics) collectMembers(gauge gaugeFunc) {
	self, machine := hexID(m.s.backend.Status().ID), m.s.backend.Keyspace()
	gauge(descID, 1, self)
	if v := machine.ClusterVersion(); v != "" {
		gauge(descCluster, 1, version.Cluster(v)) // without the patch version
	}
	for _, other := range machine.Members() {
		gauge(descKnownPeers, 1, self, hexID(other.ID))
	}
}

func hexID(id uint64) string { return strconv.FormatUint(id, 16) }

func (m *metrics) collectWatch(gauge gaugeFunc, counter counterFunc) {
	w := m.s.backend.Hub().Stats()
	gauge(descStreams, float64(w.Streams))
	gauge(descWatchers, float64(w.Watchers))
	gauge(descSlowWatchers, float64(w.Unsynced))
	counter(descEvents, w.Sent)
	gauge(descPendingEvents, float64(w.Pending))
	gauge(descPutBytes, float64(w.PutBytes)) // etcd also exports this as a gauge
	counter(descPuts, w.Puts)
	counter(descDeletes, w.Deletes)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
