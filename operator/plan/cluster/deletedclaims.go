package cluster

// deletedPVCs replaces voters whose PVC was deleted, either by storageClassChange or by someone else. A
// deleted PVC remains until its pod terminates.
//
// The pod is deleted before the member is removed. The member therefore still belongs to the cluster during
// its graceful shutdown, learns the results of the requests that it forwarded, and can respond to them.
func deletedClaims(w *World) *Decision {
	for _, m := range w.Members {
		if reason := w.volumeGivenUp(m); reason != "" && !w.mustStay(m.Ordinal) {
			return w.replaceVolume(m, reason)
		}
	}
	return nil
}

// volumeReplacementReason returns the reason why a voter is getting a new volume, or "" if it is not. Once
// the PVC is gone, only the operation in the status records the reason. If that is lost too, the member is
// repaired like any other member without a volume.
func (w *World) volumeGivenUp(m Member) string {
	v, ok := w.Volumes[m.Ordinal]
	op := w.Operation
	switch {
	case m.Learner || m.Ordinal < 0:
		return ""
	case w.claimDeleted(m.Ordinal) && v.OtherClass:
		return ReasonOtherClass
	case w.claimDeleted(m.Ordinal):
		return ReasonVolumeDeleted
	case op.Type == replace && op.Ordinal == m.Ordinal && !m.Answers && (!ok || v.Member == 0) &&
		(op.Reason == ReasonOtherClass || op.Reason == ReasonVolumeDeleted):
		return op.Reason
	}
	return ""
}

// replaceVolume stops a member whose PVC was deleted, and removes the member once its data is gone.
func (w *World) replaceVolume(m Member, reason string) *Decision {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case reason == ReasonVolumeDeleted && w.Spec.Repair.Manual:
		return w.waitSinceReported(replace, m.Ordinal, 0, reason, "%s; %s", explain(m.Ordinal, reason), byHand)
	case !ok || !w.claimDeleted(m.Ordinal):
		return act(replace, m.Ordinal, removal(m), reason, "member %d has stopped and its PVC was deleted; replacing the member", m.Ordinal)
	case p.Terminating:
		return wait(replace, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), reason, "waiting for pod %d to terminate", m.Ordinal)
	}
	if d := w.awaitHealthy(m, m.Ordinal); d != nil {
		return d
	}
	return act(replace, m.Ordinal, step(DeletePod, m.Ordinal), reason, "%s; deleting its pod to replace the member", explain(m.Ordinal, reason))
}

// awaitHealthy checks the preconditions for replacing the volume of m: every member other than the one at
// ordinal except (-1 for none) must be healthy, and m must not be the leader.
func (w *World) awaitHealthy(m Member, except int) *Decision {
	if other, ok := w.firstUnhealthy(except); ok {
		return w.waitSinceReported(replace, other.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"volume replacement is paused because member %d %s", other.Ordinal, w.unhealthy(other))
	}
	if m.Leader {
		return w.handOver(replace, m)
	}
	return nil
}
