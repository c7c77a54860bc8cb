package cluster

// planDeletedPVCReplacement replaces voters whose PVC was deleted, either by planStorageClassChange or by
// someone else. A deleted PVC remains until its pod terminates.
//
// The pod is deleted before the member is removed. The member therefore still belongs to the cluster during
// its graceful shutdown, learns the results of the requests that it forwarded, and can respond to them.
func deletedPVCs(w *State) *Decision {
	for _, m := range w.Members {
		if reason := w.volumeReplacementReason(m); reason != "" && !w.protectsLastCopy(m.Ordinal) {
			return w.replaceVolume(m, reason)
		}
	}
	return nil
}

// volumeReplacementReason returns the reason why a voter is getting a new volume, or "" if it is not. Once
// the PVC is gone, only the operation in the status records the reason. If that is lost too, the member is
// repaired like any other member without a volume.
func (w *State) volumeReplacementReason(m Member) string {
	v, ok := w.Volumes[m.Ordinal]
	op := w.Operation
	switch {
	case m.Learner || m.Ordinal < 0:
		return ""
	case w.pvcDeleted(m.Ordinal) && v.StorageClassDiffers:
		return ReasonStorageClassDiffers
	case w.pvcDeleted(m.Ordinal):
		return ReasonVolumeDeleted
	case op.Type == opReplace && op.Ordinal == m.Ordinal && !m.Responsive && (!ok || v.Member == 0) &&
		(op.Reason == ReasonStorageClassDiffers || op.Reason == ReasonVolumeDeleted):
		return op.Reason
	}
	return ""
}

// replaceVolume stops a member whose PVC was deleted, and removes the member once its data is gone.
func (w *State) replaceVolume(m Member, reason string) *Decision {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case reason == ReasonVolumeDeleted && w.Spec.Repair.Manual:
		return w.waitWithTimeout(opReplace, m.Ordinal, 0, reason, "%s; %s", describeFailure(m.Ordinal, reason), manualRepairAdvice)
	case !ok || !w.pvcDeleted(m.Ordinal):
		return act(opReplace, m.Ordinal, removeMemberStep(m), reason, "member %d has stopped and its PVC was deleted; replacing the member", m.Ordinal)
	case p.Terminating:
		return wait(opReplace, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), reason, "waiting for pod %d to terminate", m.Ordinal)
	}
	if d := w.awaitHealthy(m, m.Ordinal); d != nil {
		return d
	}
	return act(opReplace, m.Ordinal, step(DeletePod, m.Ordinal), reason, "%s; deleting its pod to replace the member", describeFailure(m.Ordinal, reason))
}

// awaitOtherMembersHealthy checks the preconditions for replacing the volume of m: every member other than
// the one at ordinal except (-1 for none) must be healthy, and m must not be the leader.
func (w *State) awaitHealthy(m Member, except int) *Decision {
	if other, ok := w.firstUnhealthy(except); ok {
		return w.waitWithTimeout(opReplace, other.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"volume replacement is paused because member %d %s", other.Ordinal, w.unhealthyReason(other))
	}
	if m.Leader {
		return w.transferLeadership(opReplace, m)
	}
	return nil
}
