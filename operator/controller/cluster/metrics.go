package cluster

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/backup"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// These are the per-cluster metrics. Each has the labels namespace and cluster; all other labels have low
// cardinality. The timestamp gauges record when a state began, so `time() - gauge` in PromQL gives its
// duration.
var (
	reconcileStepsTotal = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_steps_total",
		Help: "Total number of reconcile steps executed, by operation, action, and whether the step failed.",
	}, []string{"namespace", "cluster", "operation", "action", "failed"})
	memberReplacementsTotal = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_repairs_total",
		Help: "Total number of members removed for replacement, by reason.",
	}, []string{"namespace", "cluster", "reason"})
	rollingUpdateRestartsTotal = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_rolled_pods_total",
		Help: "Total number of pods restarted by rolling updates.",
	}, []string{"namespace", "cluster"})
	conditionTransitionTimeGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_condition_since_timestamp_seconds",
		Help: "Unix time of the last status transition of a cluster condition.",
	}, []string{"namespace", "cluster", "condition", "status"})
	operationStartTimeGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_operation_since_timestamp_seconds",
		Help: "Unix time at which the current step of the running operation started. Absent if no operation is running.",
	}, []string{"namespace", "cluster", "operation"})
	// The operator exports whether a cluster has lost quorum or is hibernated, because the members' own
	// metrics cannot tell the two apart: in both cases there may be no member to scrape.
	quorumLostGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_quorum_lost",
		Help: "1 if a bootstrapped cluster has no quorum and is not hibernated, being restored or being deleted; 0 otherwise.",
	}, []string{"namespace", "cluster"})
	hibernatedGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_hibernated",
		Help: "1 if the cluster is hibernated; 0 otherwise.",
	}, []string{"namespace", "cluster"})
	// The two last-backup gauges are derived from the cluster's status, so they survive operator restarts.
	lastBackupTimeGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_last_backup_timestamp_seconds",
		Help: "Unix time at which the cluster's latest successful backup completed. Absent if there is none.",
	}, []string{"namespace", "cluster"})
	lastBackupSizeGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_last_backup_size_bytes",
		Help: "Stored size in bytes of the cluster's latest successful backup. Absent if there is none.",
	}, []string{"namespace", "cluster"})
)

type perClusterMetricVec interface {
	prometheus.Collector
	DeletePartialMatch(prometheus.Labels) int
}

var perClusterMetrics = []perClusterMetricVec{
	certificateExpiryGauge, reconcileStepsTotal, memberReplacementsTotal, rollingUpdateRestartsTotal,
	conditionTransitionTimeGauge, operationStartTimeGauge, quorumLostGauge, hibernatedGauge, lastBackupTimeGauge, lastBackupSizeGauge,
}

func init() {
	for _, m := range perClusterMetrics {
		metrics.Registry.MustRegister(m)
	}
}

// deleteClusterMetrics deletes the series of a deleted cluster.
func deleteClusterMetrics(namespace, name string) {
	for _, m := range perClusterMetrics {
		m.DeletePartialMatch(prometheus.Labels{"namespace": namespace, "cluster": name})
	}
	backup.DeleteMetrics(namespace, name)
}

// recordStepMetrics counts a planner step in the metrics, whether it succeeded or failed. A transient
// failure, which the next reconcile retries, is not counted.
func (o *observedCluster) recordStepMetrics(d plan.Decision, err error) {
	if isTransientError(err) {
		return
	}
	ns := o.cluster.Namespace
	name := o.cluster.Name
	failed := "false"
	if err != nil {
		failed = "true"
	}
	reconcileStepsTotal.WithLabelValues(ns, name, string(d.Operation), string(d.Step.Action), failed).Inc()
	switch {
	case err != nil:
	case d.Step.Action == plan.RemoveMember &&
		slices.Contains([]v1alpha1.OperationType{v1alpha1.OperationReplace, v1alpha1.OperationRecover}, d.Operation):
		memberReplacementsTotal.WithLabelValues(ns, name, d.Reason).Inc()
	case d.Step.Action == plan.DeletePod && d.Operation == v1alpha1.OperationRoll:
		rollingUpdateRestartsTotal.WithLabelValues(ns, name).Inc()
	}
}

// setMetrics sets the gauges that are derived from the cluster's status. It deletes only the stale series
// instead of resetting all of them, because a concurrent scrape could otherwise see none.
func (o *observedCluster) setMetrics(s *v1alpha1.MetaStoreClusterStatus) {
	o.setBackupMetrics(s)
	o.setAvailabilityMetrics()
	ns := o.cluster.Namespace
	name := o.cluster.Name
	for _, t := range []string{
		v1alpha1.ConditionStalled, v1alpha1.ConditionReconciling, v1alpha1.ConditionTLSReady,
		v1alpha1.ConditionAuthReady, v1alpha1.ConditionBackupCurrent,
		v1alpha1.ConditionMembersSpread, v1alpha1.ConditionNetworkPolicyReady, v1alpha1.ConditionKeyspacesReady,
		v1alpha1.ConditionUpgradeFinished,
	} {
		if meta.FindStatusCondition(s.Conditions, t) == nil {
			conditionTransitionTimeGauge.DeletePartialMatch(prometheus.Labels{"namespace": ns, "cluster": name, "condition": t})
		}
	}
	for _, c := range s.Conditions {
		for _, other := range []metav1.ConditionStatus{metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown} {
			if other != c.Status {
				conditionTransitionTimeGauge.DeleteLabelValues(ns, name, c.Type, string(other))
			}
		}
		conditionTransitionTimeGauge.WithLabelValues(ns, name, c.Type, string(c.Status)).Set(float64(c.LastTransitionTime.Unix()))
	}
	operationStartTimeGauge.DeletePartialMatch(prometheus.Labels{"namespace": ns, "cluster": name})
	if op := s.Operation; op != nil && op.StartedAt != nil {
		operationStartTimeGauge.WithLabelValues(ns, name, string(op.Type)).Set(float64(op.StartedAt.Unix()))
	}
}

func (o *observedCluster) setAvailabilityMetrics() {
	w := &o.plannerState
	available := o.availableCondition()
	// Also check that the StatefulSet is scaled to zero, because a paused cluster keeps running even if
	// spec.hibernated is set.
	scaledToZero := w.StatefulSet == nil || w.StatefulSet.Replicas == 0
	isHibernated := w.Spec.Hibernated && scaledToZero
	stoppedOnPurpose := isHibernated || w.ActiveRestore != nil || w.Deleting
	isLost := available.Reason == v1alpha1.ReasonQuorumLost || available.Reason == v1alpha1.ReasonDataLost
	hibernatedGauge.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(boolToGaugeValue(isHibernated))
	quorumLostGauge.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(boolToGaugeValue(isLost && !stoppedOnPurpose))
}

func boolToGaugeValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
