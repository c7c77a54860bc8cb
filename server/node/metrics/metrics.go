// Package metrics has the metrics of a member that come from the rooms below rpc. These rooms do not
// know Prometheus, and report to observers that they declare. node hands them the observers of this
// package. The metrics of what clients ask for are in rpc and rpc/callmetrics. All are in one registry.
//
// Names, labels and buckets are etcd's where a metric means the same.
package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.etcd.io/etcd/pkg/v3/featuregate"
	"go.etcd.io/etcd/pkg/v3/runtime"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
)

// Metrics has one observer for each room that reports what happens.
type Metrics struct {
	Registry *prometheus.Registry
	Log      wal.Observer
	Engine   engine.Observer
	Lease    lease.Observer
	Host     driver.Observer
	Peers    peer.Observer

	peers *peerMetrics // the same as Peers
}

// New makes the metrics that exist before the member runs.
func New() *Metrics {
	log, engine, lease, work, peers := newLogMetrics(), newEngineMetrics(), newLeaseMetrics(), newWorkMetrics(), newPeerMetrics()
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, part := range [][]prometheus.Collector{log.all(), engine.all(), lease.all(), work.all(), peers.all(), fileMetrics(), neverHere()} {
		r.MustRegister(part...)
	}
	return &Metrics{Registry: r, Log: log, Engine: engine, Lease: lease, Host: work, Peers: peers, peers: peers}
}

// AddMember adds the metrics that read from a running member at each scrape. Call it before the
// member talks to its peers.
func (m *Metrics) AddMember(id uint64, groups *driver.Groups, features featuregate.MutableFeatureGate) {
	m.peers.self = strconv.FormatUint(id, 16)
	m.Registry.MustRegister(append(collectGroups(groups), featureMetrics(features))...)
}

func newCounter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

func newGauge(name, help string) prometheus.Gauge {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

// newHistogram returns a histogram whose buckets double from start on.
func newHistogram(name, help string, start float64, buckets int) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(start, 2, buckets)})
}

// fileMetrics read the number of open files at each scrape.
func fileMetrics() []prometheus.Collector {
	gauge := func(name, help string, read func() (uint64, error)) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			n, _ := read() // 0 where it is not known
			return float64(n)
		})
	}
	return []prometheus.Collector{
		gauge("os_fd_used", "The number of used file descriptors.", runtime.FDUsage),
		gauge("os_fd_limit", "The file descriptor limit.", runtime.FDLimit),
	}
}

// featureMetrics shows the feature gates, which do not change while a member runs.
func featureMetrics(g featuregate.MutableFeatureGate) prometheus.Collector {
	vec := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "etcd_server_feature_enabled", Help: "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
	}, []string{"name", "stage"})
	for feature, spec := range g.GetAll() {
		enabled := 0.0
		if g.Enabled(feature) {
			enabled = 1
		}
		vec.WithLabelValues(string(feature), string(spec.PreRelease)).Set(enabled)
	}
	return vec
}

// neverHere has etcd's metrics of things that never happen in a MetaStore member. Dashboards and
// tests look for them, so they exist and stay at 0. Each help text says why.
func neverHere() []prometheus.Collector {
	const (
		tree    = "Always empty: the engines have no B+ tree to do this to."
		records = "Always empty: what is saved is not marshalled, the engine has it."
		v2      = "Always 0: there is no v2 store."
		proxy   = "Always 0 for a member; grpc-proxy counts it."
	)
	return []prometheus.Collector{
		newHistogram("etcd_debugging_disk_backend_commit_rebalance_duration_seconds", tree, 0.001, 14),
		newHistogram("etcd_debugging_disk_backend_commit_spill_duration_seconds", tree, 0.001, 14),
		newHistogram("etcd_debugging_snap_save_marshalling_duration_seconds", records, 0.001, 14),
		newCounter("etcd_debugging_store_expires_total", v2),
		newCounter("etcd_debugging_store_watch_requests_total", v2),
		newGauge("etcd_debugging_store_watchers", v2),
		newGauge("etcd_grpc_proxy_cache_hits_total", proxy),
		newGauge("etcd_grpc_proxy_cache_keys_total", proxy),
		newGauge("etcd_grpc_proxy_cache_misses_total", proxy),
		newCounter("etcd_grpc_proxy_events_coalescing_total", proxy),
		newCounter("etcd_grpc_proxy_watchers_coalescing_total", proxy),
	}
}
