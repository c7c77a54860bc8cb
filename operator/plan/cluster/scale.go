package cluster

import "metastore.io/metastore/api/v1alpha1"

// planScaling adds or removes one member. The cluster scales up only while all members are healthy, and
// scales down from the highest ordinal. The member being removed need not be healthy, because removing a dead
// voter never endangers quorum.
func planScaling(w *State) *Decision {
	n := len(w.Members)
	if n == w.Spec.Replicas {
		return nil
	}
	highest := Member{Ordinal: -1}
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			return nil // never scale with an unmanaged member; reportUnmanagedMembers reports the problem
		}
		if m.Ordinal > highest.Ordinal {
			highest = m
		}
	}
	if n < w.Spec.Replicas {
		return w.scaleOut(n)
	}
	return w.scaleIn(highest)
}

func (w *State) scaleOut(ordinal int) *Decision {
	if _, ok := w.memberAt(ordinal); ok || w.holdsOtherClusterData(w.VolumesByOrdinal[ordinal]) {
		return nil // the ordinal is still taken by a member, or by a volume with another cluster's data
	}
	if m, ok := w.firstUnhealthyMember(-1); ok {
		return w.waitWithTimeout(opScaleOut, m.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonMemberUnhealthy,
			"scale-up is paused because member %d %s", m.Ordinal, w.unhealthyReason(m))
	}
	return stepDecision(opScaleOut, ordinal, w.addLearnerStep(ordinal), v1alpha1.ReasonReplicasDiffer,
		"scaling up from %d to %d members; adding a learner", len(w.Members), w.Spec.Replicas)
}

func (w *State) scaleIn(highest Member) *Decision {
	if m, ok := w.firstUnhealthyMember(highest.Ordinal); ok {
		if w.survivesScaleDown(m) || !w.canRemoveMember(highest) {
			return w.waitWithTimeout(opScaleIn, m.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonMemberUnhealthy,
				"scale-down is paused because member %d %s", m.Ordinal, w.unhealthyReason(m))
		}
	}
	if highest.IsLeader {
		if d := w.transferLeadership(opScaleIn, highest); d != nil {
			return d
		}
	}
	if d := w.stopMemberBeforeRemoval(highest); d != nil {
		return d
	}
	return stepDecision(opScaleIn, highest.Ordinal, removeMemberStep(highest), v1alpha1.ReasonReplicasDiffer,
		"scaling down from %d to %d members; removing the member with the highest ordinal", len(w.Members), w.Spec.Replicas)
}

// survivesScaleDown reports whether m remains a member after the scale-down, because its ordinal is below the
// desired number of replicas.
func (w *State) survivesScaleDown(m Member) bool { return m.Ordinal < w.Spec.Replicas }

// canRemoveMember reports whether m can be removed without costing the remaining members their quorum.
func (w *State) canRemoveMember(m Member) bool {
	all, healthy := w.countVoters(m.Ordinal)
	return m.IsLearner || w.unhealthyReason(m) != "" || healthy >= quorumSize(all-1)
}

// stopMemberBeforeRemoval stops the pod with the highest ordinal before its member is removed. The member
// therefore still belongs to the cluster during its graceful shutdown, and can finish the client requests
// that it has forwarded to the leader.
//
// If the others have no quorum without the member, its vote is needed to commit the removal, so it is stopped
// afterwards. A member that is unhealthy or does not stop in time is removed anyway.
func (w *State) stopMemberBeforeRemoval(highest Member) *Decision {
	p, ok := w.PodsByOrdinal[highest.Ordinal]
	all, healthy := w.countVoters(highest.Ordinal)
	switch {
	case len(w.Members) < 3, w.unhealthyReason(highest) == "" && healthy < quorumSize(all):
		return nil
	case highest.Ordinal < w.StatefulSet.Replicas && w.unhealthyReason(highest) == "":
		return stepDecision(opScaleIn, highest.Ordinal, w.applyStatefulSetStep(highest.Ordinal), v1alpha1.ReasonReplicasDiffer,
			"scaling down from %d to %d members; stopping the member with the highest ordinal before removing it",
			len(w.Members), w.Spec.Replicas)
	case highest.Ordinal < w.StatefulSet.Replicas || !ok || p.NodeUnreachable:
		return nil
	}
	d := w.waitWithTimeout(opScaleIn, highest.Ordinal, w.Limits.ObjectCreateDeleteTimeout,
		v1alpha1.ReasonPodTerminating, "waiting for pod %d to terminate", highest.Ordinal)
	if d.IsWaitOverdue(w.Now) {
		return nil
	}
	return d
}

// memberStoppedForRemoval reports whether the member at ordinal was stopped because a scale-down is about to
// remove it. Its pod is recreated if the scale-down is canceled, or if a remaining member becomes unhealthy
// in the meantime.
func (w *State) memberStoppedForRemoval(ordinal int) bool {
	m, anyUnhealthy := w.firstUnhealthyMember(ordinal)
	return w.MembershipKnown && !(anyUnhealthy && w.survivesScaleDown(m)) && ordinal == w.StatefulSet.Replicas &&
		len(w.Members) > max(2, w.Spec.Replicas)
}
