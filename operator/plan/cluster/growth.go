package cluster

import (
	"maps"
	"slices"
)

// Some CSI drivers support only offline expansion, but the StatefulSet controller recreates a pod as soon as
// the old one is gone. The operator therefore holds the old pod object with a finalizer, its containers
// stopped, until the volume has been expanded.

// heldPods removes the finalizer from pods that no longer need to be held for offline expansion. This stage
// runs before anything the user can request, because a pod with a finalizer would block deletion of the
// namespace forever.
func keptPods(w *World) *Decision {
	for _, ordinal := range sorted(w.Pods) {
		p := w.Pods[ordinal]
		switch {
		case !p.Kept || !w.Deleting && w.mustStay(ordinal):
		case w.Deleting || p.NeedsRestart != ToGrowUnused:
			return act(growing, ordinal, step(ReleasePod, ordinal), "MayUseVolume", "releasing the pod of member %d so that it can use its volume again", ordinal)
		case p.Terminating && !w.Now.Before(p.TerminatingAt.Add(w.Limits.GrowUnusedTimeout)):
			return act(growing, ordinal, step(GiveUpGrowth, ordinal), "VolumeDidNotGrow",
				"offline expansion of the volume of member %d did not finish within %s", ordinal, w.Limits.GrowUnusedTimeout)
		}
	}
	return nil
}

// postponeExpansion cancels the offline expansion restart of every member that is needed for something more
// urgent.
func (w *World) postponeGrowth() {
	w.Pods = maps.Clone(w.Pods)
	for ordinal, p := range w.Pods {
		if p.NeedsRestart == ToGrowUnused && w.isNeeded(ordinal) {
			p.NeedsRestart = ""
			w.Pods[ordinal] = p
		}
	}
}

// mustKeepRunning reports whether a member is needed now and must not be stopped for offline expansion. A
// member with a full volume cannot contribute to quorum anyway.
func (w *World) isNeeded(ordinal int) bool {
	if w.Recovery != nil || w.Restore != nil || w.StatefulSet == nil || w.StatefulSet.ClaimsDiffer {
		return true // a recreated StatefulSet would not adopt terminating pods
	}
	othersFail := slices.ContainsFunc(sorted(w.Pods), func(other int) bool { return other != ordinal && !w.Pods[other].Ready })
	return !w.ListKnown && othersFail && w.Pods[ordinal].ExitCode != ExitVolumeFull
}

// deletePod returns the next step for restarting a pod. If the pod's volume needs offline expansion, the
// finalizer is added before the pod is deleted.
func (w *World) deletePod(ordinal int) Step {
	if p := w.Pods[ordinal]; p.NeedsRestart == ToGrowUnused && !p.Kept {
		return step(KeepPod, ordinal)
	}
	return step(DeletePod, ordinal)
}
