package rpc

import (
	"cmp"
	"slices"

	"metastore.io/metastore/server/rpc/metastorepb"
)

var (
	descReplicaLag = newMetricDesc("metastore_keyspace_replica_lag_seconds",
		"Time since a replica last had all writes of its source, which it "+
			"polls once per second. Covers at most ten replicas: the failing ones, then those with the highest lag.", "keyspace")
	descReplicaFailing = newMetricDesc("metastore_keyspace_replica_failing",
		"1 if a replica reports an error, and 0 otherwise.", "keyspace")
)

func (m *memberMetricsCollector) collectReplicaMetrics(gauge emitGaugeFunc) {
	all := m.server.services.Replicas.Replicas()
	failing := func(r *metastorepb.Replica) float64 { return boolToFloat(r.Error != "") }
	slices.SortFunc(all, func(a, b *metastorepb.Replica) int {
		return cmp.Or(cmp.Compare(failing(b), failing(a)), cmp.Compare(b.LagMillis, a.LagMillis))
	})
	for _, r := range all[:min(len(all), topKeyspacesPerRanking)] {
		gauge(descReplicaLag, float64(r.LagMillis)/1000, r.Keyspace)
		gauge(descReplicaFailing, failing(r), r.Keyspace)
	}
}
