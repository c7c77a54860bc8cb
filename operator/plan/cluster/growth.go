package cluster

import (
	"maps"
	"slices"
)

// Some drivers grow a volume only while no pod uses it, and the StatefulSet controller makes a
// new pod as soon as the old one is gone. So the old one stays: its containers have ended, but
// a finalizer keeps the object until the volume has grown.

// keptPods releases such pods. It comes before everything that a user may ask for: a pod with a
// finalizer would block the deletion of the cluster's namespace for ever.
func keptPods(w *World) *Decision {
	for _, ordinal := range sorted(w.Pods) {
		p := w.Pods[ordinal]
		switch {
		case !p.Kept || !w.Deleting && w.mustStay(ordinal):
		case w.Deleting || p.NeedsRestart != ToGrowUnused:
			return act(growing, ordinal, step(ReleasePod, ordinal), "MayUseVolume", "member %d may use its volume again", ordinal)
		case p.Terminating && !w.Now.Before(p.TerminatingAt.Add(w.Limits.GrowUnusedTimeout)):
			return act(growing, ordinal, step(GiveUpGrowth, ordinal), "VolumeDidNotGrow",
				"the volume of member %d has not grown within %s, although no pod used it", ordinal, w.Limits.GrowUnusedTimeout)
		}
	}
	return nil
}

// postponeGrowth lets members keep using their volumes while they are needed for something more
// urgent than growth.
func (w *World) postponeGrowth() {
	w.Pods = maps.Clone(w.Pods)
	for ordinal, p := range w.Pods {
		if p.NeedsRestart == ToGrowUnused && w.isNeeded(ordinal) {
			p.NeedsRestart = ""
			w.Pods[ordinal] = p
		}
	}
}

// isNeeded tells whether a member has to serve now, if it can. A member with a full volume
// cannot.
func (w *World) isNeeded(ordinal int) bool {
	if w.Recovery != nil || w.Restore != nil || w.StatefulSet == nil || w.StatefulSet.ClaimsDiffer {
		return true // a new StatefulSet would not know the pods that are ending
	}
	othersFail := slices.ContainsFunc(sorted(w.Pods), func(other int) bool { return other != ordinal && !w.Pods[other].Ready })
	return !w.ListKnown && othersFail && w.Pods[ordinal].ExitCode != ExitVolumeFull
}

// deletePod deletes a pod to have it made anew. If its volume has to grow before that, the pod
// first gets the finalizer.
func (w *World) deletePod(ordinal int) Step {
	if p := w.Pods[ordinal]; p.NeedsRestart == ToGrowUnused && !p.Kept {
		return step(KeepPod, ordinal)
	}
	return step(DeletePod, ordinal)
}
