package cluster

import "slices"

// DisruptionBudgetPrefix is how the name of the PodDisruptionBudget starts in State.ObjectNamesToApply.
const DisruptionBudgetPrefix = "PodDisruptionBudget/"

// DisruptionBudget describes the PodDisruptionBudget that keeps evictions, such as those of a node drain, from
// costing the cluster its quorum.
type DisruptionBudget struct {
	// MinAvailable is how many pods must stay ready. It is 0 for a hibernated cluster, and for a single voter,
	// whose node could otherwise never be drained.
	MinAvailable int
	// NonVoterOrdinals lists the pods that the budget ignores, because they do not count toward the quorum.
	NonVoterOrdinals []int
	// DataAtRisk is true if no pod may be evicted, because data would be lost with one of them.
	DataAtRisk bool
}

// NextDisruptionBudget returns the budget that must be in place before the next step. If known is false, the
// result is a guess, which must not replace an existing budget.
//
// The budget requires a quorum of ready voters, and one more pod while the operator is about to stop, remove or
// promote a voter. These steps are destructive, so they are planned again from uncached reads once the budget is
// applied. An earlier eviction is then visible to the planner, and a later one is checked against the raised
// budget. The budget also covers the steps that follow if the API server refuses the next one.
//
// The operator does not use the Eviction API itself. That API cannot guard a scale-down or a promotion, would
// never allow restarting one of two voters, and fails for a pod that a second budget selects.
func NextDisruptionBudget(w State) (b DisruptionBudget, known bool) {
	w.DiscardResponsesFromOtherClusters()
	if w.DataAtRisk() {
		return DisruptionBudget{DataAtRisk: true}, true
	}
	// Monitoring reports a budget that cannot be met. The budget returns before the first pod does.
	hasNoPods := len(w.PodsByOrdinal) == 0
	if hasNoPods && w.Spec.Hibernated {
		return DisruptionBudget{}, true
	}
	if !w.MembershipKnown {
		if n := w.inferredReplicas(); n > 1 {
			return DisruptionBudget{MinAvailable: quorumSize(n)}, hasNoPods
		}
		return DisruptionBudget{}, true
	}
	w.ObjectNamesToApply = nil
	steps := reachableSteps(w)
	last := steps[len(steps)-1]
	stopsVoter := func(s Step) bool {
		return slices.ContainsFunc(w.Members, func(m Member) bool { return w.isVoterAboutToStop(m, s) })
	}
	b.NonVoterOrdinals = w.nonVoterOrdinals()
	switch voters, _ := w.countVoters(-1); {
	case last.Action == PromoteLearner:
		b.MinAvailable = quorumSize(voters) + 1
		b.NonVoterOrdinals = slices.DeleteFunc(b.NonVoterOrdinals, func(n int) bool { return n == last.PodOrdinal })
	case voters == 1:
	case slices.ContainsFunc(steps, stopsVoter):
		b.MinAvailable = quorumSize(voters) + 1
	default:
		b.MinAvailable = quorumSize(voters)
	}
	return b, true
}

// nonVoterOrdinals returns the ordinals that have a learner or no member. A vacant ordinal is included even while
// it has no pod, so that the budget does not change each time a replacement recreates the pod.
func (w *State) nonVoterOrdinals() []int {
	var out []int
	end := w.inferredReplicas()
	for ordinal := range w.PodsByOrdinal {
		end = max(end, ordinal+1)
	}
	for ordinal := range end + 1 {
		m, ok := w.memberAt(ordinal)
		vacant := !ok && ordinal < end
		if m.IsLearner || vacant {
			out = append(out, ordinal)
		}
	}
	return out
}

// isVoterAboutToStop reports whether m is a voter whose pod the budget may still count, although the next step
// or the StatefulSet controller is about to stop or remove it.
func (w *State) isVoterAboutToStop(m Member, next Step) bool {
	if p, ok := w.PodsByOrdinal[m.Ordinal]; !ok || p.Terminating || m.IsLearner {
		return false
	}
	switch next.Action {
	case DeletePod, RemoveMember:
		if next.PodOrdinal == m.Ordinal {
			return true
		}
	case ApplyStatefulSet:
		return m.Ordinal >= next.Replicas
	}
	return w.StatefulSet != nil && m.Ordinal >= w.StatefulSet.Replicas
}
