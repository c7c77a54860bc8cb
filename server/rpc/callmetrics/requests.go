// Package callmetrics records the per-RPC metrics.
//
// RequestMetrics holds etcd's request metrics, and GRPCMetrics holds the gRPC server metrics. Names, labels
// and buckets match etcd's. Package rpc registers both, and each request updates them. The store's
// metrics, which are read at scrape time, are in package rpc.
package callmetrics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// RequestMetrics holds etcd's request metrics. It is safe for concurrent use.
type RequestMetrics struct {
	// HashDuration, HashKVDuration and SnapshotDuration record the duration of Hash, HashKV and Snapshot RPCs
	// in seconds.
	HashDuration, HashKVDuration, SnapshotDuration prometheus.Histogram

	clientRequestsTotal *prometheus.CounterVec
	requestDuration     *prometheus.HistogramVec
	// durationObserversByType caches the requestDuration observers of each request type, because looking them
	// up by label costs more than the observation. Each value is an array: index 0 is for failures, and 1 for
	// successes.
	durationObserversByType sync.Map
	rangeDuration           *prometheus.HistogramVec
	rangeSuccessDuration    prometheus.Observer
	rangeFailureDuration    prometheus.Observer
	streamFailures          *prometheus.CounterVec
	watchSendDurations      watchSendMetrics

	clientAPIVersions clientVersionSet
	// counterByKindAndVersion caches the request counters by RPC kind and client version.
	counterByKindAndVersion sync.Map
}

// watchSendMetrics records how long it takes to send responses on a watch stream.
type watchSendMetrics struct {
	eventsSendDuration, perEventSendDuration, controlSendDuration, progressSendDuration prometheus.Histogram
}

func newHistogram(name, help string, start float64, buckets int) prometheus.Histogram {
	return prometheus.NewHistogram(histogramOptions(name, help, start, buckets))
}

// histogramOptions returns the options for a histogram whose first bucket ends at start, and whose bucket
// bounds double from there.
func histogramOptions(name, help string, start float64, buckets int) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(start, 2, buckets)}
}

// NewRequestMetrics creates the metrics. They are not exposed until Register is called.
func NewRequestMetrics() *RequestMetrics {
	c := &RequestMetrics{
		clientRequestsTotal: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_client_requests_total", Help: "The total number of client requests per client version.",
		}, []string{"type", "client_api_version"}),
		requestDuration: prometheus.NewHistogramVec(histogramOptions("etcd_server_request_duration_seconds",
			"Response latency distribution in seconds for each type.", 0.001, 14), []string{"type", "success"}),
		rangeDuration: prometheus.NewHistogramVec(histogramOptions("etcd_server_range_duration_seconds",
			"The latency distribution of range reads, excluding the wait for a linearizable read.", 0.0001, 20), []string{"success"}),
		HashDuration: newHistogram("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.", 0.01, 15),
		HashKVDuration: newHistogram("etcd_mvcc_hash_rev_duration_seconds",
			"The latency distribution of storage hash by revision operation.", 0.01, 15),
		SnapshotDuration: newHistogram("etcd_disk_backend_snapshot_duration_seconds",
			"The latency distribution of snapshots sent to clients.", 0.01, 17),
		streamFailures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_network_server_stream_failures_total", Help: "The total number of stream failures from the local server.",
		}, []string{"Type", "API"}),
		watchSendDurations: watchSendMetrics{
			eventsSendDuration: newWatchSendHistogram("watch_stream_duration_seconds", "the events of a watch response"),
			perEventSendDuration: newWatchSendHistogram("watch_stream_duration_per_event_seconds",
				"the events of a watch response, per event"),
			controlSendDuration: newWatchSendHistogram("control_stream_duration_seconds",
				"the response to a watch create or cancel request"),
			progressSendDuration: newWatchSendHistogram("progress_duration_seconds", "a watch progress notification"),
		},
	}
	c.rangeSuccessDuration = c.rangeDuration.WithLabelValues("true")
	c.rangeFailureDuration = c.rangeDuration.WithLabelValues("false")
	return c
}

func newWatchSendHistogram(name, what string) prometheus.Histogram {
	return newHistogram("etcd_debugging_server_watch_send_loop_"+name, "Time in seconds taken to send "+what+".", 0.001, 14)
}

// Register adds the metrics to a registry.
func (c *RequestMetrics) Register(r *prometheus.Registry) error {
	return errors.Join(r.Register(c.clientRequestsTotal), r.Register(c.requestDuration), r.Register(c.rangeDuration),
		r.Register(c.HashDuration),
		r.Register(c.HashKVDuration), r.Register(c.SnapshotDuration), r.Register(c.streamFailures),
		r.Register(c.watchSendDurations.eventsSendDuration),
		r.Register(c.watchSendDurations.perEventSendDuration), r.Register(c.watchSendDurations.controlSendDuration),
		r.Register(c.watchSendDurations.progressSendDuration))
}

