package cluster

// planPVCOwnership makes the cluster the owner of its PVCs if they should be deleted with it. It does so only
// once the cluster is being deleted, because until then the spec can still change, and foreground deletion
// would delete owned PVCs immediately. planPVCOwnership also protects the PVCs from pruning by Argo CD.
func volumeOwners(w *State) *Decision {
	own := w.Deleting && w.Spec.DeleteVolumes
	for _, ordinal := range sortedOrdinals(w.Volumes) {
		v := w.Volumes[ordinal]
		switch {
		case v.MissingMetadata && !v.Terminating:
			return act(opSetup, ordinal, step(KeepVolume, ordinal), "VolumePrunable", "labeling the PVC of ordinal %d and protecting it "+
				"from pruning by Argo CD, which may treat it as part of an Application", ordinal)
		case v.Terminating || v.Owned == own:
			continue
		case own:
			return act(opSetup, ordinal, step(OwnVolume, ordinal), "DeletionPolicy", "marking the PVC of ordinal %d for deletion with the cluster", ordinal)
		}
		return act(opSetup, ordinal, step(DisownVolume, ordinal), "DeletionPolicy", "removing the owner reference from the PVC of "+
			"ordinal %d so that it is retained when the cluster is deleted", ordinal)
	}
	return nil
}

// planHibernation stops all pods and keeps every other object. When hibernation ends, planStatefulSet scales
// the StatefulSet back up to the number of members recorded on the PVCs. Other changes are deferred until
// then.
func hibernation(w *State) *Decision {
	switch {
	case !w.Spec.Hibernated:
		return nil
	case w.StatefulSet.Replicas > 0:
		return act(opHibernate, -1, applyStatefulSetStep(0), "SpecChanged", "stopping all members for hibernation; the volumes are retained")
	}
	for _, ordinal := range sortedOrdinals(w.Pods) {
		return w.waitWithTimeout(opHibernate, ordinal, w.Limits.ObjectTimeout, "PodTerminating", "waiting for pod %d to terminate", ordinal)
	}
	return act(opNone, -1, step(Nothing, -1), ReasonHibernated, "the cluster is hibernated; its volumes are retained")
}
