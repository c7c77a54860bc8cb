package cluster

import "metastore.io/metastore/api/v1alpha1"

// planDeletedPVCReplacement replaces voters whose PVC was deleted, either by planVolumeMigration or by
// someone else. A deleted PVC remains until its pod terminates.
//
// The pod is deleted before the member is removed. The member therefore still belongs to the cluster during
// its graceful shutdown, and can finish the client requests that it has forwarded to the leader.
func planDeletedPVCReplacement(w *State) *Decision {
	for _, m := range w.Members {
		if reason := w.volumeReplacementReason(m); reason != "" && !w.podHoldsLastDataCopy(m.Ordinal) {
			return w.replaceVolume(m, reason)
		}
	}
	return nil
}

// volumeReplacementReason returns the reason why a voter's volume is being replaced, or "" if it is not being
// replaced. If the PVC no longer exists, the reason is read from the operation in the cluster's status. If
// the status has none, the member is handled by the normal repair of lost volumes.
func (w *State) volumeReplacementReason(m Member) string {
	v, ok := w.VolumesByOrdinal[m.Ordinal]
	op := w.CurrentOperation
	replacingMember := op.Type == opReplaceMember && op.MemberOrdinal == m.Ordinal
	isVolumeReason := causeByMigrationReason[op.Reason] != "" || op.Reason == v1alpha1.ReasonVolumeDeleted
	oldVolumeGone := !ok || v.MemberID == 0
	switch {
	case m.IsLearner || m.Ordinal < 0:
		return ""
	case w.pvcDeleted(m.Ordinal) && v.migrationReason() != "":
		return v.migrationReason()
	case w.pvcDeleted(m.Ordinal):
		return v1alpha1.ReasonVolumeDeleted
	case replacingMember && isVolumeReason && !m.Responsive && oldVolumeGone:
		return op.Reason
	}
	return ""
}

// replaceVolume stops a member whose PVC was deleted, and removes the member once its data is gone.
func (w *State) replaceVolume(m Member, reason string) *Decision {
	p, ok := w.PodsByOrdinal[m.Ordinal]
	switch {
	case reason == v1alpha1.ReasonVolumeDeleted && w.Spec.Repair.ManualOnly:
		return w.waitWithTimeout(opReplaceMember, m.Ordinal, 0, reason, "%s; %s",
			describeMemberFailure(m.Ordinal, reason), w.manualRepairAdvice(m))
	case !ok || !w.pvcDeleted(m.Ordinal):
		return stepDecision(opReplaceMember, m.Ordinal, removeMemberStep(m), reason,
			"member %d has stopped and its PVC was deleted; replacing the member", m.Ordinal)
	case p.Terminating:
		return waitDecision(opReplaceMember, m.Ordinal, p.TerminatingSince.Add(w.Limits.ObjectCreateDeleteTimeout),
			reason, "waiting for pod %d to terminate", m.Ordinal)
	}
	if d := w.awaitOtherMembersHealthy(m, m.Ordinal); d != nil {
		return d
	}
	return stepDecision(opReplaceMember, m.Ordinal, newStep(DeletePod, m.Ordinal), reason,
		"%s; deleting its pod to replace the member", describeMemberFailure(m.Ordinal, reason))
}

// awaitOtherMembersHealthy returns nil if the volume of m may be replaced now. Otherwise it returns a
// decision to wait for an unhealthy member, or to transfer leadership away from m. The member at ordinal
// except is left out of the health check; pass -1 to check all members.
func (w *State) awaitOtherMembersHealthy(m Member, except int) *Decision {
	if other, ok := w.firstUnhealthyMember(except); ok {
		return w.waitWithTimeout(opReplaceMember, other.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonMemberUnhealthy,
			"volume replacement is paused because member %d %s", other.Ordinal, w.unhealthyReason(other))
	}
	if m.IsLeader {
		return w.transferLeadership(opReplaceMember, m)
	}
	return nil
}
