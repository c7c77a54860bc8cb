package cluster

import "metastore.io/metastore/api/v1alpha1"

// migrationReason returns the reason why only a new volume can match the spec, or "" if this one can.
func (v Volume) migrationReason() string {
	switch {
	case v.StorageClassDiffers:
		return v1alpha1.ReasonStorageClassDiffers
	case v.TooLarge:
		return v1alpha1.ReasonVolumeTooLarge
	}
	return ""
}

// causeByMigrationReason completes a message that ends with "because".
var causeByMigrationReason = map[string]string{
	v1alpha1.ReasonStorageClassDiffers: "its storage class differs from the spec",
	v1alpha1.ReasonVolumeTooLarge:      "it is larger than spec.storage.size",
}

// planVolumeMigration moves members to volumes with the storage class or the smaller size in the spec, one at a time
// and the leader last. The stage only deletes the PVC; planDeletedPVCReplacement does the rest.
func planVolumeMigration(w *State, blocked *[]SpecProblem) *stageResult {
	var next *Member
	for i := range w.Members {
		m := &w.Members[i]
		if v, ok := w.VolumesByOrdinal[m.Ordinal]; !ok || v.migrationReason() == "" || v.Terminating || m.IsLearner {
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
	case w.ShrinkError != "":
		*blocked = append(*blocked, SpecProblem{Reason: v1alpha1.ReasonDataDoesNotFit, Message: w.ShrinkError})
		return nil
	case w.StatefulSet.ClaimTemplateDiffers:
		return nil // the new volume would not match the spec either
	}
	if d := w.awaitOtherMembersHealthy(*next, -1); d != nil {
		return &stageResult{Decision: *d}
	}
	reason := w.VolumesByOrdinal[next.Ordinal].migrationReason()
	return &stageResult{Decision: *stepDecision(opReplaceMember, next.Ordinal, newStep(DeletePVC, next.Ordinal), reason,
		"replacing the volume of member %d because %s", next.Ordinal, causeByMigrationReason[reason])}
}

// migratesBefore orders members for a volume migration: by descending ordinal, and the leader last.
func migratesBefore(a, b *Member) bool {
	if a.IsLeader != b.IsLeader {
		return b.IsLeader
	}
	return a.Ordinal > b.Ordinal
}

// planUnboundPVCDeletion deletes PVCs that have the wrong storage class or size and were never bound. They
// hold no data, and their pods might stay Pending forever.
func planUnboundPVCDeletion(w *State) *Decision {
	// Wait for the claim template to be updated, or the new PVCs would be like the old ones.
	if w.StatefulSet.ClaimTemplateDiffers {
		return nil
	}
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		p, hasPod := w.PodsByOrdinal[ordinal]
		switch {
		case !v.Unbound || v.MemberID != 0:
			continue
		case v.migrationReason() != "" && !v.Terminating:
			return stepDecision(opReconcileObjects, ordinal, newStep(DeletePVC, ordinal), v.migrationReason(),
				"recreating the unbound PVC of ordinal %d because %s", ordinal, causeByMigrationReason[v.migrationReason()])
		case v.Terminating && hasPod && !p.Terminating && !p.Running:
			return stepDecision(opReconcileObjects, ordinal, newStep(DeletePod, ordinal),
				v1alpha1.ReasonReleasingVolume, "deleting pod %d, which is waiting for a PVC that was deleted", ordinal)
		}
	}
	return nil
}
