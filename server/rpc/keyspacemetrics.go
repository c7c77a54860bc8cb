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
const namedKeyspaces = 10

var (
	descKeyspaceSize = describe("metastore_keyspace_size_bytes", "Size of a keyspace in bytes. Per-keyspace series cover only "+
		"the largest, fullest and most throttled keyspaces.", "keyspace")
	descKeyspaceQuota   = describe("metastore_keyspace_quota_bytes", "Storage quota of a keyspace in bytes.", "keyspace")
	descKeyspaceRefused = describe("metastore_keyspace_refused_requests_total", "Total number of requests and watchers that this "+
		"member rejected because of the keyspace's limits.", "keyspace")
)

// keyspaceUsage is a keyspace's usage relative to its limits.
type keyspaceUse struct {
	name string
	// quotaBytes is negative if there is no limit.
	sizeBytes, quotaBytes int64
	refused               uint64
}

// quotaUtilization returns the used fraction of the quota, or 0 if there is no quota.
func (u keyspaceUse) fullness() float64 {
	if u.quotaBytes <= 0 {
		return 0
	}
	return float64(u.sizeBytes) / float64(u.quotaBytes)
}

func (m *metrics) collectKeyspaces(gauge gaugeFunc, ch chan<- prometheus.Metric) {
	all := m.s.o.Keyspaces.Keyspaces()
	gauge(descKeyspaces, float64(len(all)))
	var uses []keyspaceUse
	for _, k := range all {
		if !k.Ready() {
			continue
		}
		info := m.s.o.Keyspaces.InfoOf(k)
		uses = append(uses, keyspaceUse{info.Name, k.Size().CountedBytes(), access.Quota(info.Settings, m.s.o.QuotaBytes), m.s.router.refused(k)})
	}
	for _, u := range standingOut(uses) {
		gauge(descKeyspaceSize, float64(u.sizeBytes), u.name)
		if u.quotaBytes >= 0 {
			gauge(descKeyspaceQuota, float64(u.quotaBytes), u.name)
		}
		ch <- prometheus.MustNewConstMetric(descKeyspaceRefused, prometheus.CounterValue, float64(u.refused), u.name)
	}
}

// topKeyspaces returns the keyspaces that get their own series, sorted by name.
func standingOut(all []keyspaceUse) (named []keyspaceUse) {
	for _, order := range []func(a, b keyspaceUse) int{
		func(a, b keyspaceUse) int { return cmp.Compare(b.sizeBytes, a.sizeBytes) },
		func(a, b keyspaceUse) int { return cmp.Compare(b.fullness(), a.fullness()) },
		func(a, b keyspaceUse) int { return cmp.Compare(b.refused, a.refused) },
	} {
		slices.SortFunc(all, func(a, b keyspaceUse) int { return cmp.Or(order(a, b), cmp.Compare(a.name, b.name)) })
		named = append(named, all[:min(len(all), namedKeyspaces)]...)
	}
	slices.SortFunc(named, func(a, b keyspaceUse) int { return cmp.Compare(a.name, b.name) })
	return slices.CompactFunc(named, func(a, b keyspaceUse) bool { return a.name == b.name })
}
