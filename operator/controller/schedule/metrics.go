package schedule

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// These metrics describe the change archive that point-in-time recovery uses, by namespace and schedule. They
// are derived from the schedule's status, so they survive operator restarts.
var (
	recoveryWindowStartGauge = newTimestampGauge("metastore_operator_changes_from_timestamp_seconds",
		"Start of a schedule's recovery window, as a Unix timestamp, updated about once a minute. Absent if there is none.")
	recoveryWindowEndGauge = newTimestampGauge("metastore_operator_changes_until_timestamp_seconds",
		"End of a schedule's recovery window, as a Unix timestamp, updated about once a minute. Absent if there is none.")
	archiveLaggingSinceGauge = newTimestampGauge("metastore_operator_changes_behind_since_timestamp_seconds",
		"Unix timestamp since which the change archive has been lagging. Absent while it is current or intentionally paused.")
	lastArchiveGapTimeGauge = newTimestampGauge("metastore_operator_changes_last_gap_timestamp_seconds",
		"Unix timestamp at which the last gap in the change archive was detected. Absent if there was none.")
)

func newTimestampGauge(name, help string) *prometheus.GaugeVec {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"namespace", "schedule"})
	metrics.Registry.MustRegister(g)
	return g
}

// setMetrics updates the metrics from a schedule's status.
func setMetrics(s *v1alpha1.MetaStoreBackupSchedule, v backup.ArchiveHealth) {
	status := s.Status.Changes
	if status == nil {
		deleteMetrics(types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
		return
	}
	var behindSince *metav1.Time
	if v.State == backup.ArchiveWaiting || v.State == backup.ArchiveStarting || v.State == backup.ArchiveDegraded {
		behindSince = &meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionChangesCurrent).LastTransitionTime
	}
	for g, at := range map[*prometheus.GaugeVec]*metav1.Time{
		recoveryWindowStartGauge: status.From, recoveryWindowEndGauge: status.Until,
		archiveLaggingSinceGauge: behindSince, lastArchiveGapTimeGauge: status.LastGap,
	} {
		if at == nil {
			g.DeleteLabelValues(s.Namespace, s.Name)
		} else {
			g.WithLabelValues(s.Namespace, s.Name).Set(float64(at.Unix()))
		}
	}
}

// deleteMetrics deletes the time series of a schedule.
func deleteMetrics(s types.NamespacedName) {
	for _, g := range []*prometheus.GaugeVec{
		recoveryWindowStartGauge, recoveryWindowEndGauge, archiveLaggingSinceGauge, lastArchiveGapTimeGauge,
	} {
		g.DeleteLabelValues(s.Namespace, s.Name)
	}
}
