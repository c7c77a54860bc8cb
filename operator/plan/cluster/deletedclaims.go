package cluster

// deletedClaims replaces voters whose claims were deleted, by storageClassChange or by
// somebody else. Such a claim lasts until its pod ends.
//
// The pod is deleted first, and only then is the member removed. While it stops, it is still a
// member. So it learns the results of the requests that it has forwarded, and can answer them.
func deletedClaims(w *World) *Decision {
	for _, m := range w.Members {
		if reason := w.volumeGivenUp(m); reason != "" && !w.mustStay(m.Ordinal) {
			return w.replaceVolume(m, reason)
		}
	}
	return nil
}

// volumeGivenUp is the reason why a voter gets a new volume; empty if it does not. Once the
// claim is gone, only the last reported operation shows this. If the status has lost this
// operation, the member is repaired like any other member without a volume.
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

// replaceVolume stops a member whose claim was deleted, and removes the member once its data
// are gone.
func (w *World) replaceVolume(m Member, reason string) *Decision {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case reason == ReasonVolumeDeleted && w.Spec.Repair.Manual:
		return w.waitSinceReported(replace, m.Ordinal, 0, reason, "%s; %s", explain(m.Ordinal, reason), byHand)
	case !ok || !w.claimDeleted(m.Ordinal):
		return act(replace, m.Ordinal, removal(m), reason, "member %d has stopped and its volume is given up; it is replaced at the same ordinal", m.Ordinal)
	case p.Terminating:
		return wait(replace, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), reason, "pod %d is being deleted", m.Ordinal)
	}
	if d := w.awaitHealthy(m, m.Ordinal); d != nil {
		return d
	}
	return act(replace, m.Ordinal, step(DeletePod, m.Ordinal), reason, "%s; its pod is deleted, and the member is replaced at the same ordinal", explain(m.Ordinal, reason))
}

// awaitHealthy waits before m gets a new volume. All members must be healthy, except the
// member at the ordinal except (-1: no exception), and another member must lead.
func (w *World) awaitHealthy(m Member, except int) *Decision {
	if other, ok := w.firstUnhealthy(except); ok {
		return w.waitSinceReported(replace, other.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"no member gets a new volume while member %d %s", other.Ordinal, w.unhealthy(other))
	}
	if m.Leader {
		return w.handOver(replace, m)
	}
	return nil
}
