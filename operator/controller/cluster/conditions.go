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

// computeConditions returns all conditions of the observed cluster. Reconciling and Stalled follow the
// kstatus convention and are absent unless they are True.
func (r *Reconciler) computeConditions(o *observedCluster, d plan.Decision, actErr error) []metav1.Condition {
	all := append([]metav1.Condition(nil), o.cluster.Status.Conditions...)
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&all, o.cluster, o.now, conditionType, c)
	}
	available := o.availableCondition()
	members := o.allMembersReadyCondition()
	upToDate := o.upToDateCondition()
	reason, message, stalled := o.stalledConditionReason(d)
	set(v1alpha1.ConditionAvailable, available)
	set(v1alpha1.ConditionAllMembersReady, members)
	set(v1alpha1.ConditionUpToDate, upToDate)
	set(v1alpha1.ConditionConfigValid, o.configValidCondition())
	// setOrRemove returns a setter for a condition that is absent unless ok.
	setOrRemove := func(conditionType string) func(metav1.Condition, bool) {
		return func(c metav1.Condition, ok bool) {
			if ok {
				set(conditionType, c)
			} else {
				meta.RemoveStatusCondition(&all, conditionType)
			}
		}
	}
	setOrRemove(v1alpha1.ConditionMembersSpread)(o.membersSpreadCondition())
	setOrRemove(v1alpha1.ConditionTLSReady)(o.tlsReadyCondition())
	set(v1alpha1.ConditionStorageHealthy, o.storageHealthyCondition())
	o.quotaPressure.SetCondition(&all, o.cluster, o.now)
	setOrRemove(v1alpha1.ConditionNetworkPolicyReady)(o.networkPolicyReadyCondition())
	setOrRemove(v1alpha1.ConditionKeyspacesReady)(r.keyspacesReadyCondition(o))
	setOrRemove(v1alpha1.ConditionAuthReady)(o.authReadyCondition())
	setOrRemove(v1alpha1.ConditionExternalAccessSecured)(o.externalAccessCondition())
	setOrRemove(v1alpha1.ConditionBackupCurrent)(o.backupCurrentCondition())
	ready := o.readyCondition(d, actErr, available, members, upToDate)
	o.replica.SetCondition(&all, o.now)
	replication := o.replica.Report()
	awaitsReplica := replication.BlocksReady && ready.Status == metav1.ConditionTrue
	if awaitsReplica {
		ready = kube.FalseCondition(replication.Reason, replication.Message)
		if !stalled {
			reason = replication.Reason
			message = replication.Message
			stalled = replication.Stalled
		}
	}
	if stalled && ready.Status == metav1.ConditionFalse {
		// Copy the Stalled reason and message to the Ready condition, because they tell the user what to fix.
		ready = kube.FalseCondition(reason, message)
	}
	set(v1alpha1.ConditionReady, ready)
	if stalled {
		set(v1alpha1.ConditionStalled, kube.TrueCondition(reason, message))
	} else {
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionStalled)
	}
	switch {
	// Remove Reconciling, because kstatus would report an object that is both Stalled and Reconciling as in
	// progress.
	case stalled:
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionReconciling)
	case actErr != nil:
		set(v1alpha1.ConditionReconciling,
			kube.TrueCondition(v1alpha1.ReasonActionFailed, fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)))
	case d.Operation != "":
		set(v1alpha1.ConditionReconciling, kube.TrueCondition(d.Reason, d.Message))
	case awaitsReplica:
		set(v1alpha1.ConditionReconciling, kube.TrueCondition(replication.Reason, replication.Message))
	default:
		meta.RemoveStatusCondition(&all, v1alpha1.ConditionReconciling)
	}
	return all
}

// readyCondition returns the Ready condition, which is True if the cluster is serving and matches its spec.
// Otherwise the condition describes the most important cause.
func (o *observedCluster) readyCondition(d plan.Decision, actErr error, available, members, upToDate metav1.Condition) metav1.Condition {
	switch {
	case actErr != nil:
		return kube.FalseCondition(v1alpha1.ReasonActionFailed, fmt.Sprintf("%s; this step failed: %v", d.Message, actErr))
	case available.Status == metav1.ConditionUnknown:
		return available
	case d.Operation != "" || d.Reason == v1alpha1.ReasonDeleting:
		return kube.FalseCondition(d.Reason, d.Message)
	case len(d.SpecProblems) > 0:
		return kube.FalseCondition(d.SpecProblems[0].Reason, d.SpecProblems[0].Message)
	case d.Reason == v1alpha1.ReasonHibernated:
		return kube.FalseCondition(d.Reason, d.Message)
	}
	for _, v := range []metav1.Condition{available, members, upToDate} {
		if v.Status != metav1.ConditionTrue {
			return v
		}
	}
	if o.clientServiceOwnerName != "" {
		return o.serviceNameConflictCondition()
	}
	if d.Reason == v1alpha1.ReasonPaused {
		return kube.TrueCondition(d.Reason, d.Message)
	}
	if conflicts := o.nameConflictMessage(); conflicts != "" {
		return kube.TrueCondition(v1alpha1.ReasonObjectNameConflict, conflicts)
	}
	return kube.TrueCondition(v1alpha1.ReasonAllMembersReady, members.Message)
}

