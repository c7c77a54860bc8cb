package keyspace

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
)

// notReadySinceGauge records since when a keyspace has not been ready. Ready keyspaces have no series,
// because there may be thousands of them.
var notReadySinceGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
	Name: "metastore_operator_keyspace_not_ready_since_timestamp_seconds",
	Help: "Unix timestamp since which a MetaStoreKeyspace has not been ready. Absent while it is ready or its cluster is hibernated.",
}, []string{"namespace", "keyspace"})

func init() { metrics.Registry.MustRegister(notReadySinceGauge) }

// setMetrics updates the metrics from the status of a MetaStoreKeyspace. c is its cluster, or nil. It omits
// notReadySinceGauge while the cluster is hibernated. The gauge has no cluster label, so an alert rule could
// not filter out such keyspaces.
func setMetrics(k *v1alpha1.MetaStoreKeyspace, c *v1alpha1.MetaStoreCluster) {
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	hibernated := c != nil && c.Spec.Hibernated
	if ready == nil || meta.IsStatusConditionTrue(k.Status.Conditions, v1alpha1.ConditionReady) || hibernated {
		deleteMetrics(types.NamespacedName{Namespace: k.Namespace, Name: k.Name})
		return
	}
	notReadySinceGauge.WithLabelValues(k.Namespace, k.Name).Set(float64(ready.LastTransitionTime.Unix()))
}

// deleteMetrics deletes the time series of a MetaStoreKeyspace.
func deleteMetrics(k types.NamespacedName) { notReadySinceGauge.DeleteLabelValues(k.Namespace, k.Name) }
