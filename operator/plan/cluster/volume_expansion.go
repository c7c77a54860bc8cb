package cluster

import (
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// minExpansionBytes is what a canceled expansion still requests, because Kubernetes accepts a lower request only
// if it exceeds the volume's capacity.
const minExpansionBytes = 1 << 20

// planVolumeExpansion expands the existing PVCs and then updates the volume claim template. It runs before
// every stage that waits for healthy members, so that a full volume can be expanded. If the storage class
// does not allow expansion, the problem is reported and later stages continue.
//
// Changing the template requires recreating the StatefulSet. That is deferred while a new StatefulSet could
// not be created, because lost pods must still be replaced.
func planVolumeExpansion(w *State, blocked *[]SpecProblem) *stageResult {
	stuck, postponed := false, false
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		if ordinal >= w.StatefulSet.Replicas || v.Terminating || v.PersistentVolumeLost || v.RequestedBytes >= w.Spec.VolumeSizeBytes {
			continue
		}
		s := newStep(ExpandPVC, ordinal)
		s.VolumeSizeBytes = w.Spec.VolumeSizeBytes
		switch {
		case v.Expandable && !w.isRefused(s) && !w.reservesStorageForRepair(ordinal):
			return &stageResult{Decision: *stepDecision(opGrowStorage, ordinal, s, v1alpha1.ReasonVolumeTooSmall,
				"expanding the PVC of member %d from %d to %d bytes", ordinal, v.RequestedBytes, w.Spec.VolumeSizeBytes)}
		case v.StorageClassDiffers: // the volume will be replaced, so it need not be expanded
		case v.Expandable:
			postponed = true
		default:
			stuck = true
		}
	}
	if stuck {
		*blocked = append(*blocked,
			SpecProblem{Reason: v1alpha1.ReasonVolumeCannotGrow, Message: "spec.storage.size was increased, but the storage " +
				"class of the existing volumes does not allow expansion; set allowVolumeExpansion on the class if its driver " +
				"supports it, migrate to another class (spec.storage.storageClassName), or set the size back"})
	}
	if stuck || postponed {
		return nil // the template keeps its size, so that a replaced member gets a volume like the others
	}
	recreate := stepDecision(opGrowStorage, -1, newStep(DeleteStatefulSetKeepPods, -1), v1alpha1.ReasonClaimTemplateDiffers,
		"recreating the StatefulSet to update its volume claim template; its pods keep running")
	if w.StatefulSet.ClaimTemplateDiffers && !w.createStatefulSet().IsWaiting() && !w.isBlockedByRefusal(*recreate) {
		return &stageResult{Decision: *recreate}
	}
	if d := w.expandFullVolumes(); d != nil {
		return &stageResult{Decision: *d}
	}
	return nil
}

// reservesStorageForRepair reports whether the expansion of a PVC waits for the replacement of another one. Under a
// ResourceQuota, it would take the storage that the deleted PVC has freed. A member that is out of space does not
// wait, and neither does one for a replacement that the API server refuses anyway.
func (w *State) reservesStorageForRepair(ordinal int) bool {
	hasNoSpaceAlarm := slices.ContainsFunc(w.Alarms, func(a Alarm) bool { return a.Type == v1alpha1.AlarmNoSpace })
	if hasNoSpaceAlarm || w.PodsByOrdinal[ordinal].ExitCode == ExitCodeVolumeFull || w.StatefulSet.PodCreateError != "" {
		return false
	}
	for other := range w.StatefulSet.Replicas {
		if v, exists := w.VolumesByOrdinal[other]; !exists || v.Terminating {
			return true
		}
	}
	return false
}

// expandFullVolumes expands the volumes if a member has exited because its volume is full.
func (w *State) expandFullVolumes() *Decision {
	next := w.nextAutoGrowBytes()
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		if next > 0 && w.PodsByOrdinal[ordinal].ExitCode == ExitCodeVolumeFull && !w.PodsByOrdinal[ordinal].Ready {
			return w.expandVolumesTo(ordinal, next, v1alpha1.ReasonVolumeFull)
		}
	}
	return nil
}

// planExpansionCancellation lowers the request of a PVC whose expansion has failed, if the spec no longer asks for
// that size.
func planExpansionCancellation(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		s := newStep(CancelPVCExpansion, ordinal)
		s.VolumeSizeBytes = max(w.Spec.VolumeSizeBytes, v.CapacityBytes+minExpansionBytes)
		willBeReplaced := v.Terminating || v.TooLarge
		if !v.ExpansionStuck || willBeReplaced || v.RequestedBytes <= s.VolumeSizeBytes || w.isRefused(s) {
			continue
		}
		return stepDecision(opGrowStorage, ordinal, s, v1alpha1.ReasonVolumeTooLarge,
			"canceling the failed expansion of the PVC of member %d to %d bytes", ordinal, v.RequestedBytes)
	}
	return nil
}
