package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// updateStatus computes the status from the observation, the decision and the result of the step, and writes
// it if it has changed.
func (r *Reconciler) updateStatus(ctx context.Context, o *observation, d plan.Decision, actErr error) error {
	updated := o.cluster.DeepCopy()
	updated.Status = r.newStatus(o, d, actErr)
	updated.Status.DefaultImage = r.nextDefaultImage(o)
	updated.Status.Architectures = r.reportedArchitectures(o)
	r.reportCertificates(o, updated)
	o.reportUpgrade(&updated.Status)
	o.setMetrics(&updated.Status)
	if equality.Semantic.DeepEqual(o.cluster.Status, updated.Status) {
		return nil
	}
	r.announceReady(o, updated)
	r.emitWarnings(o, updated)
	r.emitKeyspaceWarnings(o, updated)
	err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(o.cluster), client.FieldOwner(resources.FieldManager))
	return client.IgnoreNotFound(err)
}

// emitWarningEvents emits a warning event when a cluster becomes stalled, when its quota is lowered below the
// spec's, and when its NetworkPolicy needs manual intervention.
func (r *Reconciler) emitWarnings(o *observation, updated *v1alpha1.MetaStoreCluster) {
	previous := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionStalled)
	current := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionStalled)
	if current != nil && (previous == nil || previous.Reason != current.Reason) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Stalled", "%s", current.Message)
	}
	previous = meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionConfigValid)
	current = meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionConfigValid)
	if current.Reason == reasonQuotaLowered && (previous == nil || previous.Reason != current.Reason) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Derive", "%s", current.Message)
	}
	previous = meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionNetworkPolicyReady)
	current = meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionNetworkPolicyReady)
	if current != nil && current.Reason == reasonPolicyMissing && (previous == nil || previous.Reason != current.Reason) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "ApplyObject", "%s", current.Message)
	}
}

