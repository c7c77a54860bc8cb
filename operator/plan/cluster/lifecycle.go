package cluster

import "metastore.io/metastore/api/v1alpha1"

// planPVCOwnership adds an owner reference to the PVCs if they should be deleted with the cluster, and
// protects them from pruning by Argo CD. The owner reference is added only once the cluster is being deleted:
// if it were set earlier, foreground deletion would delete the PVCs immediately, and the deletion policy may
// still change.
func planPVCOwnership(w *State) *Decision {
	own := w.Deleting && w.Spec.DeleteVolumesWithCluster
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		switch {
		case v.MissingOperatorMetadata && !v.Terminating:
			return stepDecision(opReconcileObjects, ordinal, newStep(ProtectPVCFromPruning, ordinal),
				v1alpha1.ReasonVolumePrunable, "labeling the PVC of ordinal %d and protecting it "+
					"from pruning by Argo CD, which may treat it as part of an Application", ordinal)
		case v.Terminating || v.OwnedByCluster == own:
			continue
		case own:
			return stepDecision(opReconcileObjects, ordinal, newStep(AddPVCOwnerRef, ordinal),
				v1alpha1.ReasonDeletionPolicy, "marking the PVC of ordinal %d for deletion with the cluster", ordinal)
		}
		return stepDecision(opReconcileObjects, ordinal, newStep(RemovePVCOwnerRef, ordinal),
			v1alpha1.ReasonDeletionPolicy, "removing the owner reference from the PVC of "+
				"ordinal %d so that it is retained when the cluster is deleted", ordinal)
	}
	return nil
}

// planPVCMetadata updates the inherited labels and annotations of existing PVCs, which the volume claim template
// does not affect.
func planPVCMetadata(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		s := newStep(UpdatePVCMetadata, ordinal)
		if v := w.VolumesByOrdinal[ordinal]; v.InheritedMetadataDiffers && !v.Terminating && !w.isRefused(s) {
			return stepDecision(opReconcileObjects, ordinal, s, v1alpha1.ReasonObjectDiffers,
				"updating the PVC of ordinal %d to match spec.inheritedMetadata", ordinal)
		}
	}
	return nil
}

// planHibernation stops all pods and keeps every other object. When hibernation ends, planStatefulSet scales
// the StatefulSet back up to the number of members recorded on the PVCs. Other changes are deferred until
// then.
func planHibernation(w *State) *Decision {
	switch {
	case !w.Spec.Hibernated:
		return nil
	case w.StatefulSet.Replicas > 0:
		return stepDecision(opHibernate, -1, w.applyStatefulSetStep(0), v1alpha1.ReasonSpecChanged,
			"stopping all members for hibernation; the volumes are retained")
	}
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		return w.waitWithTimeout(opHibernate, ordinal, w.Limits.ObjectCreateDeleteTimeout,
			v1alpha1.ReasonPodTerminating, "waiting for pod %d to terminate", ordinal)
	}
	return stepDecision(opNone, -1, newStep(NoAction, -1), v1alpha1.ReasonHibernated, "the cluster is hibernated; its volumes are retained")
}
