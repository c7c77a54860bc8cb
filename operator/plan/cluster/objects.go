package cluster

import "metastore.io/metastore/api/v1alpha1"

// ownedObjects applies the owned objects except the StatefulSet. The settings come
// last. Pods read them at their start, so they have to be written before any pod
// that needs them.
func ownedObjects(w *World) *Decision {
	if len(w.ObjectsToApply) > 0 {
		s := step(ApplyObject, -1)
		s.Object = w.ObjectsToApply[0]
		return act(setup, -1, s, "ObjectDiffers", "%s is missing or differs from the spec", s.Object)
	}
	if w.SettingsDiffer {
		op, ordinal := w.membershipOperation()
		return act(op, ordinal, step(WriteSettings, -1), "SettingsDiffer",
			"the start-up settings do not match the members or the spec")
	}
	return nil
}

// statefulSet creates the StatefulSet, keeps its template up to date, and ensures that it has
// room for the existing members. The stages that change the membership grow and shrink it.
func statefulSet(w *World) *Decision {
	switch {
	case w.StatefulSet == nil:
		return w.createSet()
	case w.StatefulSet.Terminating:
		return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "SetTerminating",
			"the StatefulSet is being deleted; it is recreated when it is gone")
	}
	if need := w.neededReplicas(); need > w.StatefulSet.Replicas && !w.Spec.Hibernated && !w.stoppedForRemoval(need-1) {
		return act(setup, need-1, applySet(need), "SetTooSmall",
			"the StatefulSet has %d replicas, but member %d exists", w.StatefulSet.Replicas, need-1)
	}
	if w.StatefulSet.Differs {
		return act(setup, -1, applySet(w.StatefulSet.Replicas), "SpecChanged", "the pod template differs from the spec")
	}
	if !w.StatefulSet.Observed {
		return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "SetNotObserved",
			"the StatefulSet controller has not seen the newest spec yet")
	}
	return nil
}

// membershipOperation is the change of the membership that was last reported, since
// settings are written in the middle of such a change.
func (w *World) membershipOperation() (op v1alpha1.OperationType, ordinal int) {
	switch w.Operation.Type {
	case bootstrap, scaleOut, scaleIn, replace:
		return w.Operation.Type, w.Operation.Ordinal
	}
	return setup, -1
}

// createSet creates the StatefulSet with one replica, or with as many as the cluster
// had: volumes that outlived a deleted cluster bring their members back.
func (w *World) createSet() *Decision {
	if d := invalidSpec(w); d != nil {
		return d
	}
	if d := w.awaitCertificates(); d != nil && len(w.Pods) == 0 {
		return d
	}
	if d := w.awaitCredentials(); d != nil {
		return d
	}
	if d := w.volumesNeedTLS(); d != nil {
		return d
	}
	n := 1
	if w.Spec.Hibernated {
		return act(setup, -1, applySet(0), "SetMissing", "the StatefulSet is missing; the cluster sleeps")
	}
	if w.Bootstrapped {
		n = w.foundReplicas()
		return act(setup, -1, applySet(n), "SetMissing", "the StatefulSet is missing; it is recreated with %d replicas, one for each member that was found", n)
	}
	return act(bootstrap, 0, applySet(n), "SeedMissing", "the first member begins the cluster")
}

// neededReplicas is how many replicas the known members need; somebody else may have
// shrunk the StatefulSet. A learner that has never started does not count: its pod
// is made when its turn comes. A cluster that has not begun yet needs its first
// member.
func (w *World) neededReplicas() int {
	n := 0
	for _, m := range w.Members {
		if m.Started {
			n = max(n, m.Ordinal+1)
		}
	}
	switch {
	case !w.Bootstrapped:
		return 1
	case w.ListKnown:
		return n
	}
	return w.foundReplicas()
}

func applySet(replicas int) Step {
	s := step(ApplySet, -1)
	s.Replicas = replicas
	return s
}

// volumeSizes grows the claims first, and then the template for later claims. It
// comes before every stage that waits for healthy members, so that a full disk can
// grow. If the storage class does not allow that, the problem is reported and
// everything else goes on. The template changes with a new StatefulSet, so it stays as
// it is while none could be made: pods that are lost have to come back.
func volumeSizes(w *World, blocked *[]Blocked) *verdict {
	stuck := false
	for _, ordinal := range sorted(w.Volumes) {
		v := w.Volumes[ordinal]
		if ordinal >= w.StatefulSet.Replicas || v.Terminating || v.Lost || v.RequestBytes >= w.Spec.VolumeBytes {
			continue
		}
		if v.Expandable {
			s := step(GrowVolume, ordinal)
			s.Bytes = w.Spec.VolumeBytes
			return &verdict{Decision: *act(growing, ordinal, s, "VolumeTooSmall",
				"the claim of member %d requests %d bytes; it is raised to %d", ordinal, v.RequestBytes, w.Spec.VolumeBytes)}
		}
		stuck = stuck || !v.OtherClass // a new volume comes with the new class anyway
	}
	if stuck {
		*blocked = append(*blocked, Blocked{Reason: ReasonVolumeCannot, Message: "spec.storage.size was raised, but the " +
			"storage class of the existing volumes does not allow expansion; set allowVolumeExpansion on the class if its driver can, or move to another class (spec.storage.storageClassName)"})
		return nil
	}
	if w.StatefulSet.ClaimsDiffer && !w.createSet().Waiting() {
		return &verdict{Decision: *act(growing, -1, step(DropSet, -1), "ClaimTemplateDiffers",
			"the StatefulSet is recreated with the new size and storage class for claims; its pods keep running")}
	}
	if d := w.growFull(); d != nil {
		return &verdict{Decision: *d}
	}
	return nil
}

// growFull grows the volumes when a full one has stopped a member.
func (w *World) growFull() *Decision {
	next := w.nextSize()
	for _, ordinal := range sorted(w.Pods) {
		if next > 0 && w.Pods[ordinal].ExitCode == ExitVolumeFull && !w.Pods[ordinal].Ready {
			return w.growTo(ordinal, next, ReasonVolumeFull)
		}
	}
	return nil
}
