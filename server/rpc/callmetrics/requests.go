// Package callmetrics records the per-RPC metrics.
//
// RequestMetrics holds etcd's request metrics, and GRPCMetrics holds the gRPC server metrics. Names, labels
// and buckets match etcd's. Package rpc registers both and updates them for each request. The store's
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

// Requests holds etcd's request metrics. It is safe for concurrent use.
type Requests struct {
	// HashDuration, HashKVDuration and SnapshotDuration record the duration of Hash, HashKV and Snapshot RPCs
	// in seconds.
	Hash, HashRev, Snapshot prometheus.Histogram

	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	// observersByType caches two observers of requestDuration per request type: [0] for failures and [1] for
	// successes. Looking them up by label would cost more than the observation.
	observersByType sync.Map
	rangeDuration   *prometheus.HistogramVec
	rangeOK         prometheus.Observer
	rangeFailed     prometheus.Observer
	streamFailures  *prometheus.CounterVec
	watch           watchMetrics

	versions clientVersions
	// countersByKind caches the request counters by RPC kind and client version.
	countersByKind sync.Map
}

// watchMetrics records how long it takes to send responses on a watch stream.
type watchMetrics struct {
	events, perEvent, control, progress prometheus.Histogram
}

func histogram(name, help string, start float64, buckets int) prometheus.Histogram {
	return prometheus.NewHistogram(histogramOptions(name, help, start, buckets))
}

// histogramOptions returns options with exponential buckets that start at start and double.
func histogramOptions(name, help string, start float64, buckets int) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(start, 2, buckets)}
}

// NewRequests creates the metrics. They are not exposed until Register is called.
func NewRequests() *Requests {
	c := &Requests{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_client_requests_total", Help: "The total number of client requests per client version.",
		}, []string{"type", "client_api_version"}),
		duration: prometheus.NewHistogramVec(histogramOptions("etcd_server_request_duration_seconds",
			"Response latency distribution in seconds for each type.", 0.001, 14), []string{"type", "success"}),
		rangeDuration: prometheus.NewHistogramVec(histogramOptions("etcd_server_range_duration_seconds",
			"The latency distribution of range reads, excluding the wait for a linearizable read.", 0.0001, 20), []string{"success"}),
		Hash:     histogram("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.", 0.01, 15),
		HashRev:  histogram("etcd_mvcc_hash_rev_duration_seconds", "The latency distribution of storage hash by revision operation.", 0.01, 15),
		Snapshot: histogram("etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of snapshots sent to clients.", 0.01, 17),
		streamFailures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_network_server_stream_failures_total", Help: "The total number of stream failures from the local server.",
		}, []string{"Type", "API"}),
		watch: watchMetrics{
			events:   watchSendHistogram("watch_stream_duration_seconds", "the events of a watch response"),
			perEvent: watchSendHistogram("watch_stream_duration_per_event_seconds", "the events of a watch response, per event"),
			control:  watchSendHistogram("control_stream_duration_seconds", "the response to a watch create or cancel request"),
			progress: watchSendHistogram("progress_duration_seconds", "a watch progress notification"),
		},
	}
	c.rangeOK, c.rangeFailed = c.rangeDuration.WithLabelValues("true"), c.rangeDuration.WithLabelValues("false")
	return c
}

func watchSendHistogram(name, what string) prometheus.Histogram {
	return histogram("etcd_debugging_server_watch_send_loop_"+name, "Time in seconds taken to send "+what+".", 0.001, 14)
}

// Register adds the metrics to a registry.
func (c *Requests) Register(r *prometheus.Registry) error {
	return errors.Join(r.Register(c.requests), r.Register(c.duration), r.Register(c.rangeDuration), r.Register(c.Hash),
		r.Register(c.HashRev), r.Register(c.Snapshot), r.Register(c.streamFailures), r.Register(c.watch.events),
		r.Register(c.watch.perEvent), r.Register(c.watch.control), r.Register(c.watch.progress))
}

// Counter returns the request counter for an RPC kind ("unary" or "stream") and the API version in the
// client's metadata.
func (c *Requests) Counter(kind string, version []string) prometheus.Counter {
	key := [2]string{kind, c.versions.label(version)}
	n, known := c.countersByKind.Load(key)
	if !known {
		n, _ = c.countersByKind.LoadOrStore(key, c.requests.WithLabelValues(key[0], key[1]))
	}
	return n.(prometheus.Counter)
}

// ObserveProposal records the latency of a request that was proposed as a command of the given kind.
func (c *Requests) ObserveProposal(kind state.Kind, took time.Duration, err error) {
	c.ObserveRequest(commandNames[kind], took, err)
}

// ObserveRequest records the latency of a request. name is etcd's name for the request type.
func (c *Requests) ObserveRequest(name string, took time.Duration, err error) {
	o, known := c.observersByType.Load(name)
	if !known {
		o, _ = c.observersByType.LoadOrStore(name, &[2]prometheus.Observer{c.duration.WithLabelValues(name, "false"), c.duration.WithLabelValues(name, "true")})
	}
	succeeded := 0
	if err == nil {
		succeeded = 1
	}
	o.(*[2]prometheus.Observer)[succeeded].Observe(took.Seconds())
}

// ObserveRange records the time that a Range spent reading from the store.
func (c *Requests) ObserveRange(took time.Duration, err error) {
	o := c.rangeOK
	if err != nil {
		o = c.rangeFailed
	}
	o.Observe(took.Seconds())
}

// ObserveStreamError counts a failed send or receive on a stream. It ignores a nil error, and errors after
// the client has canceled the stream.
func (c *Requests) ObserveStreamError(ctx context.Context, direction, api string, err error) {
	if err != nil && ctx.Err() == nil {
		c.streamFailures.WithLabelValues(direction, api).Inc()
	}
}

// ObserveWatchSend records how long it took to send a watch response.
func (c *Requests) ObserveWatchSend(r watch.Response, took time.Duration) {
	s := took.Seconds()
	switch {
	case len(r.Parts) > 0:
		c.watch.events.Observe(s)
		c.watch.perEvent.Observe(s / float64(r.Count()))
	case r.Created || r.Canceled:
		c.watch.control.Observe(s)
	default:
		c.watch.progress.Observe(s)
	}
}

// maxClientVersions bounds the cardinality of the client version label, whose value the client controls.
const maxClientVersions = 32

// clientVersions is the set of API versions that clients have reported.
type clientVersions struct {
	mu    sync.RWMutex
	known map[string]struct{}
}

func (c *clientVersions) label(reported []string) string {
	if len(reported) == 0 {
		return "unknown"
	}
	c.mu.RLock()
	_, known := c.known[reported[0]]
	c.mu.RUnlock()
	if known {
		return reported[0]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.known) >= maxClientVersions {
		return "other"
	}
	if c.known == nil {
		c.known = map[string]struct{}{}
	}
	c.known[reported[0]] = struct{}{}
	return reported[0]
}

// commandNames maps command kinds to etcd's names for the request types.
var commandNames = map[state.Kind]string{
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
