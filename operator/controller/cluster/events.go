package cluster

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// shouldEmitEvent reports whether a step is a state change that users care about: members start, join,
// restart or leave, or something happens to their data. The bookkeeping around such a change appears only in
// the operator's log and in status.operation.
func deservesEvent(d plan.Decision) bool {
	switch d.Step.Action {
	case plan.ApplyObject, plan.WriteSettings, plan.DropSet, plan.RecordMember, plan.KeepPod, plan.ReleasePod,
		plan.KeepVolume, plan.OwnVolume, plan.DisownVolume, plan.HoldVolume, plan.ReleaseVolume, plan.HoldDeletion,
		plan.MarkStopped, plan.DropConfirmation:
		return false
	case plan.AddLearner: // the promotion announces the new member
		return false
	case plan.ReleaseDeletion:
		return d.Operation == v1alpha1.OperationDelete
	case plan.ApplySet:
		switch d.Operation {
		case v1alpha1.OperationBootstrap, v1alpha1.OperationHibernate, v1alpha1.OperationRecover, v1alpha1.OperationRestore:
			return true // the whole cluster starts or stops
		}
		return false
	}
	return true
}

// emitReadyEvent emits an event when the cluster becomes Ready, which marks the end of an operation.
func (r *Reconciler) announceReady(o *observation, updated *v1alpha1.MetaStoreCluster) {
	ready := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionReady)
	if ready.Status == metav1.ConditionTrue && !meta.IsStatusConditionTrue(o.cluster.Status.Conditions, v1alpha1.ConditionReady) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeNormal, ready.Reason, "Ready", "%s", ready.Message)
	}
}
