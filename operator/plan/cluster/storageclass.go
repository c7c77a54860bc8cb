package cluster

// storageClassChange moves members to the storage class of the spec, one at a time,
// the leader last. By now the claim template has the new class. It deletes the claim;
// deletedClaims does the rest.
func storageClassChange(w *World, blocked *[]Blocked) *verdict {
	var next *Member
	for i := range w.Members {
		m := &w.Members[i]
		if v, ok := w.Volumes[m.Ordinal]; !ok || !v.OtherClass || v.Terminating || m.Learner {
			continue
		}
		if next == nil || next.Leader && !m.Leader || next.Leader == m.Leader && m.Ordinal > next.Ordinal {
			next = m
		}
	}
	switch {
	case next == nil:
		return nil
	case w.ClassMissing != "":
		*blocked = append(*blocked, Blocked{Reason: ReasonClassMissing, Message: w.ClassMissing})
		return nil
	}
	if d := w.awaitHealthy(*next, -1); d != nil {
		return &verdict{Decision: *d}
	}
	return &verdict{Decision: *act(replace, next.Ordinal, step(DeleteVolume, next.Ordinal), ReasonOtherClass,
		"the volume of member %d is of another storage class than the spec's; the member is replaced at the same ordinal", next.Ordinal)}
}

// unboundClaims deletes claims of the wrong storage class that never got a volume.
// They hold nothing, and their pods would wait for ever.
func unboundClaims(w *World) *Decision {
	if w.StatefulSet.ClaimsDiffer { // new claims would get the wrong class, too
		return nil
	}
	for _, ordinal := range sorted(w.Volumes) {
		v := w.Volumes[ordinal]
		p, hasPod := w.Pods[ordinal]
		switch {
		case !v.Unbound || v.Member != 0:
			continue
		case v.OtherClass && !v.Terminating:
			return act(setup, ordinal, step(DeleteVolume, ordinal), ReasonOtherClass,
				"the claim of ordinal %d waits for a volume of another storage class than the spec's; the claim is recreated", ordinal)
		case v.Terminating && hasPod && !p.Terminating && !p.Running:
			return act(setup, ordinal, step(DeletePod, ordinal), "VolumeGivenUp", "pod %d waits for a volume that is not wanted any more", ordinal)
		}
	}
	return nil
}
