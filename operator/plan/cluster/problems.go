package cluster

// namesTaken stops everything if somebody else's objects have names that the cluster needs.
func namesTaken(w *World) *Decision {
	if w.NamesTaken == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, 0, ReasonNameTaken, "%s", w.NamesTaken)
}

// leftovers waits until Kubernetes has deleted the objects of an earlier cluster of the same
// name. Members that began with those settings and volumes would lose them while they run.
func leftovers(w *World) *Decision {
	if w.Leftover == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "EarlierCluster",
		"%s belongs to an earlier cluster of this name; this one begins once Kubernetes has deleted it", w.Leftover)
}

// outsideProblems reports what only a person can change. It stops nothing:
// everything else goes on, and the next pass sees when the problem is solved.
func outsideProblems(w *World, blocked *[]Blocked) *verdict {
	for _, ordinal := range sorted(w.Volumes) {
		if v := w.Volumes[ordinal]; v.Unbound && v.ClassMissing != "" && !v.Terminating {
			*blocked = append(*blocked, Blocked{Reason: ReasonClassMissing, Message: v.ClassMissing, Hinders: true})
			break // the others want the same
		}
	}
	if w.StatefulSet != nil && w.StatefulSet.Refused != "" {
		*blocked = append(*blocked, Blocked{Reason: ReasonPodForbidden, Message: w.StatefulSet.Refused, Hinders: true})
	}
	for _, ordinal := range sorted(w.Pods) {
		if p := w.Pods[ordinal]; p.Refused != "" && !p.Terminating {
			*blocked = append(*blocked, Blocked{Reason: ReasonPodRefused, Message: p.Refused, Hinders: true})
			break
		}
	}
	for _, who := range w.ContestedObjects {
		*blocked = append(*blocked, Blocked{Reason: ReasonContested, Message: who})
	}
	return nil
}
