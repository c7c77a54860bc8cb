package rpc

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/rpc/access"
)

// topKeyspacesPerRanking bounds the cardinality of the per-keyspace metrics, because a cluster can have
// thousands of keyspaces. Only this many keyspaces are reported from each of three rankings: by size, by
// quota utilization, and by rejected requests.
const topKeyspacesPerRanking = 10

var (
	descKeyspaceSize = newMetricDesc("metastore_keyspace_size_bytes", "Size of a keyspace in bytes. Per-keyspace series cover only "+
		"the ten largest, the ten fullest and the ten most throttled keyspaces.", "keyspace")
	descKeyspaceQuota = newMetricDesc("metastore_keyspace_quota_bytes",
		"Storage quota of a keyspace in bytes. Absent if the quota is disabled.", "keyspace")
	descKeyspaceRejectedRequests = newMetricDesc("metastore_keyspace_refused_requests_total",
		"Total number of requests and watchers that this "+
			"member rejected because of the keyspace's limits.", "keyspace")
)

// keyspaceUsage is a keyspace's usage relative to its limits.
type keyspaceUsage struct {
	name string
	// quotaBytes is negative if there is no limit.
	sizeBytes, quotaBytes int64
	rejectedRequestCount  uint64
}

// quotaUtilization returns the used fraction of the quota, or 0 if there is no quota.
func (u keyspaceUsage) quotaUtilization() float64 {
	if u.quotaBytes <= 0 {
		return 0
	}
	return float64(u.sizeBytes) / float64(u.quotaBytes)
}

// tenantUsage returns the usage of each tenant that can serve requests.
func (s *Server) tenantUsage() (all []keyspaceUsage) {
	if !s.servesTenants() {
		return nil
	}
	for _, k := range s.opts.Keyspaces.Keyspaces() {
		if !k.IsServable() {
			continue
		}
		info := s.opts.Keyspaces.CatalogEntry(k)
		all = append(all, keyspaceUsage{
			name:                 info.Name,
			sizeBytes:            k.Size().QuotaUsageBytes(),
			quotaBytes:           access.EffectiveQuotaBytes(info.Settings, s.opts.QuotaBytes),
			rejectedRequestCount: s.rejectedRequestCount(k),
		})
	}
	return all
}

func (m *memberMetricsCollector) collectKeyspaceMetrics(gauge emitGaugeFunc, ch chan<- prometheus.Metric) {
	gauge(descKeyspaceCount, float64(len(m.server.opts.Keyspaces.Keyspaces())))
	for _, u := range selectTopKeyspaces(m.server.tenantUsage()) {
		gauge(descKeyspaceSize, float64(u.sizeBytes), u.name)
		if u.quotaBytes >= 0 {
			gauge(descKeyspaceQuota, float64(u.quotaBytes), u.name)
		}
		ch <- prometheus.MustNewConstMetric(descKeyspaceRejectedRequests, prometheus.CounterValue, float64(u.rejectedRequestCount), u.name)
	}
}

// selectTopKeyspaces returns the largest, fullest and most throttled keyspaces, sorted by name. Only these
// get per-keyspace metrics.
func selectTopKeyspaces(all []keyspaceUsage) (top []keyspaceUsage) {
	for _, order := range []func(a, b keyspaceUsage) int{
		func(a, b keyspaceUsage) int { return cmp.Compare(b.sizeBytes, a.sizeBytes) },
		func(a, b keyspaceUsage) int { return cmp.Compare(b.quotaUtilization(), a.quotaUtilization()) },
		func(a, b keyspaceUsage) int { return cmp.Compare(b.rejectedRequestCount, a.rejectedRequestCount) },
	} {
		slices.SortFunc(all, func(a, b keyspaceUsage) int { return cmp.Or(order(a, b), cmp.Compare(a.name, b.name)) })
		top = append(top, all[:min(len(all), topKeyspacesPerRanking)]...)
	}
	slices.SortFunc(top, func(a, b keyspaceUsage) int { return cmp.Compare(a.name, b.name) })
	return slices.CompactFunc(top, func(a, b keyspaceUsage) bool { return a.name == b.name })
}
