package cluster

// volumeOwners makes the cluster the owner of its volumes if they are to be deleted with it,
// but only once it is being deleted. Before that, the spec can still change, and a deletion in
// the foreground deletes what a cluster owns at once. Argo CD never deletes volumes.
func volumeOwners(w *World) *Decision {
	own := w.Deleting && w.Spec.DeleteVolumes
	for _, ordinal := range sorted(w.Volumes) {
		v := w.Volumes[ordinal]
		switch {
		case v.Unmarked && !v.Terminating:
			return act(setup, ordinal, step(KeepVolume, ordinal), "VolumePrunable", "the claim of ordinal %d is marked as this cluster's, and kept from Argo CD, which may take it for a part of an Application", ordinal)
		case v.Terminating || v.Owned == own:
			continue
		case own:
			return act(setup, ordinal, step(OwnVolume, ordinal), "DeletionPolicy", "the volume of ordinal %d is deleted with the cluster", ordinal)
		}
		return act(setup, ordinal, step(DisownVolume, ordinal), "DeletionPolicy", "the cluster no longer owns the volume of ordinal %d: a deletion of the cluster alone does not delete it", ordinal)
	}
	return nil
}

// hibernation stops all pods and keeps everything else. To wake the cluster, the
// stage statefulSet raises the replicas again: the volumes show how many members
// there are. Other changes wait until the cluster is awake.
func hibernation(w *World) *Decision {
	switch {
	case !w.Spec.Hibernated:
		return nil
	case w.StatefulSet.Replicas > 0:
		return act(hibernating, -1, applySet(0), "SpecChanged", "every member stops; the volumes stay")
	}
	for _, ordinal := range sorted(w.Pods) {
		return w.waitSinceReported(hibernating, ordinal, w.Limits.ObjectTimeout, "PodTerminating", "pod %d is being deleted", ordinal)
	}
	return act(none, -1, step(Nothing, -1), ReasonHibernated, "the cluster sleeps; its volumes are kept")
}
