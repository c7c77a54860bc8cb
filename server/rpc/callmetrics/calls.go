// Package callmetrics counts and measures calls while they are served.
//
// Calls has etcd's own metrics of requests, and Methods has gRPC's. Their names, labels and
// buckets are etcd's. Metrics of the store, which are read at
// each scrape, are in rpc.
//
// rpc creates and registers both, and calls them for each request.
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

// Calls are etcd's metrics of requests. All methods may run concurrently.
type Calls struct {
	// Hash, HashRev and Snapshot are how long Hash, HashKV and Snapshot take, in seconds.
	Hash, HashRev, Snapshot prometheus.Histogram

	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	// types has two observers of duration for each type: [0] for failed requests, and [1] for others.
	// To look them up by their labels would cost more than to observe.
	types       sync.Map
	ranges      *prometheus.HistogramVec
	rangeOK     prometheus.Observer
	rangeFailed prometheus.Observer
	broken      *prometheus.CounterVec
	watch       watchMetrics

	versions clientVersions
	// kinds has the counters of requests by kind and version.
	kinds sync.Map
}

// watchMetrics are how long it takes to hand responses to a watch's stream.
type watchMetrics struct {
	events, perEvent, control, progress prometheus.Histogram
}

func histogram(name, help string, start float64, buckets int) prometheus.Histogram {
	return prometheus.NewHistogram(histogramOptions(name, help, start, buckets))
}

// histogramOptions have buckets that double from start on.
func histogramOptions(name, help string, start float64, buckets int) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(start, 2, buckets)}
}

// NewCalls makes the metrics. Register shows them.
func NewCalls() *Calls {
	c := &Calls{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_client_requests_total", Help: "The total number of client requests per client version.",
		}, []string{"type", "client_api_version"}),
		duration: prometheus.NewHistogramVec(histogramOptions("etcd_server_request_duration_seconds",
			"Response latency distribution in seconds for each type.", 0.001, 14), []string{"type", "success"}),
		ranges: prometheus.NewHistogramVec(histogramOptions("etcd_server_range_duration_seconds",
			"The latency distributions of ranges, without the wait for a linearizable read.", 0.0001, 20), []string{"success"}),
		Hash:     histogram("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.", 0.01, 15),
		HashRev:  histogram("etcd_mvcc_hash_rev_duration_seconds", "The latency distribution of storage hash by revision operation.", 0.01, 15),
		Snapshot: histogram("etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of snapshots that clients get.", 0.01, 17),
		broken: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_network_server_stream_failures_total", Help: "The total number of stream failures from the local server.",
		}, []string{"Type", "API"}),
		watch: watchMetrics{
			events:   sendLoop("watch_stream_duration_seconds", "the events of a response"),
			perEvent: sendLoop("watch_stream_duration_per_event_seconds", "the events of a response, per event"),
			control:  sendLoop("control_stream_duration_seconds", "the answer to a request"),
			progress: sendLoop("progress_duration_seconds", "a progress notification"),
		},
	}
	c.rangeOK, c.rangeFailed = c.ranges.WithLabelValues("true"), c.ranges.WithLabelValues("false")
	return c
}

func sendLoop(name, what string) prometheus.Histogram {
	return histogram("etcd_debugging_server_watch_send_loop_"+name, "How long it took to send "+what+".", 0.001, 14)
}

// Register adds the metrics to a registry.
func (c *Calls) Register(r *prometheus.Registry) error {
	return errors.Join(r.Register(c.requests), r.Register(c.duration), r.Register(c.ranges), r.Register(c.Hash),
		r.Register(c.HashRev), r.Register(c.Snapshot), r.Register(c.broken), r.Register(c.watch.events),
		r.Register(c.watch.perEvent), r.Register(c.watch.control), r.Register(c.watch.progress))
}

// Counter counts the calls of a kind, unary or stream, from clients that say they have a version.
func (c *Calls) Counter(kind string, version []string) prometheus.Counter {
	key := [2]string{kind, c.versions.label(version)}
	n, known := c.kinds.Load(key)
	if !known {
		n, _ = c.kinds.LoadOrStore(key, c.requests.WithLabelValues(key[0], key[1]))
	}
	return n.(prometheus.Counter)
}

// Proposed measures a request that was proposed as a command of a kind.
func (c *Calls) Proposed(kind state.Kind, took time.Duration, err error) {
	c.Answered(commandNames[kind], took, err)
}

// Answered measures a request. name is etcd's name for its type.
func (c *Calls) Answered(name string, took time.Duration, err error) {
	o, known := c.types.Load(name)
	if !known {
		o, _ = c.types.LoadOrStore(name, &[2]prometheus.Observer{c.duration.WithLabelValues(name, "false"), c.duration.WithLabelValues(name, "true")})
	}
	succeeded := 0
	if err == nil {
		succeeded = 1
	}
	o.(*[2]prometheus.Observer)[succeeded].Observe(took.Seconds())
}

// Ranged measures how long a Range has read.
func (c *Calls) Ranged(took time.Duration, err error) {
	o := c.rangeOK
	if err != nil {
		o = c.rangeFailed
	}
	o.Observe(took.Seconds())
}

// StreamEnded counts a stream that failed to send or to receive. If the client has ended the stream,
// that is no failure.
func (c *Calls) StreamEnded(ctx context.Context, direction, api string, err error) {
	if err != nil && ctx.Err() == nil {
		c.broken.WithLabelValues(direction, api).Inc()
	}
}

// WatchSent measures how long it took to send a response of a watch.
func (c *Calls) WatchSent(r watch.Response, took time.Duration) {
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

// maxClientVersions is how many versions get a label of their own. Clients can say any version, and
// the number of labels has to be bounded.
const maxClientVersions = 32

// clientVersions are the versions that clients say they have.
type clientVersions struct {
	mu    sync.RWMutex
	known map[string]struct{}
}

func (c *clientVersions) label(said []string) string {
	if len(said) == 0 {
		return "unknown"
	}
	c.mu.RLock()
	_, known := c.known[said[0]]
	c.mu.RUnlock()
	if known {
		return said[0]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.known) >= maxClientVersions {
		return "other"
	}
	if c.known == nil {
		c.known = map[string]struct{}{}
	}
	c.known[said[0]] = struct{}{}
	return said[0]
}

// commandNames are etcd's names for the requests that are proposed.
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
