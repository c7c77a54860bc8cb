package cluster

import (
	"maps"
	"slices"
)

// Some CSI drivers support only offline expansion, but the StatefulSet controller recreates a pod as soon as
// the old one is gone. The operator therefore holds the old pod object with a finalizer, its containers
// stopped, until the volume has been expanded.

// planPodFinalizerRemoval removes the finalizer from pods that no longer need to be held for offline
// expansion. This stage runs before anything the user can request, because a pod with a finalizer would block
// deletion of the namespace forever.
func heldPods(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.Pods) {
		p := w.Pods[ordinal]
		switch {
		case !p.Held || !w.Deleting && w.protectsLastCopy(ordinal):
		case w.Deleting || p.NeedsRestart != RestartForOfflineExpansion:
			return act(opGrowStorage, ordinal, step(ReleasePod, ordinal), "MayUseVolume", "releasing the pod of member %d so that it can use its volume again", ordinal)
		case p.Terminating && !w.Now.Before(p.TerminatingAt.Add(w.Limits.OfflineExpansionTimeout)):
			return act(opGrowStorage, ordinal, step(GiveUpGrowth, ordinal), "VolumeDidNotGrow",
				"offline expansion of the volume of member %d did not finish within %s", ordinal, w.Limits.OfflineExpansionTimeout)
		}
	}
	return nil
}

// postponeOfflineExpansion cancels the offline expansion restart of every member that is needed for something
// more urgent.
func (w *State) postponeExpansion() {
	w.Pods = maps.Clone(w.Pods)
	for ordinal, p := range w.Pods {
		if p.NeedsRestart == RestartForOfflineExpansion && w.mustKeepRunning(ordinal) {
			p.NeedsRestart = ""
			w.Pods[ordinal] = p
		}
	}
}

// memberMustKeepRunning reports whether a member is needed now and must not be stopped for offline expansion.
// A member with a full volume cannot contribute to quorum anyway.
func (w *State) mustKeepRunning(ordinal int) bool {
	if w.Recovery != nil || w.Restore != nil || w.StatefulSet == nil || w.StatefulSet.ClaimTemplateDiffers {
		return true // a recreated StatefulSet would not adopt terminating pods
	}
	othersUnready := slices.ContainsFunc(sortedOrdinals(w.Pods), func(other int) bool { return other != ordinal && !w.Pods[other].Ready })
	return !w.MembershipKnown && othersUnready && w.Pods[ordinal].ExitCode != ExitVolumeFull
}

// deletePodStep returns the next step for restarting a pod. If the pod's volume needs offline expansion, the
// finalizer is added before the pod is deleted.
func (w *State) deletePod(ordinal int) Step {
	if p := w.Pods[ordinal]; p.NeedsRestart == RestartForOfflineExpansion && !p.Held {
		return step(KeepPod, ordinal)
	}
	return step(DeletePod, ordinal)
}
