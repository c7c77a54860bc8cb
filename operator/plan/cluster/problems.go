package cluster

// haltOnNameConflicts stops reconciliation if the name of an object that the cluster needs is taken by an
// object that the operator does not own.
func haltOnNameConflicts(w *State) *Decision {
	if w.NameConflictMessage == "" {
		return nil
	}
	return w.waitWithTimeout(opReconcileObjects, -1, 0, ReasonObjectNameConflict, "%s", w.NameConflictMessage)
}

// awaitPreviousClusterCleanup waits until Kubernetes has garbage collected the objects of a deleted cluster
// with the same name. Otherwise new members could start with the old ConfigMap and volumes, and lose them
// while running.
func awaitPreviousClusterCleanup(w *State) *Decision {
	if w.PreviousClusterObjectName == "" {
		return nil
	}
	return w.waitWithTimeout(opReconcileObjects, -1, w.Limits.ObjectCreateDeleteTimeout, "EarlierCluster",
		"waiting for Kubernetes to delete %s, which belongs to a previous cluster with the same name", w.PreviousClusterObjectName)
}

// reportPodAndPVCProblems reports problems that only the user can fix: a missing storage class, and pods that
// cannot be created or started. It does not block later planning stages.
func reportExternalProblems(w *State, blocked *[]BlockingProblem) *stageResult {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		if v := w.VolumesByOrdinal[ordinal]; v.Unbound && v.StorageClassError != "" && !v.Terminating {
			*blocked = append(*blocked, BlockingProblem{Reason: ReasonStorageClassMissing, Message: v.StorageClassError, BlocksProgress: true})
			break // report it only once, because all PVCs request the same storage class
		}
	}
	if w.StatefulSet != nil && w.StatefulSet.PodCreateError != "" {
		*blocked = append(*blocked, BlockingProblem{Reason: ReasonPodCreateRejected, Message: w.StatefulSet.PodCreateError, BlocksProgress: true})
	}
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		if p := w.PodsByOrdinal[ordinal]; p.StartError != "" && !p.Terminating {
			*blocked = append(*blocked, BlockingProblem{Reason: ReasonPodCannotStart, Message: p.StartError, BlocksProgress: true})
			break
		}
	}
	for _, message := range w.RevertedObjectMessages {
		*blocked = append(*blocked, BlockingProblem{Reason: ReasonObjectKeepsReverting, Message: message})
	}
	return nil
}