// availableCondition returns the Available condition, which is True if the cluster has quorum. It is Unknown
// if the pods are ready but the operator cannot reach them.
func (o *observedCluster) availableCondition() metav1.Condition {
	switch {
	case o.plannerState.MembershipKnown:
		return kube.TrueCondition(v1alpha1.ReasonQuorumAvailable, "a majority of the voters is responding")
	case o.plannerState.Spec.Hibernated && len(o.plannerState.PodsByOrdinal) == 0:
		return kube.FalseCondition(v1alpha1.ReasonHibernated, "the cluster is hibernated")
	case !o.plannerState.Bootstrapped, o.plannerState.PreviousClusterObjectName != "":
		return kube.FalseCondition(v1alpha1.ReasonNotBootstrapped, "the first member has not started serving yet")
	case o.plannerState.DataLost():
		return kube.FalseCondition(v1alpha1.ReasonDataLost, "quorum is permanently lost because too many members have lost their data")
	}
	ready := 0
	for _, p := range o.plannerState.PodsByOrdinal {
		if p.Ready {
			ready++
		}
	}
	if ready > 0 && ready > len(o.plannerState.PodsByOrdinal)/2 {
		return kube.UnknownCondition(v1alpha1.ReasonMembersUnreachable,
			fmt.Sprintf("%d pods are ready, but the operator cannot reach a quorum", ready))
	}
	return kube.FalseCondition(v1alpha1.ReasonQuorumLost, fmt.Sprintf("quorum is lost: %d pods are ready", ready))
}

func (o *observedCluster) allMembersReadyCondition() metav1.Condition {
	ready := 0
	for _, m := range o.plannerState.Members {
		if !m.IsLearner && m.Responsive && o.plannerState.PodsByOrdinal[m.Ordinal].Ready {
			ready++
		}
	}
	message := fmt.Sprintf("%d of %d members are ready voters", ready, o.plannerState.Spec.Replicas)
	switch {
	case !o.plannerState.MembershipKnown:
		return kube.UnknownCondition(v1alpha1.ReasonMembersUnknown, "the membership is unknown")
	case ready == o.plannerState.Spec.Replicas && len(o.plannerState.Members) == ready:
		return kube.TrueCondition(v1alpha1.ReasonAllMembersReady, message)
	case ready == o.plannerState.Spec.Replicas:
		return kube.FalseCondition(v1alpha1.ReasonMoreMembers,
			fmt.Sprintf("%s, but the cluster has %d members", message, len(o.plannerState.Members)))
	}
	return kube.FalseCondition(v1alpha1.ReasonMembersMissing, message)
}

func (o *observedCluster) upToDateCondition() metav1.Condition {
	set := o.plannerState.StatefulSet
	switch {
	case set == nil:
		return kube.FalseCondition(v1alpha1.ReasonNoPods, "the StatefulSet does not exist yet")
	case set.DiffersFromSpec || !set.GenerationObserved:
		return kube.FalseCondition(v1alpha1.ReasonSpecChanged, "the StatefulSet does not reflect the latest spec yet")
	}
	stale := 0
	for _, p := range o.plannerState.PodsByOrdinal {
		if p.ControllerRevision != set.UpdateRevision {
			stale++
		}
	}
	if stale > 0 {
		return kube.FalseCondition(v1alpha1.ReasonPodsOutdated,
			fmt.Sprintf("%d of %d pods have an outdated revision", stale, len(o.plannerState.PodsByOrdinal)))
	}
	if _, difference := o.countMembersWithDesiredTuning(); difference != "" {
		return kube.FalseCondition(v1alpha1.ReasonSettingsDiffer, difference+"; delete its pod to restart it with the desired settings")
	}
	return kube.TrueCondition(v1alpha1.ReasonUpToDate, "all pods have the latest revision")
}

func (o *observedCluster) configValidCondition() metav1.Condition {
	if o.specErr != nil {
		return kube.FalseCondition(v1alpha1.ReasonConfigInvalid, o.specErr.Error())
	}
	if problem := o.plannerState.ServerConfigError; problem != "" {
		return kube.FalseCondition(v1alpha1.ReasonServerConfigRejected, problem)
	}
	if lowered := tuning.QuotaCapMessage(&o.clusterWithExpandedStorage.Spec); lowered != "" {
		return kube.TrueCondition(v1alpha1.ReasonQuotaLowered, lowered)
	}
	if kept := o.keptVolumeSizeMessage(); kept != "" {
		return kube.TrueCondition(v1alpha1.ReasonVolumeSizeKept, kept)
	}
	return kube.TrueCondition(v1alpha1.ReasonConfigValid, "the spec is valid")
}
