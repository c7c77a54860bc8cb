package cluster

import (
	"cmp"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// rollingUpdate restarts working pods that are outdated, one at a time: first the
// unready ones, then the followers, and the leader last, after it has handed over
// the leadership. (Pods that do not work are replaced without a turn, see
// brokenPods.)
//
// With the strategy OnDelete, users restart the pods, once the backup is complete.
func rollingUpdate(w *World) *Decision {
	stale := w.rollOrder()
	if len(stale) == 0 {
		return nil
	}
	if _, ok := w.member(w.StatefulSet.Replicas); ok && w.stoppedForRemoval(w.StatefulSet.Replicas) {
		return nil // it leaves first: without its pod, no other one can be spared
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
		if d := w.handOver(rolling, m); d != nil {
			return d
		}
	}
	return act(rolling, m.Ordinal, w.deletePod(m.Ordinal), "SpecChanged", "pod %d %s and is restarted; %d to go", m.Ordinal, w.whyRestart(m.Ordinal), len(stale))
}

// whyRestart says why a pod is restarted.
func (w *World) whyRestart(ordinal int) string {
	if why := w.Pods[ordinal].NeedsRestart; why != "" {
		return "needs a restart " + string(why)
	}
	return "has an older revision"
}

// rollOrder lists the members whose pods are to be restarted, in the order of
// their turns.
func (w *World) rollOrder() []Member {
	var out []Member
	for _, m := range w.Members {
		if p, ok := w.Pods[m.Ordinal]; ok && w.outdated(p) && !p.Terminating && !w.mustStay(m.Ordinal) {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Member) int {
		return cmp.Or(cmp.Compare(w.turn(a), w.turn(b)), cmp.Compare(b.Ordinal, a.Ordinal))
	})
	return out
}

// turn orders the restarts: 0 for unready members, 1 for followers, 2 for the
// leader.
func (w *World) turn(m Member) int {
	switch {
	case m.Leader:
		return 2
	case w.unhealthy(m) != "":
		return 0
	}
	return 1
}

// awaitRejoin waits for members that were restarted already, or are being restarted:
// the next one stops only when the last one is back, ready and caught up. It does
// not wait for a pod that cannot end because its node does not respond. Whether the
// others can go on without that member is decided by awaitQuorumWithout.
func (w *World) awaitRejoin() *Decision {
	for _, m := range w.Members {
		if m.Learner || m.Ordinal < 0 || m.Ordinal >= w.StatefulSet.Replicas {
			continue
		}
		p, ok := w.Pods[m.Ordinal]
		switch {
		case !ok:
			return w.waitSinceReported(rolling, m.Ordinal, w.Limits.ObjectTimeout, "PodMissing",
				"the StatefulSet controller has not made pod %d anew yet", m.Ordinal)
		case p.Terminating && p.Kept:
			return wait(rolling, m.Ordinal, p.TerminatingAt.Add(w.Limits.GrowUnusedTimeout), "VolumeGrows",
				"member %d %s", m.Ordinal, w.unhealthy(m))
		case p.Terminating && !p.NodeDown:
			return wait(rolling, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), "PodTerminating",
				"pod %d is being deleted", m.Ordinal)
		case !p.Terminating && !w.outdated(p) && w.unhealthy(m) != "":
			return wait(rolling, m.Ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting,
				"member %d has the new revision and %s; the next waits for it", m.Ordinal, w.unhealthy(m))
		case !p.Terminating && !w.outdated(p) && w.Now.Before(p.ReadyChangedAt.Add(w.Spec.MinReady)):
			return wait(rolling, m.Ordinal, p.ReadyChangedAt.Add(w.Spec.MinReady), "MinReadySeconds",
				"member %d has the new revision and has to be ready for %s before the next is restarted", m.Ordinal, w.Spec.MinReady)
		}
	}
	return nil
}

// awaitQuorumWithout waits until the others have a quorum without m. In clusters of
// one or two that is impossible: there, m is restarted once all others are healthy.
func (w *World) awaitQuorumWithout(m Member) *Decision {
	if m.Learner {
		return nil
	}
	all, healthy := w.voters(m.Ordinal)
	if healthy >= majority(all) || all <= 2 && healthy == all-1 {
		return nil
	}
	return w.waitSinceReported(rolling, m.Ordinal, w.Limits.StartTimeout, "NoMargin",
		"pod %d %s, but is not restarted while only %d other voters of %d are healthy", m.Ordinal, w.whyRestart(m.Ordinal), healthy, all)
}

// handOver moves the leadership from a member to a healthy voter. It prefers voters
// with an up-to-date pod, and among these the one that is least behind. It returns nil
// if there is no such voter.
func (w *World) handOver(op v1alpha1.OperationType, leader Member) *Decision {
	var best *Member
	for _, m := range w.Members {
		if m.ID == leader.ID || m.Learner || w.unhealthy(m) != "" {
			continue
		}
		if best == nil || w.compareHeirs(m, *best) < 0 {
			best = &m
		}
	}
	if best == nil {
		return nil
	}
	s := step(MoveLeader, best.Ordinal)
	s.Member = best.ID
	return act(op, leader.Ordinal, s, "LeaderLast", "member %d leads; member %d takes over", leader.Ordinal, best.Ordinal)
}

// compareHeirs orders candidates for the leadership, the better one first.
func (w *World) compareHeirs(a, b Member) int {
	return cmp.Or(
		cmp.Compare(rank(w.outdated(w.Pods[a.Ordinal])), rank(w.outdated(w.Pods[b.Ordinal]))),
		cmp.Compare(a.Lag, b.Lag),
		cmp.Compare(a.Ordinal, b.Ordinal),
	)
}
