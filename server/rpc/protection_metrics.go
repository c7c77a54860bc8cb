package rpc

import (
	"cmp"
	"slices"

	"metastore.io/metastore/server/rpc/audit"
)

var (
	descRestrictedPrefix = newMetricDesc("metastore_quota_protection_restricted",
		"1 for each prefix under which quota protection refuses new keys and growth. Covers at most ten prefixes.", "keyspace", "prefix")
	descRestrictedPrefixCount = newMetricDesc("metastore_quota_protection_restricted_prefixes",
		"Number of prefixes that this member's quota protection restricts, in all keyspaces.")
	descProtectionRefusals = newMetricDesc("metastore_quota_protection_refused_requests_total",
		"Total number of writes that this member refused under a restricted prefix.")
	descEarlyCompactions = newMetricDesc("metastore_quota_protection_compactions_total",
		"Total number of compactions that this member started because history was filling a quota.")
)

func (m *memberMetricsCollector) collectProtectionMetrics(gauge emitGaugeFunc, counter emitCounterFunc) {
	refused, compactions := m.server.services.Protection.Counts()
	counter(descProtectionRefusals, refused)
	counter(descEarlyCompactions, compactions)
	var labels [][2]string
	for _, r := range m.server.services.Protection.Restrictions() {
		keyspace := cmp.Or(r.Keyspace, audit.DefaultKeyspace)
		labels = append(labels, [2]string{keyspace, m.server.restrictedPrefixLabel(keyspace, r.Prefix)})
	}
	gauge(descRestrictedPrefixCount, float64(len(labels)))
	slices.SortFunc(labels, func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
	labels = slices.Compact(labels)
	for _, l := range labels[:min(len(labels), topKeyspacesPerRanking)] {
		gauge(descRestrictedPrefix, 1, l[0], l[1])
	}
}
