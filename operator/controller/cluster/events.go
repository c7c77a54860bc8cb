package cluster

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// shouldEmitEvent reports whether a planner step deserves a Kubernetes event: members start, join, restart or
// leave, or something happens to their data. Bookkeeping steps, such as adding a finalizer, appear only in
// the operator's log and in status.operation.
func shouldEmitEvent(d plan.Decision) bool {
	switch d.Step.Action {
	case plan.ApplyObject, plan.ApplyMemberConfigMap, plan.DeleteStatefulSetKeepPods, plan.RecordMemberIDOnPVC,
		plan.AddPodFinalizer, plan.RemovePodFinalizer, plan.UpdatePVCMetadata,
		plan.ProtectPVCFromPruning, plan.AddPVCOwnerRef, plan.RemovePVCOwnerRef, plan.AddPVCFinalizer,
		plan.RemovePVCFinalizer, plan.AddClusterFinalizer,
		plan.MarkRestoreStopped, plan.RemoveRecoveryApproval:
		return false
	case plan.AddLearner: // the event for a new member is emitted later, when the learner is promoted to a voter
		return false
	case plan.RemoveClusterFinalizer:
		return d.Operation == v1alpha1.OperationDelete
	case plan.ApplyStatefulSet:
		switch d.Operation {
		case v1alpha1.OperationBootstrap, v1alpha1.OperationHibernate, v1alpha1.OperationRecover, v1alpha1.OperationRestore:
			return true // in these operations, applying the StatefulSet starts or stops the whole cluster
		}
		return false
	}
	return true
}

// emitReadyEvent emits an event when the cluster becomes Ready, which marks the end of an operation.
func (r *Reconciler) emitReadyEvent(o *observedCluster, updated *v1alpha1.MetaStoreCluster) {
	ready := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionReady)
	if ready.Status == metav1.ConditionTrue && !meta.IsStatusConditionTrue(o.cluster.Status.Conditions, v1alpha1.ConditionReady) {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeNormal, ready.Reason, "Ready", "%s", ready.Message)
	}
}
