package cluster

import (
	"cmp"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// planRollingUpdate restarts working but outdated pods one at a time: unready members first, then followers,
// and the leader last, after transferring its leadership. Broken pods are replaced out of order; see
// planBrokenPodReplacement.
//
// With the OnDelete update strategy, the user restarts the pods, and planRollingUpdate only takes the
// pre-update backup.
func planRollingUpdate(w *State) *Decision {
	stale := w.membersInRestartOrder()
	if len(stale) == 0 {
		return nil
	}
	if _, ok := w.memberAt(w.StatefulSet.Replicas); ok && w.memberStoppedForRemoval(w.StatefulSet.Replicas) {
		return nil // finish the scale-down first: it has already stopped one pod, and stopping another could lose quorum
	}
	m := stale[0]
	if d := w.awaitPreUpdateBackup(m); d != nil || w.Spec.UsesOnDeleteStrategy {
		return d
	}
	if d := w.awaitRestartedMembers(); d != nil {
		return d
	}
	if d := w.awaitQuorumWithoutMember(m); d != nil {
		return d
	}
	if m.IsLeader {
		if d := w.transferLeadership(opRollingUpdate, m); d != nil {
			return d
		}
	}
	return stepDecision(opRollingUpdate, m.Ordinal, w.deletePodStep(m.Ordinal), v1alpha1.ReasonSpecChanged,
		"restarting pod %d, which %s (%d remaining)", m.Ordinal, w.restartReason(m.Ordinal), len(stale))
}

// restartReason returns a phrase that explains why a pod is restarted, for use in a message.
func (w *State) restartReason(ordinal int) string {
	if cause := w.PodsByOrdinal[ordinal].PendingRestartReason; cause != "" {
		return "needs a restart " + string(cause)
	}
	return "has an outdated revision"
}

// membersInRestartOrder returns the members whose pods need a restart, in the order to restart them.
func (w *State) membersInRestartOrder() []Member {
	var out []Member
	for _, m := range w.Members {
		if p, ok := w.PodsByOrdinal[m.Ordinal]; ok && w.isPodOutdated(p) && !p.Terminating && !w.podHoldsLastDataCopy(m.Ordinal) {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Member) int {
		return cmp.Or(cmp.Compare(w.restartPriority(a), w.restartPriority(b)), cmp.Compare(b.Ordinal, a.Ordinal))
	})
	return out
}

// restartPriority orders the restarts: 0 for unhealthy members, 1 for followers, 2 for the leader. A leader can be
// unhealthy, for example because its sidecar fails.
func (w *State) restartPriority(m Member) int {
	switch {
	case w.unhealthyReason(m) != "":
		return 0
	case m.IsLeader:
		return 2
	}
	return 1
}

// awaitRestartedMembers waits for the members that have been or are being restarted: the next member is
// stopped only after the previous one is ready and caught up. It does not wait for a pod that is stuck
// terminating on an unreachable node. awaitQuorumWithoutMember decides whether the rollout can continue without
// that member.
func (w *State) awaitRestartedMembers() *Decision {
	for _, m := range w.Members {
		if m.IsLearner || m.Ordinal < 0 || m.Ordinal >= w.StatefulSet.Replicas {
			continue
		}
		p, ok := w.PodsByOrdinal[m.Ordinal]
		switch {
		case !ok:
			return w.waitWithTimeout(opRollingUpdate, m.Ordinal, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonPodMissing,
				"waiting for the StatefulSet controller to recreate pod %d", m.Ordinal)
		case p.Terminating && p.HasExpansionFinalizer:
			return waitDecision(opRollingUpdate, m.Ordinal, p.TerminatingSince.Add(w.Limits.OfflineExpansionTimeout),
				v1alpha1.ReasonVolumeExpanding,
				"member %d %s", m.Ordinal, w.unhealthyReason(m))
		case p.Terminating && !p.NodeUnreachable:
			return waitDecision(opRollingUpdate, m.Ordinal, p.TerminatingSince.Add(w.Limits.ObjectCreateDeleteTimeout),
				v1alpha1.ReasonPodTerminating,
				"waiting for pod %d to terminate", m.Ordinal)
		case !p.Terminating && !w.isPodOutdated(p) && w.unhealthyReason(m) != "":
			return waitDecision(opRollingUpdate, m.Ordinal, p.CreatedAt.Add(w.Limits.MemberStartTimeout), v1alpha1.ReasonMemberStarting,
				"member %d has the new revision but %s; waiting before restarting the next member", m.Ordinal, w.unhealthyReason(m))
		case !p.Terminating && !w.isPodOutdated(p) && w.Now.Before(p.ReadyChangedAt.Add(w.Spec.MinReadyDuration)):
			return waitDecision(opRollingUpdate, m.Ordinal, p.ReadyChangedAt.Add(w.Spec.MinReadyDuration), v1alpha1.ReasonMinReadySeconds,
				"member %d has the new revision and must be ready for %s before the next member is restarted",
				m.Ordinal, w.Spec.MinReadyDuration)
		}
	}
	return nil
}

// awaitQuorumWithoutMember waits until the other voters form a quorum without m. That is impossible with one or two
// voters, so in that case it waits until all others are healthy.
func (w *State) awaitQuorumWithoutMember(m Member) *Decision {
	if m.IsLearner {
		return nil
	}
	all, healthy := w.countVoters(m.Ordinal)
	smallClusterHealthy := all <= 2 && healthy == all-1
	if healthy >= quorumSize(all) || smallClusterHealthy {
		return nil
	}
	return w.waitWithTimeout(opRollingUpdate, m.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonRestartRisksQuorum,
		"pod %d %s, but cannot be restarted while only %d other voters of %d are healthy", m.Ordinal,
		w.restartReason(m.Ordinal), healthy, all)
}

// transferLeadership transfers leadership to a healthy voter. It prefers voters with an up-to-date pod, and
// among those the one with the least lag. It returns nil if there is no healthy voter.
func (w *State) transferLeadership(op v1alpha1.OperationType, leader Member) *Decision {
	var best *Member
	for _, m := range w.Members {
		if m.ID == leader.ID || m.IsLearner || w.unhealthyReason(m) != "" {
			continue
		}
		if best == nil || w.compareLeaderCandidates(m, *best) < 0 {
			best = &m
		}
	}
	if best == nil {
		return nil
	}
	s := newStep(MoveLeader, best.Ordinal)
	s.MemberID = best.ID
	return stepDecision(op, leader.Ordinal, s, v1alpha1.ReasonTransferringLeadership,
		"transferring leadership from member %d to member %d", leader.Ordinal, best.Ordinal)
}

// compareLeaderCandidates orders the candidates for a leadership transfer, best first.
func (w *State) compareLeaderCandidates(a, b Member) int {
	return cmp.Or(
		cmp.Compare(boolToInt(w.isPodOutdated(w.PodsByOrdinal[a.Ordinal])), boolToInt(w.isPodOutdated(w.PodsByOrdinal[b.Ordinal]))),
		cmp.Compare(a.LagEntries, b.LagEntries),
		cmp.Compare(a.Ordinal, b.Ordinal),
	)
}