func (r *Reconciler) newStatus(o *observation, d plan.Decision, actErr error) v1alpha1.MetaStoreClusterStatus {
	old := o.cluster.Status
	s := v1alpha1.MetaStoreClusterStatus{
		ObservedGeneration: old.ObservedGeneration,
		Replicas:           int32(len(o.pods)),
		Selector:           labels.SelectorFromSet(resources.SelectorLabels(o.cluster.Name)).String(),
		ClusterID:          old.ClusterID,
		Revision:           old.Revision,
		Version:            o.oldestVersion(old.Version),
		Image:              o.image(),
		Members:            o.memberStatuses(),
		Operation:          o.operationStatus(d, actErr),
		LostQuorum:         o.lostQuorumStatus(),
		Recovery:           o.recoveryStatus(),
		TLS:                o.tlsStatus(),
		Auth:               o.authStatus(),
		Alarms:             o.alarmStatuses(),
		LastBackup:         o.lastBackup(),
		Groups:             o.groups,
	}
	if o.specErr == nil {
		s.EffectiveTuning = o.tuning.DeepCopy()
		s.EffectiveTuning.ConfirmedBy, _ = o.confirmedTuning()
	}
	if o.state.MembershipKnown { // without quorum, no client has seen the revision that a member reports
		s.Revision = max(s.Revision, o.state.Revision)
	}
	if o.state.MembershipKnown {
		s.ClusterID = formatID(o.state.ClusterID)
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
	if isTransient(actErr) {
		actErr = nil // the next reconcile retries
	}
	s.Conditions = r.conditions(o, d, actErr)
	return s
}

// oldestMemberVersion returns the lowest version that a member runs, or last if no member responds.
func (o *observation) oldestVersion(last string) string {
	if versions := o.versions(); len(versions) > 0 {
		return versions[0]
	}
	return last
}

// newestMemberVersion returns the highest version that a member runs, or "" if no member responds.
func (o *observation) newestVersion() string {
	if versions := o.versions(); len(versions) > 0 {
		return versions[len(versions)-1]
	}
	return ""
}

// sortedMemberVersions returns the versions of the responding members in ascending order.
func (o *observation) versions() []string {
	var out []string
	for _, s := range o.view.Status {
		if s.Version != "" {
			out = append(out, s.Version)
		}
	}
	slices.SortFunc(out, compareVersions)
	return out
}

// memberStatuses returns status.members, with one entry per ordinal that has a member or a pod.
func (o *observation) memberStatuses() []v1alpha1.MemberStatus {
	rows := map[int]v1alpha1.MemberStatus{}
	for ordinal, p := range o.pods {
		rows[ordinal] = v1alpha1.MemberStatus{
			Name: p.Name, Pod: p.Name, Node: p.Spec.NodeName, Role: v1alpha1.RoleUnknown, Health: v1alpha1.HealthUnknown,
			Ready: o.state.Pods[ordinal].Ready, Revision: o.state.Pods[ordinal].Revision,
		}
	}
	for _, m := range o.state.Members {
		row := rows[m.Ordinal]
		row.ID, row.Role, row.Health = formatID(uint64(m.ID)), role(m), o.health(m)
		row.Name = resources.PodName(o.cluster.Name, m.Ordinal)
		if m.Ordinal < 0 {
			continue // an unmanaged member has no pod name; a condition reports it instead
		}
		rows[m.Ordinal] = row
	}
	committed := o.commitIndex()
	out := make([]v1alpha1.MemberStatus, 0, len(rows))
	for _, ordinal := range ordinals(rows) {
		row := rows[ordinal]
		if s, ok := o.status(ordinal); ok {
			row.Version, row.DBSizeBytes = s.Version, s.DBSizeBytes
			row.AppliedIndex = int64(s.AppliedIndex)
			row.Lag = int64(committed - min(committed, s.AppliedIndex))
		}
		out = append(out, row)
	}
	return out
}

func role(m plan.Member) v1alpha1.MemberRole {
	switch {
	case m.Learner:
		return v1alpha1.RoleLearner
	case !m.Responsive:
		return v1alpha1.RoleUnknown
	case m.Leader:
		return v1alpha1.RoleLeader
	}
	return v1alpha1.RoleFollower
}

func (o *observation) health(m plan.Member) v1alpha1.Health {
	p, ok := o.state.Pods[m.Ordinal]
	switch {
	case m.Responsive && p.Ready:
		return v1alpha1.HealthTrue
	case ok && p.Ready:
		return v1alpha1.HealthUnknown // the kubelet can reach the member, but the operator cannot
	}
	return v1alpha1.HealthFalse
}

// operationStatus returns status.operation, preserving the start time while the step is unchanged. A
// defragmentation that fails for lack of disk space is reported as done, so that it is not retried.
func (o *observation) operationStatus(d plan.Decision, actErr error) *v1alpha1.OperationStatus {
	if d.Operation == "" {
		return nil
	}
	if actErr != nil && d.ReasonIfFailed != "" && !errors.Is(actErr, member.ErrVolumeFull) {
		d.Reason = d.ReasonIfFailed
	}
	s := &v1alpha1.OperationStatus{Type: d.Operation, Step: d.Reason, Reason: d.Message}
	if d.Ordinal >= 0 {
		s.Member = resources.PodName(o.cluster.Name, d.Ordinal)
	}
	now := metav1.NewTime(o.now.Truncate(1e9))
	s.StartedAt = &now
	if old := o.cluster.Status.Operation; old != nil && old.Type == s.Type && old.Member == s.Member &&
		old.Step == s.Step && old.StartedAt != nil {
		s.StartedAt = old.StartedAt.DeepCopy()
	}
	if d.Waiting() {
		deadline := metav1.NewTime(d.Deadline.Truncate(1e9))
		s.Deadline = &deadline
	}
	return s
}

// stalledReason reports whether and why the cluster needs manual intervention: a wait is overdue, part of the
// spec cannot be applied, or the API server rejects a step.
func (o *observation) stalledReason(d plan.Decision, actErr error) (reason, message string, ok bool) {
	var status apierrors.APIStatus
	d.Blocked = slices.DeleteFunc(slices.Clone(d.Blocked), func(b plan.Blocked) bool { return o.now.Before(b.ExpectedUntil) })
	switch {
	case actErr != nil && (apierrors.IsInvalid(actErr) || apierrors.IsForbidden(actErr)) && errors.As(actErr, &status):
		return "ActionRefused", fmt.Sprintf("%s; the API server rejected this step: %s", d.Message, status.Status().Message), true
	case len(d.Blocked) > 0 && d.Blocked[0].BlocksProgress:
		return d.Blocked[0].Reason, d.Blocked[0].Message, true
	case d.Overdue(o.now):
		return d.Reason, d.Message, true
	case len(d.Blocked) > 0:
		return d.Blocked[0].Reason, d.Blocked[0].Message, true
	}
	return "", "", false
}