// RequestCounter returns the request counter for an RPC kind ("unary" or "stream") and the API version in the
// client's metadata.
func (c *RequestMetrics) RequestCounter(kind string, version []string) prometheus.Counter {
	key := [2]string{kind, c.clientAPIVersions.versionLabel(version)}
	n, known := c.counterByKindAndVersion.Load(key)
	if !known {
		n, _ = c.counterByKindAndVersion.LoadOrStore(key, c.clientRequestsTotal.WithLabelValues(key[0], key[1]))
	}
	return n.(prometheus.Counter)
}

// ObserveProposal records the latency of a request that was proposed as a command of the given kind.
func (c *RequestMetrics) ObserveProposal(kind state.CommandKind, took time.Duration, err error) {
	c.ObserveRequest(requestTypeByCommandKind[kind], took, err)
}

// ObserveRequest records the latency of a request. name is etcd's name for the request type.
func (c *RequestMetrics) ObserveRequest(name string, took time.Duration, err error) {
	o, known := c.durationObserversByType.Load(name)
	if !known {
		o, _ = c.durationObserversByType.LoadOrStore(name, &[2]prometheus.Observer{
			c.requestDuration.WithLabelValues(name, "false"), c.requestDuration.WithLabelValues(name, "true"),
		})
	}
	succeeded := 0
	if err == nil {
		succeeded = 1
	}
	o.(*[2]prometheus.Observer)[succeeded].Observe(took.Seconds())
}

// ObserveRange records the time that a Range spent reading from the store.
func (c *RequestMetrics) ObserveRange(took time.Duration, err error) {
	o := c.rangeSuccessDuration
	if err != nil {
		o = c.rangeFailureDuration
	}
	o.Observe(took.Seconds())
}

// ObserveStreamError counts a failed send or receive on a stream. It ignores a nil error, and errors after
// the client has canceled the stream.
func (c *RequestMetrics) ObserveStreamError(ctx context.Context, direction, api string, err error) {
	if err != nil && ctx.Err() == nil {
		c.streamFailures.WithLabelValues(direction, api).Inc()
	}
}

// ObserveWatchSend records how long it took to send a watch response.
func (c *RequestMetrics) ObserveWatchSend(r watch.Response, took time.Duration) {
	s := took.Seconds()
	switch {
	case len(r.EventBatches) > 0:
		c.watchSendDurations.eventsSendDuration.Observe(s)
		c.watchSendDurations.perEventSendDuration.Observe(s / float64(r.EventCount()))
	case r.Created || r.Canceled:
		c.watchSendDurations.controlSendDuration.Observe(s)
	default:
		c.watchSendDurations.progressSendDuration.Observe(s)
	}
}

// maxClientVersions bounds the cardinality of the client version label, whose value the client controls.
const maxClientVersions = 32

// clientVersionSet is the set of API versions that clients have reported.
type clientVersionSet struct {
	mu           sync.RWMutex
	seenVersions map[string]struct{}
}

func (c *clientVersionSet) versionLabel(reported []string) string {
	if len(reported) == 0 {
		return "unknown"
	}
	c.mu.RLock()
	_, known := c.seenVersions[reported[0]]
	c.mu.RUnlock()
	if known {
		return reported[0]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.seenVersions) >= maxClientVersions {
		return "other"
	}
	if c.seenVersions == nil {
		c.seenVersions = map[string]struct{}{}
	}
	c.seenVersions[reported[0]] = struct{}{}
	return reported[0]
}

// requestTypeByCommandKind maps command kinds to etcd's names for the request types.
var requestTypeByCommandKind = map[state.CommandKind]string{
	state.KindPut: "Put", state.KindDeleteRange: "DeleteRange", state.KindTxn: "Txn", state.KindCompact: "Compaction",
	state.KindLeaseGrant: "LeaseGrant", state.KindLeaseRevoke: "LeaseRevoke", state.KindAlarm: "Alarm",
	state.KindMemberUpdate: "ClusterMemberAttrSet", state.KindDowngrade: "DowngradeInfoSet",
	state.KindAuthEnable: "AuthEnable", state.KindAuthDisable: "AuthDisable", state.KindAuthenticate: "Authenticate",
	state.KindUserAdd: "AuthUserAdd", state.KindUserDelete: "AuthUserDelete", state.KindUserChangePassword: "AuthUserChangePassword",
	state.KindUserGrantRole: "AuthUserGrantRole", state.KindUserRevokeRole: "AuthUserRevokeRole",
	state.KindRoleAdd: "AuthRoleAdd", state.KindRoleDelete: "AuthRoleDelete",
	state.KindRoleGrantPermission: "AuthRoleGrantPermission", state.KindRoleReplacePermission: "AuthRoleGrantPermission",
	state.KindRoleRevokePermission: "AuthRoleRevokePermission",
}
