package cluster

// scale adds or removes one member. The cluster scales up only while all members are healthy, and scales down
// from the highest ordinal. The member being removed need not be healthy, because removing a dead voter never
// endangers quorum.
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
			"scale-up is paused because member %d %s", m.Ordinal, w.unhealthy(m))
	}
	return act(scaleOut, ordinal, w.addLearner(ordinal), "ReplicasDiffer",
		"scaling up from %d to %d members; adding a learner", len(w.Members), w.Spec.Replicas)
}

func (w *World) scaleIn(top Member) *Decision {
	if m, ok := w.firstUnhealthy(top.Ordinal); ok && (w.stays(m) || !w.canLose(top)) {
		return w.waitSinceReported(scaleIn, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
			"scale-down is paused because member %d %s", m.Ordinal, w.unhealthy(m))
	}
	if top.Leader {
		if d := w.handOver(scaleIn, top); d != nil {
			return d
		}
	}
	if d := w.stopBeforeRemoval(top); d != nil {
		return d
	}
	return act(scaleIn, top.Ordinal, removal(top), "ReplicasDiffer", "scaling down from %d to %d members; removing the member with the highest ordinal", len(w.Members), w.Spec.Replicas)
}

// survivesScaleDown reports whether m is within the desired number of replicas.
func (w *World) stays(m Member) bool { return m.Ordinal < w.Spec.Replicas }

// canRemove reports whether m can be removed without costing the remaining members their quorum.
func (w *World) canLose(m Member) bool {
	all, healthy := w.voters(m.Ordinal)
	return m.Learner || w.unhealthy(m) != "" || healthy >= majority(all-1)
}

// stopBeforeRemoval stops the pod with the highest ordinal before its member is removed. The member therefore
// still belongs to the cluster during its graceful shutdown, learns the results of the requests that it
// forwarded, and can respond to them.
//
// If the others have no quorum without the member, its vote is needed to commit the removal, so it is stopped
// afterwards. A member that is unhealthy or does not stop in time is removed anyway.
func (w *World) stopBeforeRemoval(top Member) *Decision {
	p, ok := w.Pods[top.Ordinal]
	all, healthy := w.voters(top.Ordinal)
	switch {
	case len(w.Members) < 3, w.unhealthy(top) == "" && healthy < majority(all):
		return nil
	case top.Ordinal < w.StatefulSet.Replicas && w.unhealthy(top) == "":
		return act(scaleIn, top.Ordinal, applySet(top.Ordinal), "ReplicasDiffer",
			"scaling down from %d to %d members; stopping the member with the highest ordinal before removing it", len(w.Members), w.Spec.Replicas)
	case top.Ordinal < w.StatefulSet.Replicas || !ok || p.NodeDown:
		return nil
	}
	d := w.waitSinceReported(scaleIn, top.Ordinal, w.Limits.ObjectTimeout, "PodTerminating", "waiting for pod %d to terminate", top.Ordinal)
	if d.Overdue(w.Now) {
		return nil
	}
	return d
}

// stoppedForRemoval reports whether the member at ordinal was stopped because a scale-down is about to remove
// it. Its pod is recreated if the scale-down is canceled, or if a remaining member becomes unhealthy in the
// meantime.
func (w *World) stoppedForRemoval(ordinal int) bool {
	m, unwell := w.firstUnhealthy(ordinal)
	return w.ListKnown && !(unwell && w.stays(m)) && ordinal == w.StatefulSet.Replicas && len(w.Members) > max(2, w.Spec.Replicas)
}
