package cluster

import (
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// updateStatus computes the cluster's status from the observed state, the planner's decision and the result
// of its step, and writes the status if it has changed.
func (r *Reconciler) updateStatus(ctx context.Context, o *observedCluster, d plan.Decision, actErr error) error {
	updated := o.cluster.DeepCopy()
	updated.Status = r.newStatus(o, d, actErr)
	updated.Status.DefaultImage = r.defaultImageForStatus(o)
	updated.Status.Architectures = r.architecturesForStatus(o)
	r.reportCertificateExpiry(o, updated)
	o.setUpgradeStatus(&updated.Status)
	o.setMetrics(&updated.Status)
	if equality.Semantic.DeepEqual(o.cluster.Status, updated.Status) {
		return nil
	}
	r.emitReadyEvent(o, updated)
	r.emitWarningEvents(o, updated)
	quota.EmitWarning(r.EventRecorder, o.cluster, o.cluster.Status.Conditions, updated.Status.Conditions)
	r.emitKeyspaceWarnings(o, updated)
	err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(o.cluster), client.FieldOwner(resources.FieldManager))
	return client.IgnoreNotFound(err)
}

// emitWarningEvents emits a warning event when a cluster becomes stalled, when its quota is lowered below the
// spec's, when its NetworkPolicy needs manual intervention, and when it is exposed without protection.
func (r *Reconciler) emitWarningEvents(o *observedCluster, updated *v1alpha1.MetaStoreCluster) {
	previous := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionStalled)
	current := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionStalled)
	if kube.HasNewReason(previous, current) {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Stalled", "%s", current.Message)
	}
	previous = meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionConfigValid)
	current = meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionConfigValid)
	if current.Reason == v1alpha1.ReasonQuotaLowered && kube.HasNewReason(previous, current) {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Derive", "%s", current.Message)
	}
	previous = meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionNetworkPolicyReady)
	current = meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionNetworkPolicyReady)
	if kube.HasNewReason(previous, current) && current.Reason == v1alpha1.ReasonNetworkPolicyMissing {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "ApplyObject", "%s", current.Message)
	}
	previous = meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionExternalAccessSecured)
	current = meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionExternalAccessSecured)
	if kube.HasNewReason(previous, current) && current.Status == metav1.ConditionFalse {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Expose", "%s", current.Message)
	}
}

func (r *Reconciler) newStatus(o *observedCluster, d plan.Decision, actErr error) v1alpha1.MetaStoreClusterStatus {
	old := o.cluster.Status
	s := v1alpha1.MetaStoreClusterStatus{
		ObservedGeneration: old.ObservedGeneration,
		Replicas:           int32(len(o.podsByOrdinal)),
		Selector:           labels.SelectorFromSet(resources.SelectorLabels(o.cluster.Name)).String(),
		ClusterID:          old.ClusterID,
		Revision:           old.Revision,
		Version:            o.oldestMemberVersion(old.Version),
		Image:              o.currentImage(),
		Members:            o.memberStatuses(),
		Operation:          o.operationStatus(d, actErr),
		LostQuorum:         o.lostQuorumStatus(),
		Recovery:           o.recoveryStatus(),
		TLS:                o.tlsStatus(),
		Auth:               o.authStatus(),
		Alarms:             o.alarmStatuses(),
		LastBackup:         o.lastBackupStatus(),
		Groups:             o.raftGroupsStatus,
		Replica:            o.replica.Status(),
	}
	if o.specErr == nil {
		s.EffectiveTuning = o.effectiveTuning.DeepCopy()
		s.EffectiveTuning.ConfirmedBy, _ = o.countMembersWithDesiredTuning()
	}
	// Update status.revision only while the cluster has quorum. Otherwise, a member may report a revision
	// that no client has seen.
	if o.plannerState.MembershipKnown {
		s.Revision = max(s.Revision, o.plannerState.HighestRevision)
	}
	if o.plannerState.MembershipKnown {
		s.ClusterID = formatHexID(o.plannerState.ClusterID)
	}
	for _, m := range s.Members {
		if m.Ready {
			s.ReadyReplicas++
		}
		if m.Role == v1alpha1.RoleLeader {
			s.Leader = m.Name
		}
	}
	if actErr == nil {
		s.ObservedGeneration = o.cluster.Generation
	}
	if isTransientError(actErr) {
		actErr = nil // the error may be transient, and the next reconcile tries again
	}
	s.Conditions = r.computeConditions(o, d, actErr)
	return s
}

// oldestMemberVersion returns the lowest version that a member runs, or last if no member responds.
func (o *observedCluster) oldestMemberVersion(last string) string {
	if versions := o.sortedMemberVersions(); len(versions) > 0 {
		return versions[0]
	}
	return last
}

// newestMemberVersion returns the highest version that a member runs, or "" if no member responds.
func (o *observedCluster) newestMemberVersion() string {
	if versions := o.sortedMemberVersions(); len(versions) > 0 {
		return versions[len(versions)-1]
	}
	return ""
}

