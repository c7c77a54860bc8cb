package cluster

import "metastore.io/metastore/api/v1alpha1"

// ownedObjects applies the owned objects other than the StatefulSet, ending with the members' ConfigMap. Pods
// read the ConfigMap at startup, so it must be written before any pod that needs it is created.
func ownedObjects(w *World) *Decision {
	if len(w.ObjectsToApply) > 0 {
		s := step(ApplyObject, -1)
		s.Object = w.ObjectsToApply[0]
		return act(setup, -1, s, "ObjectDiffers", "applying %s, which is missing or out of date", s.Object)
	}
	if w.SettingsDiffer {
		op, ordinal := w.membershipOperation()
		return act(op, ordinal, step(WriteSettings, -1), "SettingsDiffer",
			"updating the members' startup configuration to match the membership and the spec")
	}
	return nil
}

// statefulSet creates the StatefulSet, keeps its pod template up to date, and ensures that it has enough
// replicas for the existing members. Scaling is left to the stages that change the membership.
func statefulSet(w *World) *Decision {
	switch {
	case w.StatefulSet == nil:
		return w.createSet()
	case w.StatefulSet.Terminating:
		return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "SetTerminating",
			"waiting for the terminating StatefulSet to disappear before recreating it")
	}
	if need := w.neededReplicas(); need > w.StatefulSet.Replicas && !w.Spec.Hibernated && !w.stoppedForRemoval(need-1) {
		return act(setup, need-1, applySet(need), "SetTooSmall",
			"scaling up the StatefulSet: it has %d replicas, but member %d exists", w.StatefulSet.Replicas, need-1)
	}
	if w.StatefulSet.Differs {
		return act(setup, -1, applySet(w.StatefulSet.Replicas), "SpecChanged", "updating the pod template to match the spec")
	}
	if !w.StatefulSet.Observed {
		return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, "SetNotObserved",
			"waiting for the StatefulSet controller to observe the latest spec")
	}
	return nil
}

// membershipOperation returns the membership change that the status last reported, or opSetup if there is
// none. The ConfigMap is rewritten in the middle of such a change, and that step is reported as part of it.
func (w *World) membershipOperation() (op v1alpha1.OperationType, ordinal int) {
	switch w.Operation.Type {
	case bootstrap, scaleOut, scaleIn, replace:
		return w.Operation.Type, w.Operation.Ordinal
	}
	return setup, -1
}

// createStatefulSet creates the StatefulSet with one replica for a new cluster, or with the previous number
// of replicas otherwise. PVCs retained from a deleted cluster bring their members back.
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
		return act(setup, -1, applySet(0), "SetMissing", "creating the missing StatefulSet with no replicas because the cluster is hibernated")
	}
	if w.Bootstrapped {
		n = w.foundReplicas()
		return act(setup, -1, applySet(n), "SetMissing", "recreating the missing StatefulSet with %d replicas, one per existing member", n)
	}
	return act(bootstrap, 0, applySet(n), "SeedMissing", "bootstrapping the cluster with its first member")
}

// neededReplicas returns the number of replicas that the known members require, in case someone else scaled
// the StatefulSet down. A learner that has never started is not counted, because the learners stage creates
// its pod. A cluster that is not bootstrapped yet needs one replica.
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

// volumeSizes expands the existing PVCs and then updates the volume claim template. It runs before every
// stage that waits for healthy members, so that a full volume can be expanded. If the storage class does not
// allow expansion, the problem is reported and later stages continue.
//
// Changing the template requires recreating the StatefulSet. That is deferred while a new StatefulSet could
// not be created, because lost pods must still be replaced.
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
				"expanding the PVC of member %d from %d to %d bytes", ordinal, v.RequestBytes, w.Spec.VolumeBytes)}
		}
		stuck = stuck || !v.OtherClass // changing the class replaces the volume anyway
	}
	if stuck {
		*blocked = append(*blocked, Blocked{Reason: ReasonVolumeCannot, Message: "spec.storage.size was increased, but the storage " +
			"class of the existing volumes does not allow expansion; set allowVolumeExpansion on the class if its driver " +
			"supports it, or migrate to another class (spec.storage.storageClassName)"})
		return nil
	}
	if w.StatefulSet.ClaimsDiffer && !w.createSet().Waiting() {
		return &verdict{Decision: *act(growing, -1, step(DropSet, -1), "ClaimTemplateDiffers",
			"recreating the StatefulSet to update the size and storage class of its volume claim template; its pods keep running")}
	}
	if d := w.growFull(); d != nil {
		return &verdict{Decision: *d}
	}
	return nil
}

// expandFullVolumes expands the volumes if a member has exited because its volume is full.
func (w *World) growFull() *Decision {
	next := w.nextSize()
	for _, ordinal := range sorted(w.Pods) {
		if next > 0 && w.Pods[ordinal].ExitCode == ExitVolumeFull && !w.Pods[ordinal].Ready {
			return w.growTo(ordinal, next, ReasonVolumeFull)
		}
	}
	return nil
}
