// Package metrics defines a member's metrics for the WAL, the storage engines, leases, Raft and the peer
// transport. Those packages do not import Prometheus; they report to observer interfaces that they declare,
// and package node passes them this package's implementations. Client request metrics are defined under
// package rpc. All metrics share one registry.
//
// A metric that has the same meaning as one of etcd's uses etcd's name, labels and buckets.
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

// Metrics holds a member's Prometheus registry, and the observers through which the WAL, the storage engines,
// leases, Raft and the peer transport record their metrics.
type Metrics struct {
	Registry       *prometheus.Registry
	WALObserver    wal.Observer
	EngineObserver engine.Observer
	LeaseObserver  lease.Observer
	DriverObserver driver.Observer
	PeerObserver   peer.Observer
	ScrubObserver  ScrubMetrics

	peerMetrics *peerMetrics // peerMetrics is the same object as PeerObserver, with its concrete type.
}

// New creates the metrics that do not need a running member.
func New() *Metrics {
	log := newWALMetrics()
	engine := newEngineMetrics()
	lease := newLeaseMetrics()
	work := newDriverMetrics()
	peers := newPeerMetrics()
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	for _, part := range [][]prometheus.Collector{
		log.collectors(), engine.collectors(), lease.collectors(), work.collectors(), peers.collectors(),
		newFileDescriptorMetrics(), newAlwaysZeroEtcdMetrics(),
	} {
		r.MustRegister(part...)
	}
	scrub := newScrubMetrics()
	r.MustRegister(scrub.collectors()...)
	return &Metrics{
		Registry: r, WALObserver: log, EngineObserver: engine, LeaseObserver: lease, DriverObserver: work,
		PeerObserver: peers, ScrubObserver: scrub, peerMetrics: peers,
	}
}

// RegisterMemberMetrics registers the metrics that read from a running member on each scrape. Call it before the member
// contacts its peers.
func (m *Metrics) RegisterMemberMetrics(id uint64, groups *driver.Groups, features featuregate.MutableFeatureGate) {
	m.peerMetrics.localMemberID = strconv.FormatUint(id, 16)
	m.peerMetrics.isRemoved = func(id uint64) bool { return groups.FirstDriver().Machine().IsMemberRemoved(id) }
	m.Registry.MustRegister(append(newRaftGroupCollectors(groups), newFeatureGateMetrics(features))...)
}

func newCounter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

func newGauge(name, help string) prometheus.Gauge {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

// newHistogram returns a histogram with exponential buckets that begin at start and double.
func newHistogram(name, help string, start float64, buckets int) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(start, 2, buckets),
	})
}

// newFileDescriptorMetrics returns gauges that read the file descriptor usage and limit on each scrape.
func newFileDescriptorMetrics() []prometheus.Collector {
	gauge := func(name, help string, read func() (uint64, error)) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
			n, _ := read() // Ignore the error, so that the gauge is 0 on platforms that do not report file descriptor counts.
			return float64(n)
		})
	}
	return []prometheus.Collector{
		gauge("os_fd_used", "The number of used file descriptors.", runtime.FDUsage),
		gauge("os_fd_limit", "The file descriptor limit.", runtime.FDLimit),
	}
}

// newFeatureGateMetrics exports the feature gates, which are constant while a member runs.
func newFeatureGateMetrics(g featuregate.MutableFeatureGate) prometheus.Collector {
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

// newAlwaysZeroEtcdMetrics returns the etcd metrics that do not apply to a MetaStore member. Dashboards and tests
// expect them, so they exist and stay at 0. Each help text gives the reason.
func newAlwaysZeroEtcdMetrics() []prometheus.Collector {
	const (
		tree    = "Always empty: the storage engines have no B+ tree to rebalance or spill."
		records = "Always empty: snapshots are not marshalled, because the storage engine holds the state."
		v2      = "Always 0: there is no v2 store."
		proxy   = "Always 0 on a member; only grpc-proxy updates this metric."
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
