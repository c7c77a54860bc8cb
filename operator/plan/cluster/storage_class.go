package cluster

import "metastore.io/metastore/api/v1alpha1"

// planStorageClassChange migrates members to the storage class in the spec, one at a time and the leader
// last. The volume claim template already has the new class when this stage runs. The stage only deletes the
// PVC; planDeletedPVCReplacement does the rest.
func planStorageClassChange(w *State, blocked *[]SpecProblem) *stageResult {
	var next *Member
	for i := range w.Members {
		m := &w.Members[i]
		if v, ok := w.VolumesByOrdinal[m.Ordinal]; !ok || !v.StorageClassDiffers || v.Terminating || m.IsLearner {
			continue
		}
		if next == nil || migratesBefore(m, next) {
			next = m
		}
	}
	switch {
	case next == nil:
		return nil
	case w.StorageClassError != "":
		*blocked = append(*blocked, SpecProblem{Reason: v1alpha1.ReasonStorageClassMissing, Message: w.StorageClassError})
		return nil
	}
	if d := w.awaitOtherMembersHealthy(*next, -1); d != nil {
		return &stageResult{Decision: *d}
	}
	return &stageResult{Decision: *stepDecision(opReplaceMember, next.Ordinal, newStep(DeletePVC, next.Ordinal),
		v1alpha1.ReasonStorageClassDiffers,
		"replacing member %d because the storage class of its volume differs from the spec", next.Ordinal)}
}

// migratesBefore orders members for a storage class change: by descending ordinal, and the leader last.
func migratesBefore(a, b *Member) bool {
	if a.IsLeader != b.IsLeader {
		return b.IsLeader
	}
	return a.Ordinal > b.Ordinal
}

// planUnboundPVCDeletion deletes PVCs that have the wrong storage class and were never bound. They hold no
// data, and their pods would stay Pending forever.
func planUnboundPVCDeletion(w *State) *Decision {
	// Wait for the claim template to be updated, or the new PVCs would get the old storage class too.
	if w.StatefulSet.ClaimTemplateDiffers {
		return nil
	}
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		p, hasPod := w.PodsByOrdinal[ordinal]
		switch {
		case !v.Unbound || v.MemberID != 0:
			continue
		case v.StorageClassDiffers && !v.Terminating:
			return stepDecision(opReconcileObjects, ordinal, newStep(DeletePVC, ordinal), v1alpha1.ReasonStorageClassDiffers,
				"recreating the unbound PVC of ordinal %d because its storage class differs from the spec", ordinal)
		case v.Terminating && hasPod && !p.Terminating && !p.Running:
			return stepDecision(opReconcileObjects, ordinal, newStep(DeletePod, ordinal),
				v1alpha1.ReasonReleasingVolume, "deleting pod %d, which is waiting for a PVC that was deleted", ordinal)
		}
	}
	return nil
}
