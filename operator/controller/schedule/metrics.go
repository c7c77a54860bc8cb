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

// The metrics of archives of changes, with the labels namespace and schedule. They follow the
// schedule's status, so that they outlive the operator.
var (
	changesFrom = timestamps("metastore_operator_changes_from_timestamp_seconds",
		"The oldest moment that can be restored, in seconds since 1970; absent while there is none.")
	changesUntil = timestamps("metastore_operator_changes_until_timestamp_seconds",
		"The newest stored moment, in seconds since 1970, updated about once a minute; absent while there is none.")
	changesBehind = timestamps("metastore_operator_changes_behind_since_timestamp_seconds",
		"Since when the changes of a schedule are not current, in seconds since 1970; absent while they are current or paused.")
	lastGap = timestamps("metastore_operator_changes_last_gap_timestamp_seconds",
		"When the last gap in the changes was found, in seconds since 1970; absent while there was none.")
)

func timestamps(name, help string) *prometheus.GaugeVec {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"namespace", "schedule"})
	metrics.Registry.MustRegister(g)
	return g
}

// setMetrics follows the status of a schedule.
func setMetrics(s *v1alpha1.MetaStoreBackupSchedule, v backup.ChangesVerdict) {
	status := s.Status.Changes
	if status == nil {
		forgetMetrics(types.NamespacedName{Namespace: s.Namespace, Name: s.Name})
		return
	}
	var behindSince *metav1.Time
	if v.State == backup.ChangesWaiting || v.State == backup.ChangesStarting || v.State == backup.ChangesHindered {
		behindSince = &meta.FindStatusCondition(s.Status.Conditions, v1alpha1.ConditionChangesCurrent).LastTransitionTime
	}
	for g, at := range map[*prometheus.GaugeVec]*metav1.Time{changesFrom: status.From, changesUntil: status.Until, changesBehind: behindSince, lastGap: status.LastGap} {
		if at == nil {
			g.DeleteLabelValues(s.Namespace, s.Name)
		} else {
			g.WithLabelValues(s.Namespace, s.Name).Set(float64(at.Unix()))
		}
	}
}

// forgetMetrics deletes the series of a schedule.
func forgetMetrics(s types.NamespacedName) {
	for _, g := range []*prometheus.GaugeVec{changesFrom, changesUntil, changesBehind, lastGap} {
		g.DeleteLabelValues(s.Namespace, s.Name)
	}
}
