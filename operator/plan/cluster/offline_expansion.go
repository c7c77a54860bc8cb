package cluster

import (
	"maps"
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// Some CSI drivers support only offline expansion, but the StatefulSet controller recreates a pod as soon as
// the old one is gone. The operator therefore holds the old pod object with a finalizer, its containers
// stopped, until the volume has been expanded.

// planPodFinalizerRemoval removes the operator's finalizer from a pod when it is no longer needed. The
// finalizer keeps the pod from being recreated during offline volume expansion. This stage also runs for a
// deleted, paused or hibernated cluster, because a leftover finalizer would block namespace deletion forever.
func planPodFinalizerRemoval(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		p := w.PodsByOrdinal[ordinal]
		if !p.HasExpansionFinalizer || w.isRefused(newStep(RemovePodFinalizer, ordinal)) {
			continue
		}
		switch {
		case !w.Deleting && w.podHoldsLastDataCopy(ordinal):
		case w.Deleting || p.PendingRestartReason != RestartForOfflineExpansion:
			return stepDecision(opGrowStorage, ordinal, newStep(RemovePodFinalizer, ordinal),
				v1alpha1.ReasonReleasingPod, "releasing the pod of member %d so that it can use its volume again", ordinal)
		case p.Terminating && !w.Now.Before(p.TerminatingSince.Add(w.Limits.OfflineExpansionTimeout)):
			return stepDecision(opGrowStorage, ordinal, newStep(MarkVolumeExpansionFailed, ordinal), v1alpha1.ReasonVolumeExpansionTimedOut,
				"offline expansion of the volume of member %d did not finish within %s", ordinal, w.Limits.OfflineExpansionTimeout)
		}
	}
	return nil
}

// postponeOfflineExpansion cancels the restart for offline volume expansion, for this reconcile, of each
// member that is unsafe to stop; see memberMustKeepRunning.
func (w *State) postponeOfflineExpansion() {
	w.PodsByOrdinal = maps.Clone(w.PodsByOrdinal)
	for ordinal, p := range w.PodsByOrdinal {
		if p.PendingRestartReason == RestartForOfflineExpansion && w.memberMustKeepRunning(ordinal) {
			p.PendingRestartReason = ""
			w.PodsByOrdinal[ordinal] = p
		}
	}
}

// memberMustKeepRunning reports whether it is unsafe to stop a member for offline volume expansion. That is
// the case during a restore, a quorum recovery or a recreation of the StatefulSet. It is also the case while
// the cluster has no quorum and needs this member to regain it, unless the member's volume is full.
func (w *State) memberMustKeepRunning(ordinal int) bool {
	if w.ActiveRecovery != nil || w.ActiveRestore != nil || w.StatefulSet == nil || w.StatefulSet.ClaimTemplateDiffers {
		return true // a StatefulSet does not adopt terminating pods, so stop none while it is being recreated
	}
	othersUnready := slices.ContainsFunc(sortedOrdinals(w.PodsByOrdinal), func(other int) bool {
		return other != ordinal && !w.PodsByOrdinal[other].Ready
	})
	return !w.MembershipKnown && othersUnready && w.PodsByOrdinal[ordinal].ExitCode != ExitCodeVolumeFull
}

// deletePodStep returns the next step for restarting a pod. If the pod's volume needs offline expansion, a
// finalizer is added before the pod is deleted, so that the pod is not recreated until the volume has been
// expanded.
func (w *State) deletePodStep(ordinal int) Step {
	if p := w.PodsByOrdinal[ordinal]; p.PendingRestartReason == RestartForOfflineExpansion && !p.HasExpansionFinalizer {
		return newStep(AddPodFinalizer, ordinal)
	}
	return newStep(DeletePod, ordinal)
}
