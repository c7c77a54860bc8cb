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

// The metrics of clusters. Each has the labels namespace and cluster; all other labels have
// few values. In PromQL, time() minus a timestamp is how long a state has lasted.
var (
	steps = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_steps_total",
		Help: "Steps taken, by the operation that they belong to, their action, and whether they failed.",
	}, []string{"namespace", "cluster", "operation", "action", "failed"})
	repairs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_repairs_total",
		Help: "Members that were given up to be replaced, by reason.",
	}, []string{"namespace", "cluster", "reason"})
	rolledPods = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "metastore_operator_rolled_pods_total",
		Help: "Pods that were restarted for another template.",
	}, []string{"namespace", "cluster"})
	conditionSince = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_condition_since_timestamp_seconds",
		Help: "When a condition of a cluster took its status, in seconds since 1970.",
	}, []string{"namespace", "cluster", "condition", "status"})
	operationSince = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_operation_since_timestamp_seconds",
		Help: "When the present step of the running operation began, in seconds since 1970; absent while there is none.",
	}, []string{"namespace", "cluster", "operation"})
	// The members' own metrics cannot tell these two states apart: in both, Prometheus may have no
	// targets at all.
	quorumLost = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_quorum_lost",
		Help: "1 while a cluster that has served has no quorum, unless it is hibernated, being restored or being deleted; 0 otherwise.",
	}, []string{"namespace", "cluster"})
	hibernated = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_hibernated",
		Help: "1 while a cluster is hibernated; 0 otherwise.",
	}, []string{"namespace", "cluster"})
	// These two follow the cluster's status, so that they outlive the operator.
	lastBackupTime = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_last_backup_timestamp_seconds",
		Help: "When the newest complete backup of a cluster became so, in seconds since 1970; absent while there is none.",
	}, []string{"namespace", "cluster"})
	lastBackupBytes = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "metastore_operator_last_backup_size_bytes",
		Help: "Size of what the newest complete backup of a cluster has stored; absent while there is none.",
	}, []string{"namespace", "cluster"})
)

type perCluster interface {
	prometheus.Collector
	DeletePartialMatch(prometheus.Labels) int
}

var perClusterMetrics = []perCluster{
	certificateEnds, steps, repairs, rolledPods, conditionSince, operationSince, quorumLost, hibernated, lastBackupTime, lastBackupBytes,
}

func init() {
	for _, m := range perClusterMetrics {
		metrics.Registry.MustRegister(m)
	}
}

// forgetMetrics deletes the series of a cluster that is gone.
func forgetMetrics(namespace, name string) {
	for _, m := range perClusterMetrics {
		m.DeletePartialMatch(prometheus.Labels{"namespace": namespace, "cluster": name})
	}
	backup.ForgetMetrics(namespace, name)
}

// countStep counts a step that was taken or has failed; a transient failure does not count.
func (o *observation) countStep(d plan.Decision, err error) {
	if transient(err) {
		return
	}
	ns, name, failed := o.cluster.Namespace, o.cluster.Name, "false"
	if err != nil {
		failed = "true"
	}
	steps.WithLabelValues(ns, name, string(d.Operation), string(d.Step.Action), failed).Inc()
	switch {
	case err != nil:
	case d.Step.Action == plan.Remove && slices.Contains([]v1alpha1.OperationType{v1alpha1.OperationReplace, v1alpha1.OperationRecover}, d.Operation):
		repairs.WithLabelValues(ns, name, d.Reason).Inc()
	case d.Step.Action == plan.DeletePod && d.Operation == v1alpha1.OperationRoll:
		rolledPods.WithLabelValues(ns, name).Inc()
	}
}

// setMetrics sets the gauges that follow from the cluster's status. Only series that no
// longer hold are deleted, since somebody may read the metrics at the same time.
func (o *observation) setMetrics(s *v1alpha1.MetaStoreClusterStatus) {
	o.setBackupMetrics(s)
	o.setAvailabilityMetrics()
	ns, name := o.cluster.Namespace, o.cluster.Name
	for _, t := range []string{
		v1alpha1.ConditionStalled, v1alpha1.ConditionReconciling, v1alpha1.ConditionTLSReady, v1alpha1.ConditionAuthReady, v1alpha1.ConditionBackupCurrent,
		v1alpha1.ConditionMembersSpread, v1alpha1.ConditionNetworkPolicyReady, v1alpha1.ConditionKeyspacesReady, v1alpha1.ConditionUpgradeFinished,
	} {
		if meta.FindStatusCondition(s.Conditions, t) == nil {
			conditionSince.DeletePartialMatch(prometheus.Labels{"namespace": ns, "cluster": name, "condition": t})
		}
	}
	for _, c := range s.Conditions {
		for _, other := range []metav1.ConditionStatus{metav1.ConditionTrue, metav1.ConditionFalse, metav1.ConditionUnknown} {
			if other != c.Status {
				conditionSince.DeleteLabelValues(ns, name, c.Type, string(other))
			}
		}
		conditionSince.WithLabelValues(ns, name, c.Type, string(c.Status)).Set(float64(c.LastTransitionTime.Unix()))
	}
	operationSince.DeletePartialMatch(prometheus.Labels{"namespace": ns, "cluster": name})
	if op := s.Operation; op != nil && op.StartedAt != nil {
		operationSince.WithLabelValues(ns, name, string(op.Type)).Set(float64(op.StartedAt.Unix()))
	}
}

func (o *observation) setAvailabilityMetrics() {
	w, available := &o.world, o.available()
	// spec.hibernated alone is not enough: the members of a paused cluster keep running.
	isHibernated := w.Spec.Hibernated && (w.StatefulSet == nil || w.StatefulSet.Replicas == 0)
	stoppedOnPurpose := isHibernated || w.Restore != nil || w.Deleting
	isLost := available.Reason == plan.ReasonQuorumLost || available.Reason == plan.ReasonDataLost
	hibernated.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(gaugeValue(isHibernated))
	quorumLost.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(gaugeValue(isLost && !stoppedOnPurpose))
}

func gaugeValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
