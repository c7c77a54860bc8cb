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
// If the update strategy leaves restarts to the user, the stage only takes the pre-update backup.
func rollingUpdate(w *State) *Decision {
	stale := w.restartOrder()
	if len(stale) == 0 {
		return nil
	}
	if _, ok := w.member(w.StatefulSet.Replicas); ok && w.stoppedForRemoval(w.StatefulSet.Replicas) {
		return nil // finish the scale-down first: one pod is already stopped, so stopping another could lose quorum
	}
	m := stale[0]
	if d := w.awaitUpdateBackup(m); d != nil || w.Spec.OnDelete {
		return d
	}
	if d := w.awaitRejoin(); d != nil {
		return d
	}
	if d := w.awaitQuorumWithout(m); d != nil {
		return d
	}
	if m.Leader {
		if d := w.transferLeadership(opRoll, m); d != nil {
			return d
		}
	}
	return act(opRoll, m.Ordinal, w.deletePod(m.Ordinal), "SpecChanged", "restarting pod %d, which %s (%d remaining)", m.Ordinal, w.restartReason(m.Ordinal), len(stale))
}

// restartReason returns a phrase that explains why a pod is restarted, for use in a message.
func (w *State) restartReason(ordinal int) string {
	if cause := w.Pods[ordinal].NeedsRestart; cause != "" {
		return "needs a restart " + string(cause)
	}
	return "has an outdated revision"
}

// membersInRestartOrder returns the members whose pods need a restart, in the order to restart them.
func (w *State) restartOrder() []Member {
	var out []Member
	for _, m := range w.Members {
		if p, ok := w.Pods[m.Ordinal]; ok && w.outdated(p) && !p.Terminating && !w.protectsLastCopy(m.Ordinal) {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Member) int {
		return cmp.Or(cmp.Compare(w.restartRank(a), w.restartRank(b)), cmp.Compare(b.Ordinal, a.Ordinal))
	})
	return out
}

// restartPriority orders the restarts: 0 for unhealthy members, 1 for followers, 2 for the leader.
func (w *State) restartRank(m Member) int {
	switch {
	case m.Leader:
		return 2
	case w.unhealthyReason(m) != "":
		return 0
	}
	return 1
}

// awaitRestartedMembers waits for the members that have been or are being restarted: the next member is
// stopped only after the previous one is ready and caught up. It does not wait for a pod that is stuck
// terminating on an unreachable node. awaitQuorumWithout decides whether the rollout can continue without
// that member.
func (w *State) awaitRejoin() *Decision {
	for _, m := range w.Members {
		if m.Learner || m.Ordinal < 0 || m.Ordinal >= w.StatefulSet.Replicas {
			continue
		}
		p, ok := w.Pods[m.Ordinal]
		switch {
		case !ok:
			return w.waitWithTimeout(opRoll, m.Ordinal, w.Limits.ObjectTimeout, "PodMissing",
				"waiting for the StatefulSet controller to recreate pod %d", m.Ordinal)
		case p.Terminating && p.Held:
			return wait(opRoll, m.Ordinal, p.TerminatingAt.Add(w.Limits.OfflineExpansionTimeout), "VolumeGrows",
				"member %d %s", m.Ordinal, w.unhealthyReason(m))
		case p.Terminating && !p.NodeDown:
			return wait(opRoll, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), "PodTerminating",
				"waiting for pod %d to terminate", m.Ordinal)
		case !p.Terminating && !w.outdated(p) && w.unhealthyReason(m) != "":
			return wait(opRoll, m.Ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting,
				"member %d has the new revision but %s; waiting before restarting the next member", m.Ordinal, w.unhealthyReason(m))
		case !p.Terminating && !w.outdated(p) && w.Now.Before(p.ReadyChangedAt.Add(w.Spec.MinReady)):
			return wait(opRoll, m.Ordinal, p.ReadyChangedAt.Add(w.Spec.MinReady), "MinReadySeconds",
				"member %d has the new revision and must be ready for %s before the next member is restarted", m.Ordinal, w.Spec.MinReady)
		}
	}
	return nil
}

// awaitQuorumWithout waits until the other voters form a quorum without m. That is impossible with one or two
// voters, so in that case it waits until all others are healthy.
func (w *State) awaitQuorumWithout(m Member) *Decision {
	if m.Learner {
		return nil
	}
	all, healthy := w.countVoters(m.Ordinal)
	if healthy >= majority(all) || all <= 2 && healthy == all-1 {
		return nil
	}
	return w.waitWithTimeout(opRoll, m.Ordinal, w.Limits.StartTimeout, "NoMargin",
		"pod %d %s, but cannot be restarted while only %d other voters of %d are healthy", m.Ordinal, w.restartReason(m.Ordinal), healthy, all)
}

// transferLeadership transfers leadership to a healthy voter. It prefers voters with an up-to-date pod, and
// among those the one with the least lag. It returns nil if there is no healthy voter.
func (w *State) transferLeadership(op v1alpha1.OperationType, leader Member) *Decision {
	var best *Member
	for _, m := range w.Members {
		if m.ID == leader.ID || m.Learner || w.unhealthyReason(m) != "" {
			continue
		}
		if best == nil || w.compareTransferees(m, *best) < 0 {
			best = &m
		}
	}
	if best == nil {
		return nil
	}
	s := step(MoveLeader, best.Ordinal)
	s.Member = best.ID
	return act(op, leader.Ordinal, s, "LeaderLast", "transferring leadership from member %d to member %d", leader.Ordinal, best.Ordinal)
}

// compareLeaderCandidates orders the candidates for a leadership transfer, best first.
func (w *State) compareTransferees(a, b Member) int {
	return cmp.Or(
		cmp.Compare(boolToInt(w.outdated(w.Pods[a.Ordinal])), boolToInt(w.outdated(w.Pods[b.Ordinal]))),
		cmp.Compare(a.Lag, b.Lag),
		cmp.Compare(a.Ordinal, b.Ordinal),
	)
}
