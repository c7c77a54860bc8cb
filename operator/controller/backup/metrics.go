package backup

import (
	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// The metrics of backups, with the labels namespace and cluster.
var (
	ended = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_backups_total",
		Help: "Backups that have ended, by their outcome: Complete or Failed.",
	}, []string{"namespace", "cluster", "outcome"})
	durations = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "metastore_operator_backup_duration_seconds",
		Help:    "How long complete backups took from their first attempt.",
		Buckets: prometheus.ExponentialBuckets(1, 4, 8), // to 4.5 hours
	}, []string{"namespace", "cluster"})
)

func init() { metrics.Registry.MustRegister(ended, durations) }

// BeginCounting makes the counters of a cluster's backups, with 0 backups. Prometheus sees
// no increase when a counter appears with 1.
func BeginCounting(namespace, cluster string) {
	for _, outcome := range []backup.Outcome{backup.Complete, backup.Failed} {
		ended.WithLabelValues(namespace, cluster, string(outcome))
	}
}

// ForgetMetrics deletes the series of a cluster that is gone.
func ForgetMetrics(namespace, cluster string) {
	labels := prometheus.Labels{"namespace": namespace, "cluster": cluster}
	ended.DeletePartialMatch(labels)
	durations.DeletePartialMatch(labels)
}

// count counts a backup of a cluster that has just ended.
func count(b *v1alpha1.MetaStoreBackup, o backup.Outcome) {
	if b.Spec.KeyspaceRef != nil {
		return // there may be thousands of keyspaces
	}
	namespace, cluster := b.Namespace, b.Spec.ClusterRef.Name
	ended.WithLabelValues(namespace, cluster, string(o)).Inc()
	if s := b.Status; o == backup.Complete && s.StartedAt != nil && s.CompletedAt != nil {
		durations.WithLabelValues(namespace, cluster).Observe(s.CompletedAt.Sub(s.StartedAt.Time).Seconds())
	}
}
