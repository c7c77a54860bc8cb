package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

func sortedOrdinals[V any](m map[int]V) []int { return slices.Sorted(maps.Keys(m)) }

// memberAt returns the member at the given ordinal.
func (w *State) memberAt(ordinal int) (Member, bool) {
	for _, m := range w.Members {
		if m.Ordinal == ordinal {
			return m, true
		}
	}
	return Member{}, false
}

// unhealthyReason returns a phrase that explains why m is unhealthy, to follow "member N" in a message, or ""
// if m is healthy. A healthy member has a ready pod, responds, and is caught up.
func (w *State) unhealthyReason(m Member) string {
	p, ok := w.PodsByOrdinal[m.Ordinal]
	switch {
	case m.Ordinal < 0:
		return "is not managed by the operator"
	case !ok:
		return "has no pod"
	case p.Terminating && p.HasExpansionFinalizer:
		return "is stopped for offline volume expansion"
	case p.Terminating:
		return "has a terminating pod"
	case p.EvictionAdmitted:
		return "is being evicted"
	case !p.Ready && p.WaitingReason != "":
		return fmt.Sprintf("is not running: %s", p.WaitingReason)
	case !p.Ready && !p.Running:
		return "is not running"
	case !p.Ready:
		return "is not ready"
	case !m.Responsive:
		return "is not responding"
	case m.LagEntries > w.Limits.MaxLagEntries:
		return fmt.Sprintf("is %d entries behind", m.LagEntries)
	}
	return ""
}

// countVoters returns the total number of voters and the number of healthy voters. The except parameter is an
// ordinal to leave out of the healthy count, or -1.
func (w *State) countVoters(except int) (all, healthy int) {
	for _, m := range w.Members {
		if m.IsLearner {
			continue
		}
		all++
		if m.Ordinal != except && w.unhealthyReason(m) == "" {
			healthy++
		}
	}
	return all, healthy
}

// firstUnhealthyMember returns the unhealthy member with the lowest ordinal. The except parameter is an
// ordinal to skip, or -1.
func (w *State) firstUnhealthyMember(except int) (Member, bool) {
	members := slices.SortedFunc(slices.Values(w.Members), func(a, b Member) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for _, m := range members {
		if m.Ordinal != except && w.unhealthyReason(m) != "" {
			return m, true
		}
	}
	return Member{}, false
}

// boolToInt returns 1 for true and 0 for false, so that false sorts first.
func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// quorumSize returns the quorum size for n voters.
func quorumSize(n int) int { return n/2 + 1 }

// isPodOutdated reports whether a pod must be recreated from the current template.
func (w *State) isPodOutdated(p Pod) bool {
	if p.PendingRestartReason != "" {
		return true
	}
	return w.StatefulSet.UpdateRevision != "" && p.ControllerRevision != w.StatefulSet.UpdateRevision
}

// planPodsOnDeletedNodes force-deletes pods whose Node object no longer exists, because no kubelet is left to
// run them or confirm their termination. It never force-deletes pods on a node that is only unreachable,
// which may return with its member still running.
func planPodsOnDeletedNodes(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		s := newStep(ForceDeletePod, ordinal)
		if p := w.PodsByOrdinal[ordinal]; p.NodeDeleted && !p.Ready && !w.podHoldsLastDataCopy(ordinal) && !w.isRefused(s) {
			return stepDecision(opAwaitMemberRecovery, ordinal, s, v1alpha1.ReasonNodeLost,
				"force-deleting pod %d because its node no longer exists", ordinal)
		}
	}
	return nil
}

// shouldKeepOldPod reports whether to postpone replacing a pod that is both broken and outdated. A pod that
// was once ready may recover on its own, so it is kept until the pods from the new template are known to run.
// New pods that fail because of their data are ignored.
//
// While a new pod is unschedulable, old pods are kept only if they are running. If a topology spread
// constraint is the cause, all old pods are kept, because their replacements might be unschedulable too.
func (w *State) shouldKeepOldPod(old Pod) bool {
	if !old.WasReady {
		return false
	}
	for ordinal := range w.StatefulSet.Replicas {
		p, ok := w.PodsByOrdinal[ordinal]
		switch {
		case !ok, p.Terminating && !p.NodeUnreachable && !p.NodeDeleted:
			return true
		case p.Terminating, w.isPodOutdated(p), dataFailureReason(p, w.VolumesByOrdinal[ordinal]) != "", startFailureReason(p) != "":
		case p.Unschedulable:
			if old.Running || p.ViolatesTopologySpread {
				return true
			}
		case !p.Running, w.Now.Before(p.StartedAt.Add(w.Limits.UnresponsivePodGracePeriod)):
			return true
		}
	}
	return false
}

// planBrokenPodReplacement replaces outdated pods that are broken: first those that are not running, then
// those that run but have been unready and unresponsive for a while. It does not require quorum, because a
// broken pod template must never block the rollout of its own fix.
//
// Pods that were once ready are not replaced until pods from the new template have shown that they run. A
// once-ready pod may only be missing quorum, or its node may be starting.
func planBrokenPodReplacement(w *State) *Decision {
	ordinals := sortedOrdinals(w.PodsByOrdinal)
	slices.SortStableFunc(ordinals, func(a, b int) int {
		return cmp.Compare(boolToInt(w.PodsByOrdinal[a].Running), boolToInt(w.PodsByOrdinal[b].Running))
	})
	for _, ordinal := range ordinals {
		p := w.PodsByOrdinal[ordinal]
		if p.Ready || p.Terminating || !w.isPodOutdated(p) || ordinal >= w.StatefulSet.Replicas || w.podHoldsLastDataCopy(ordinal) {
			continue
		}
		if m, ok := w.memberAt(ordinal); ok && m.Responsive {
			continue
		}
		inGracePeriod := p.Running && w.Now.Before(p.ReadyChangedAt.Add(w.Limits.UnresponsivePodGracePeriod))
		if inGracePeriod || w.shouldKeepOldPod(p) || w.isRefused(w.deletePodStep(ordinal)) {
			continue
		}
		return stepDecision(opRollingUpdate, ordinal, w.deletePodStep(ordinal), v1alpha1.ReasonBrokenRevision,
			"replacing pod %d, which %s and is not working", ordinal, w.restartReason(ordinal))
	}
	return nil
}
