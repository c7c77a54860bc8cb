package backup

import (
	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// Backup metrics, labeled by namespace and cluster.
var (
	backupsTotal = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_backups_total",
		Help: "Total number of finished cluster backups, by outcome (Complete or Failed). Keyspace backups are not counted.",
	}, []string{"namespace", "cluster", "outcome"})
	backupDuration = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "metastore_operator_backup_duration_seconds",
		Help:    "Duration of completed cluster backups in seconds, measured from their first attempt.",
		Buckets: prometheus.ExponentialBuckets(1, 4, 8), // the largest bucket is about 4.5 hours
	}, []string{"namespace", "cluster"})
)

func init() { metrics.Registry.MustRegister(backupsTotal, backupDuration) }

// InitMetrics initializes a cluster's backup counters to 0. Otherwise a counter would first appear with the
// value 1, and Prometheus would not count the first backup as an increase.
func InitMetrics(namespace, cluster string) {
	for _, outcome := range []backup.Outcome{backup.OutcomeComplete, backup.OutcomeFailed} {
		backupsTotal.WithLabelValues(namespace, cluster, string(outcome))
	}
}

// DeleteMetrics deletes the time series of a deleted cluster.
func DeleteMetrics(namespace, cluster string) {
	labels := prometheus.Labels{"namespace": namespace, "cluster": cluster}
	backupsTotal.DeletePartialMatch(labels)
	backupDuration.DeletePartialMatch(labels)
}

// recordOutcomeMetrics updates the metrics for a cluster backup that has just finished.
func recordOutcomeMetrics(b *v1alpha1.MetaStoreBackup, o backup.Outcome) {
	if b.Spec.KeyspaceRef != nil {
		return // keyspace backups have no metrics, because thousands of keyspaces would create too many time series
	}
	namespace := b.Namespace
	cluster := b.Spec.ClusterRef.Name
	backupsTotal.WithLabelValues(namespace, cluster, string(o)).Inc()
	if s := b.Status; o == backup.OutcomeComplete && s.StartedAt != nil && s.CompletedAt != nil {
		backupDuration.WithLabelValues(namespace, cluster).Observe(s.CompletedAt.Sub(s.StartedAt.Time).Seconds())
	}
}
