package cluster

import (
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/tuning"
)

// reasonQuotaLowered is the reason of ConfigValid when the effective quota is lower than the spec requests.
const reasonQuotaLowered = "QuotaLowered"

// computeConditions returns all conditions of the observed cluster. Reconciling and Stalled follow the
// kstatus convention and are absent unless they are True.
func (r *Reconciler) conditions(o *observation, d plan.Decision, actErr error) []metav1.Condition {
	all := append([]metav1.Condition(nil), o.cluster.Status.Conditions...)
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&all, o.cluster, o.now, conditionType, c)
	}
	available, members, upToDate := o.available(), o.allMembersReady(), o.upToDate()
	reason, message, stalled := o.stalledReason(d, actErr)
	set(v1alpha1.ConditionAvailable, available)
	set(v1alpha1.ConditionAllMembersReady, members)
	set(v1alpha1.ConditionUpToDate, upToDate)
	set(v1alpha1.ConditionConfigValid, o.configValid())
	if v, ok := o.membersSpread(); ok {
		set(v1alpha1.ConditionMembersSpread, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionMembersSpread)
	}
	if v, ok := o.tlsReady(); ok {
		set(v1alpha1.ConditionTLSReady, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionTLSReady)
	}
	set(v1alpha1.ConditionStorageHealthy, o.storageHealthy())
	if v, ok := o.policyReady(); ok {
		set(v1alpha1.ConditionNetworkPolicyReady, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionNetworkPolicyReady)
	}
	if v, ok := r.keyspacesReady(o); ok {
		set(v1alpha1.ConditionKeyspacesReady, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionKeyspacesReady)
	}
	if v, ok := o.authReady(); ok {
		set(v1alpha1.ConditionAuthReady, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionAuthReady)
	}
	if v, ok := o.backupCurrent(); ok {
		set(v1alpha1.ConditionBackupCurrent, v)
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionBackupCurrent)
	}
	ready := o.ready(d, actErr, available, members, upToDate)
	if stalled && ready.Status == metav1.ConditionFalse {
		ready = kube.False(reason, message) // what the user has to do is more useful than what the operator is waiting for
	}
	set(v1alpha1.ConditionReady, ready)
	if stalled {
		set(v1alpha1.ConditionStalled, kube.True(reason, message))
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionStalled)
	}
	switch {
	case stalled: // kstatus treats an object with both conditions as in progress
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionReconciling)
	case actErr != nil:
		set(v1alpha1.ConditionReconciling, kube.True("ActionFailed", fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)))
	case d.Operation != "":
		set(v1alpha1.ConditionReconciling, kube.True(d.Reason, d.Message))
	default:
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionReconciling)
	}
	return all
}

// readyCondition returns the Ready condition, which is True if the cluster is serving and fully reconciled.
// Otherwise it carries the most important reason.
func (o *observation) ready(d plan.Decision, actErr error, available, members, upToDate metav1.Condition) metav1.Condition {
	switch {
	case actErr != nil:
		return kube.False("ActionFailed", fmt.Sprintf("%s; this step failed: %v", d.Message, actErr))
	case available.Status == metav1.ConditionUnknown:
		return available
	case d.Operation != "" || d.Reason == plan.ReasonDeleting:
		return kube.False(d.Reason, d.Message)
	case len(d.Blocked) > 0:
		return kube.False(d.Blocked[0].Reason, d.Blocked[0].Message)
	case d.Reason == plan.ReasonHibernated:
		return kube.False(d.Reason, d.Message)
	}
	for _, v := range []metav1.Condition{available, members, upToDate} {
		if v.Status != metav1.ConditionTrue {
			return v
		}
	}
	if o.clientServiceOwner != "" {
		return o.misroutedCondition()
	}
	if d.Reason == plan.ReasonPaused {
		return kube.True(d.Reason, d.Message)
	}
	if conflicts := o.nameConflictMessage(); conflicts != "" {
		return kube.True(plan.ReasonNameTaken, conflicts)
	}
	return kube.True("AllMembersReady", members.Message)
}

// availableCondition returns the Available condition, which is True if the cluster has quorum. It is Unknown
// if the pods are ready but the operator cannot reach them.
func (o *observation) available() metav1.Condition {
	switch {
	case o.state.MembershipKnown:
		return kube.True("QuorumServes", "a majority of the voters is responding")
	case o.state.Spec.Hibernated && len(o.state.Pods) == 0:
		return kube.False(plan.ReasonHibernated, "the cluster is hibernated")
	case !o.state.Bootstrapped, o.state.Leftover != "":
		return kube.False("NotBootstrapped", "the first member has not started serving yet")
	case o.state.DataLost():
		return kube.False(plan.ReasonDataLost, "quorum is permanently lost because too many members have lost their data")
	}
	ready := 0
	for _, p := range o.state.Pods {
		if p.Ready {
			ready++
		}
	}
	if ready > 0 && ready > len(o.state.Pods)/2 {
		return kube.Unknown(plan.ReasonMembersUnreachable, fmt.Sprintf("%d pods are ready, but the operator cannot reach a quorum", ready))
	}
	return kube.False(plan.ReasonQuorumLost, fmt.Sprintf("quorum is lost: %d pods are ready", ready))
}

func (o *observation) allMembersReady() metav1.Condition {
	ready := 0
	for _, m := range o.state.Members {
		if !m.Learner && m.Responsive && o.state.Pods[m.Ordinal].Ready {
			ready++
		}
	}
	message := fmt.Sprintf("%d of %d members are ready voters", ready, o.state.Spec.Replicas)
	switch {
	case !o.state.MembershipKnown:
		return kube.Unknown("MembersUnknown", "the membership is unknown")
	case ready == o.state.Spec.Replicas && len(o.state.Members) == ready:
		return kube.True("AllMembersReady", message)
	case ready == o.state.Spec.Replicas:
		return kube.False("MoreMembers", fmt.Sprintf("%s, but the cluster has %d members", message, len(o.state.Members)))
	}
	return kube.False("MembersMissing", message)
}

func (o *observation) upToDate() metav1.Condition {
	set := o.state.StatefulSet
	switch {
	case set == nil:
		return kube.False("NoPods", "the StatefulSet does not exist yet")
	case set.Differs || !set.Observed:
		return kube.False("SpecChanged", "the StatefulSet does not reflect the latest spec yet")
	}
	stale := 0
	for _, p := range o.state.Pods {
		if p.Revision != set.Revision {
			stale++
		}
	}
	if stale > 0 {
		return kube.False("PodsOutdated", fmt.Sprintf("%d of %d pods have an outdated revision", stale, len(o.state.Pods)))
	}
	if _, difference := o.confirmedTuning(); difference != "" {
		return kube.False("SettingsDiffer", difference+"; delete its pod to restart it with the desired settings")
	}
	return kube.True("UpToDate", "all pods have the latest revision")
}

func (o *observation) configValid() metav1.Condition {
	if o.specErr != nil {
		return kube.False(plan.ReasonConfigInvalid, o.specErr.Error())
	}
	if lowered := tuning.QuotaCapMessage(&o.expanded.Spec); lowered != "" {
		return kube.True(reasonQuotaLowered, lowered)
	}
	return kube.True("Valid", "the spec is valid")
}
