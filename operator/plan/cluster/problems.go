package cluster

// haltOnNameConflicts blocks all later stages if objects that the operator does not own have names that the
// cluster needs.
func nameConflicts(w *State) *Decision {
	if w.NameConflicts == "" {
		return nil
	}
	return w.waitWithTimeout(opSetup, -1, 0, ReasonNameTaken, "%s", w.NameConflicts)
}

// awaitPreviousClusterCleanup waits until Kubernetes has garbage collected the objects of a previous cluster
// with the same name. Members that started with that ConfigMap and those volumes would lose them while
// running.
func leftovers(w *State) *Decision {
	if w.Leftover == "" {
		return nil
	}
	return w.waitWithTimeout(opSetup, -1, w.Limits.ObjectTimeout, "EarlierCluster",
		"waiting for Kubernetes to delete %s, which belongs to a previous cluster with the same name", w.Leftover)
}

// reportExternalProblems reports problems that only the user can fix. It does not block later stages, and the
// next reconcile notices when a problem is resolved.
func externalProblems(w *State, blocked *[]Blocked) *stageResult {
	for _, ordinal := range sortedOrdinals(w.Volumes) {
		if v := w.Volumes[ordinal]; v.Unbound && v.StorageClassError != "" && !v.Terminating {
			*blocked = append(*blocked, Blocked{Reason: ReasonStorageClassMissing, Message: v.StorageClassError, BlocksProgress: true})
			break // the other PVCs request the same class
		}
	}
	if w.StatefulSet != nil && w.StatefulSet.PodCreateError != "" {
		*blocked = append(*blocked, Blocked{Reason: ReasonPodForbidden, Message: w.StatefulSet.PodCreateError, BlocksProgress: true})
	}
	for _, ordinal := range sortedOrdinals(w.Pods) {
		if p := w.Pods[ordinal]; p.StartError != "" && !p.Terminating {
			*blocked = append(*blocked, Blocked{Reason: ReasonPodRefused, Message: p.StartError, BlocksProgress: true})
			break
		}
	}
	for _, message := range w.ContestedObjects {
		*blocked = append(*blocked, Blocked{Reason: ReasonObjectContested, Message: message})
	}
	return nil
}
