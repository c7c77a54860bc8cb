package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/driver"
)

// newRaftGroupCollectors returns metrics that sum the counters of all Raft groups on each scrape.
func newRaftGroupCollectors(g *driver.Groups) []prometheus.Collector {
	counter := func(name, help string, read func(driver.Stats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 {
			sum := uint64(0)
			for _, h := range g.Drivers() {
				sum += read(h.Stats())
			}
			return float64(sum)
		})
	}
	return []prometheus.Collector{
		counter("etcd_server_slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk).",
			func(c driver.Stats) uint64 { return c.SlowApplyCount }),
		counter("etcd_server_heartbeat_send_failures_total",
			"The total number of leader heartbeat send failures (likely overloaded from slow disk).",
			func(c driver.Stats) uint64 { return c.LateHeartbeatCount }),
		counter("metastore_slow_leader_transfers_total",
			"Total number of leadership transfers that this member started because it was much slower than its peers.",
			func(c driver.Stats) uint64 { return c.SlowLeaderTransferCount }),
		counter("etcd_server_slow_read_indexes_total",
			"The total number of pending read indexes not in sync with leader's or timed out read index requests.",
			func(c driver.Stats) uint64 { return c.SlowReadIndexCount }),
		counter("etcd_server_read_indexes_failed_total", "The total number of failed read indexes seen.",
			func(c driver.Stats) uint64 { return c.FailedReadIndexCount }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "etcd_server_snapshot_apply_in_progress_total", Help: "1 if the server is applying the incoming snapshot. 0 if none.",
		}, func() float64 {
			for _, h := range g.Drivers() {
				if h.Stats().InstallingSnapshot {
					return 1
				}
			}
			return 0
		}),
		groupLeaderCollector{g},
	}
}

var descGroupHasLeader = prometheus.NewDesc("metastore_group_has_leader",
	"Whether a Raft group has a leader (1) or not (0).", []string{"group"}, nil)

// groupLeaderCollector exports one has-leader gauge per Raft group.
type groupLeaderCollector struct{ *driver.Groups }

// Describe implements prometheus.Collector.
func (g groupLeaderCollector) Describe(ch chan<- *prometheus.Desc) { ch <- descGroupHasLeader }

// Collect implements prometheus.Collector.
func (g groupLeaderCollector) Collect(ch chan<- prometheus.Metric) {
	for _, h := range g.Drivers() {
		has := 0.0
		if h.Status().LeaderID != 0 {
			has = 1
		}
		ch <- prometheus.MustNewConstMetric(descGroupHasLeader, prometheus.GaugeValue, has,
			strconv.FormatUint(uint64(h.Machine().Group()), 10))
	}
}
