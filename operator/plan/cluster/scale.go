package cluster

// scale changes the number of members by one. The cluster grows only while all
// members are healthy. It shrinks from the highest ordinal. The member that leaves
// need not be healthy: removing a dead voter never weakens the others.
func scale(w *World) *Decision {
	n := len(w.Members)
	if n == w.Spec.Replicas {
		return nil
	}
	top := Member{Ordinal: -1}
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			return nil // foreignMembers reports it
		}
		if m.Ordinal > top.Ordinal {
			top = m
		}
	}
	if n < w.Spec.Replicas {
		return w.scaleOut(n)
	}
	return w.scaleIn(top)
}

func (w *World) scaleOut(ordinal int) *Decision {
	if _, ok := w.member(ordinal); ok || w.isForeign(w.Volumes[ordinal]) {
		return nil // ordinalsWithoutMember has to clear an ordinal first
	}
	if m, ok := w.firstUnhealthy(-1); ok {
		return w.waitSinceReported(scaleOut, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"the cluster does not grow while member %d %s", m.Ordinal, w.unhealthy(m))
	}
	return act(scaleOut, ordinal, w.addLearner(ordinal), "ReplicasDiffer",
		"%d members of %d; the next joins as a learner", len(w.Members), w.Spec.Replicas)
}

func (w *World) scaleIn(top Member) *Decision {
	if m, ok := w.firstUnhealthy(top.Ordinal); ok && (w.stays(m) || !w.canLose(top)) {
		return w.waitSinceReported(scaleIn, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"the cluster does not shrink while member %d %s", m.Ordinal, w.unhealthy(m))
	}
	if top.Leader {
		if d := w.handOver(scaleIn, top); d != nil {
			return d
		}
	}
	if d := w.stopBeforeRemoval(top); d != nil {
		return d
	}
	return act(scaleIn, top.Ordinal, removal(top), "ReplicasDiffer", "%d members, %d are wanted; the one with the highest ordinal leaves", len(w.Members), w.Spec.Replicas)
}

// stays says that a member is not to leave.
func (w *World) stays(m Member) bool { return m.Ordinal < w.Spec.Replicas }

// canLose says that the others have a quorum once a member has left.
func (w *World) canLose(m Member) bool {
	all, healthy := w.voters(m.Ordinal)
	return m.Learner || w.unhealthy(m) != "" || healthy >= majority(all-1)
}

// stopBeforeRemoval ends the pod of the highest member before the member is removed. While it
// stops, it is still a member. So it learns the results of the requests that it has forwarded,
// and can answer them. If the others have no quorum without it, it has to agree to its removal,
// and so it stops later. A member that is unhealthy or does not stop is removed anyway.
func (w *World) stopBeforeRemoval(top Member) *Decision {
	p, ok := w.Pods[top.Ordinal]
	all, healthy := w.voters(top.Ordinal)
	switch {
	case len(w.Members) < 3, w.unhealthy(top) == "" && healthy < majority(all):
		return nil
	case top.Ordinal < w.StatefulSet.Replicas && w.unhealthy(top) == "":
		return act(scaleIn, top.Ordinal, applySet(top.Ordinal), "ReplicasDiffer",
			"%d members, %d are wanted; the one with the highest ordinal stops, then leaves", len(w.Members), w.Spec.Replicas)
	case top.Ordinal < w.StatefulSet.Replicas || !ok || p.NodeDown:
		return nil
	}
	d := w.waitSinceReported(scaleIn, top.Ordinal, w.Limits.ObjectTimeout, "PodTerminating", "pod %d is being deleted", top.Ordinal)
	if d.Overdue(w.Now) {
		return nil
	}
	return d
}

// stoppedForRemoval says that the highest member has no pod because it is about to
// leave. It gets its pod back if it is to stay after all, or if a member that stays
// becomes unhealthy meanwhile.
func (w *World) stoppedForRemoval(ordinal int) bool {
	m, unwell := w.firstUnhealthy(ordinal)
	return w.ListKnown && !(unwell && w.stays(m)) && ordinal == w.StatefulSet.Replicas && len(w.Members) > max(2, w.Spec.Replicas)
}