// sortedMemberVersions returns the versions of the responding members in ascending order.
func (o *observedCluster) sortedMemberVersions() []string {
	var out []string
	for _, s := range o.memberResponses.StatusByEndpoint {
		if s.Version != "" {
			out = append(out, s.Version)
		}
	}
	slices.SortFunc(out, compareVersions)
	return out
}

// memberStatuses returns status.members, with one entry per ordinal that has a member or a pod.
func (o *observedCluster) memberStatuses() []v1alpha1.MemberStatus {
	rows := map[int]v1alpha1.MemberStatus{}
	for ordinal, p := range o.podsByOrdinal {
		rows[ordinal] = v1alpha1.MemberStatus{
			Name: p.Name, Pod: p.Name, Node: p.Spec.NodeName, Role: v1alpha1.RoleUnknown, Health: v1alpha1.HealthUnknown,
			Ready: o.plannerState.PodsByOrdinal[ordinal].Ready, Revision: o.plannerState.PodsByOrdinal[ordinal].ControllerRevision,
		}
	}
	for _, m := range o.plannerState.Members {
		row := rows[m.Ordinal]
		row.ID = formatHexID(uint64(m.ID))
		row.Role = memberRole(m)
		row.Health = o.memberHealth(m)
		row.Name = resources.PodName(o.cluster.Name, m.Ordinal)
		if m.Ordinal < 0 {
			continue // skip a member without a matching pod; a status condition reports such members
		}
		rows[m.Ordinal] = row
	}
	committed := o.highestCommitIndex()
	out := make([]v1alpha1.MemberStatus, 0, len(rows))
	for _, ordinal := range sortedOrdinals(rows) {
		row := rows[ordinal]
		if s, ok := o.reportedMemberStatus(ordinal); ok {
			row.Version = s.Version
			row.DBSizeBytes = s.DBSizeBytes
			row.AppliedIndex = int64(s.AppliedIndex)
			row.Lag = int64(committed - min(committed, s.AppliedIndex))
		}
		out = append(out, row)
	}
	return out
}

func memberRole(m plan.Member) v1alpha1.MemberRole {
	switch {
	case m.IsLearner:
		return v1alpha1.RoleLearner
	case !m.Responsive:
		return v1alpha1.RoleUnknown
	case m.IsLeader:
		return v1alpha1.RoleLeader
	}
	return v1alpha1.RoleFollower
}

func (o *observedCluster) memberHealth(m plan.Member) v1alpha1.Health {
	p, ok := o.plannerState.PodsByOrdinal[m.Ordinal]
	switch {
	case m.Responsive && p.Ready:
		return v1alpha1.HealthTrue
	case ok && p.Ready:
		return v1alpha1.HealthUnknown // the kubelet can reach the member, but the operator cannot
	}
	return v1alpha1.HealthFalse
}

// operationStatus computes status.operation, and keeps its start time as long as the step stays the same. It
// does not report a defragmentation as failed if the cause was a lack of disk space, because the planner
// would then retry the defragmentation.
func (o *observedCluster) operationStatus(d plan.Decision, actErr error) *v1alpha1.OperationStatus {
	if d.Operation == "" {
		return nil
	}
	if actErr != nil && d.ReasonIfStepFails != "" && !errors.Is(actErr, member.ErrVolumeFull) {
		d.Reason = d.ReasonIfStepFails
	}
	s := &v1alpha1.OperationStatus{Type: d.Operation, Step: d.Reason, Reason: d.Message}
	if d.MemberOrdinal >= 0 {
		s.Member = resources.PodName(o.cluster.Name, d.MemberOrdinal)
	}
	now := metav1.NewTime(o.now.Truncate(1e9))
	s.StartedAt = &now
	if old := o.cluster.Status.Operation; old != nil && old.Type == s.Type && old.Member == s.Member &&
		old.Step == s.Step && old.StartedAt != nil {
		s.StartedAt = old.StartedAt.DeepCopy()
	}
	if d.IsWaiting() {
		deadline := metav1.NewTime(d.WaitDeadline.Truncate(1e9))
		s.Deadline = &deadline
	}
	return s
}

// stalledConditionReason reports whether and why the cluster needs manual intervention: the operator has waited for
// something past its deadline, part of the spec cannot be applied, or the API server rejects a step.
func (o *observedCluster) stalledConditionReason(d plan.Decision) (reason, message string, ok bool) {
	d.SpecProblems = slices.DeleteFunc(slices.Clone(d.SpecProblems), func(b plan.SpecProblem) bool {
		return o.now.Before(b.GracePeriodEnd)
	})
	switch {
	case len(d.SpecProblems) > 0 && d.SpecProblems[0].IsLikelyRootCause:
		return d.SpecProblems[0].Reason, d.SpecProblems[0].Message, true
	case d.IsWaitOverdue(o.now):
		return d.Reason, d.Message, true
	case len(d.SpecProblems) > 0:
		return d.SpecProblems[0].Reason, d.SpecProblems[0].Message, true
	}
	return "", "", false
}
