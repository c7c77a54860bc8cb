package cluster

// nameConflicts blocks all later stages if objects that the operator does not own have names that the cluster
// needs.
func namesTaken(w *World) *Decision {
	if w.NamesTaken == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, 0, ReasonNameTaken, "%s", w.NamesTaken)
}

// leftovers waits until Kubernetes has garbage collected the objects of a previous cluster with the same
// name. Members that started with that ConfigMap and those volumes would lose them while running.
func leftovers(w *World) *Decision {
	if w.Leftover == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "EarlierCluster",
		"waiting for Kubernetes to delete %s, which belongs to a previous cluster with the same name", w.Leftover)
}

// externalProblems reports problems that only the user can fix. It does not block later stages, and the next
// reconcile notices when a problem is resolved.
func outsideProblems(w *World, blocked *[]Blocked) *verdict {
	for _, ordinal := range sorted(w.Volumes) {
		if v := w.Volumes[ordinal]; v.Unbound && v.ClassMissing != "" && !v.Terminating {
			*blocked = append(*blocked, Blocked{Reason: ReasonClassMissing, Message: v.ClassMissing, Hinders: true})
			break // the other PVCs request the same class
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
