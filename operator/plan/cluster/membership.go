package cluster

import "metastore.io/metastore/api/v1alpha1"

// planOrdinalsWithoutMember handles StatefulSet ordinals that have no member.
//
// If the highest ordinal has no member and exceeds the desired size, a scale-down is in progress and the
// StatefulSet is shrunk. At any other ordinal, the member was removed for replacement. Its volume holds the
// data of an identity that must never rejoin, so the PVC is deleted first, then the pod that still mounts it,
// and only then is a new member added. Otherwise the old pod could join as the new member with a volume that
// is about to be deleted.
func ordinalsWithoutMember(w *State) *Decision {
	highest := w.StatefulSet.Replicas - 1
	if _, ok := w.member(highest); !ok && highest >= w.Spec.Replicas && highest > 0 {
		return act(opScaleIn, highest, applyStatefulSetStep(highest), "MemberRemoved", "member %d was removed from the cluster; deleting its pod", highest)
	}
	for ordinal := range min(w.StatefulSet.Replicas, w.Spec.Replicas) {
		if _, ok := w.member(ordinal); ok {
			continue
		}
		if other, ok := w.joiningLearner(); ok && other.Ordinal >= 0 {
			continue // one membership change at a time: the pending learner joins first
		}
		if d := w.clearOrdinal(ordinal); d != nil {
			return d
		}
		return act(opReplace, ordinal, w.addLearner(ordinal), "MemberRemoved",
			"adding a learner at ordinal %d to replace the removed member", ordinal)
	}
	return nil
}

func (w *State) addLearner(ordinal int) Step {
	s := step(AddLearner, ordinal)
	s.PeerTLS = wantPeerTLS(w)
	return s
}

// deletePVCAndPod deletes the PVC and the pod of an ordinal that has no member.
func (w *State) clearOrdinal(ordinal int) *Decision {
	v, hasVolume := w.Volumes[ordinal]
	p, hasPod := w.Pods[ordinal]
	switch {
	case hasVolume && !v.Terminating:
		return act(opReplace, ordinal, step(DeleteVolume, ordinal), "MemberRemoved",
			"deleting the PVC of ordinal %d, which holds a removed member's data", ordinal)
	case hasPod && p.Terminating && (p.NodeDown || p.NodeGone):
		return act(opReplace, ordinal, step(ForceDeletePod, ordinal), ReasonNodeLost,
			"force-deleting pod %d: its member was removed, and it cannot terminate because its node is unreachable", ordinal)
	case hasVolume && hasPod && !p.Terminating:
		return act(opReplace, ordinal, step(DeletePod, ordinal), "VolumeGivenUp",
			"deleting pod %d because its volume is being replaced", ordinal)
	}
	return nil
}

// planRemovedMemberPVCCleanup deletes the PVCs of members that a scale-down has removed. No member may ever
// start from that data again, and a future member at the same ordinal needs an empty volume. PVCs that record
// no member are left alone.
func volumesWithoutMember(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.Volumes) {
		v := w.Volumes[ordinal]
		if _, ok := w.member(ordinal); ok || ordinal < w.StatefulSet.Replicas || v.Terminating || v.Member == 0 {
			continue
		}
		return act(opScaleIn, ordinal, step(DeleteVolume, ordinal), "MemberRemoved",
			"deleting the PVC of ordinal %d, which holds a removed member's data", ordinal)
	}
	return nil
}

// planMemberIDRecording records each member's ID on its PVC, which outlives the status and the
// MetaStoreCluster.
func recordMemberIDs(w *State) *Decision {
	for _, m := range w.Members {
		v, ok := w.Volumes[m.Ordinal]
		same := v.Member == m.ID && v.Cluster == w.ClusterID
		if !ok || !m.Responsive || v.Terminating || same && v.PeerTLS == m.PeerTLS && !v.TokenDiffers && !v.MissingRequests {
			continue
		}
		s := step(RecordMember, m.Ordinal)
		s.Member, s.PeerTLS = m.ID, m.PeerTLS
		if same && v.PeerTLS != m.PeerTLS {
			return act(opRoll, m.Ordinal, s, reasonPeerURLChanged, "recording the new peer URL of member %d on its PVC", m.Ordinal)
		}
		return act(w.learnerOperation(m.Ordinal), m.Ordinal, s, "MemberStarted", "member %d has started; recording its identity on its PVC", m.Ordinal)
	}
	return nil
}

// learnerOperation returns the operation that the learner at ordinal is part of.
func (w *State) learnerOperation(ordinal int) v1alpha1.OperationType {
	switch {
	case w.Operation.Type == opReplace && w.Operation.Ordinal == ordinal:
		return opReplace
	case ordinal == 0 && w.StatefulSet.Replicas == 1:
		return opBootstrap
	case ordinal == w.StatefulSet.Replicas-1 || ordinal >= w.StatefulSet.Replicas:
		return opScaleOut
	}
	return opReplace
}

// planLearnerPromotion advances a learner toward promotion, or removes it if it is no longer needed.
func learners(w *State) *Decision {
	for _, m := range w.Members {
		if m.Learner && m.Ordinal >= 0 {
			return w.advanceLearner(m)
		}
	}
	return nil
}

func (w *State) advanceLearner(m Member) *Decision {
	op := w.learnerOperation(m.Ordinal)
	p, hasPod := w.Pods[m.Ordinal]
	v, hasVolume := w.Volumes[m.Ordinal]
	if m.Ordinal >= w.Spec.Replicas {
		return act(opScaleIn, m.Ordinal, removeMemberStep(m), "NotWanted", "removing learner %d, which is no longer needed", m.Ordinal)
	}
	if m.Ordinal >= w.StatefulSet.Replicas {
		return act(op, m.Ordinal, applyStatefulSetStep(m.Ordinal+1), "LearnerAdded", "learner %d was added; starting its pod", m.Ordinal)
	}
	if hasPod && v.Terminating && !p.Terminating && m.Started {
		return act(op, m.Ordinal, removeMemberStep(m), ReasonVolumeDeleted, "%s; removing the learner so that it can rejoin", describeFailure(m.Ordinal, ReasonVolumeDeleted))
	}
	if hasPod && v.Terminating && !p.Terminating {
		return act(op, m.Ordinal, step(DeletePod, m.Ordinal), "VolumeGivenUp",
			"deleting pod %d because its volume is being replaced", m.Ordinal)
	}
	// The StatefulSet controller creates a PVC only before it creates the pod, never afterwards.
	if hasPod && !hasVolume && !p.Terminating && !m.Started && w.Now.After(p.CreatedAt.Add(w.Limits.PVCGrace)) {
		return act(op, m.Ordinal, step(DeletePod, m.Ordinal), "VolumeMissing",
			"pod %d is waiting for a PVC that does not exist; recreating the pod and its PVC", m.Ordinal)
	}
	// A voter can return after all pods have stopped only if its PVC records it and is not being deleted.
	if m.Responsive && m.Started && m.Lag <= w.Limits.MaxLag && v.Member == m.ID && !w.pvcDeleted(m.Ordinal) {
		s := step(Promote, m.Ordinal)
		s.Member = m.ID
		return act(op, m.Ordinal, s, "CaughtUp", "learner %d has caught up; promoting it to voter", m.Ordinal)
	}
	if reason := dataFailure(p, v); reason != "" && !m.Responsive && !v.Terminating {
		return w.replaceLearner(op, m, reason)
	}
	return w.awaitLearner(op, m)
}

// replaceLearner replaces a learner whose data is unusable. A learner has no vote, so the only precondition
// is that it has been failing for long enough.
//
// A learner that has never started stays in the membership and only gets a new volume, because the data on
// the volume cannot be its own. (Its pod may still show the previous member's exit code.)
func (w *State) replaceLearner(op v1alpha1.OperationType, m Member, reason string) *Decision {
	p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
	if w.Spec.Repair.Manual {
		return w.waitWithTimeout(op, m.Ordinal, 0, reason, "%s; %s", describeFailure(m.Ordinal, reason), manualRepairAdvice)
	}
	until := p.ReadyChangedAt.Add(w.repairGrace(reason))
	if earliest := v.CreatedAt.Add(w.Limits.RepairInterval); earliest.After(until) {
		until = earliest
	}
	if w.Now.Before(until) {
		return wait(op, m.Ordinal, until, reason, "%s; the member will be replaced if this persists", describeFailure(m.Ordinal, reason))
	}
	if _, ok := w.Volumes[m.Ordinal]; !m.Started && ok {
		return act(op, m.Ordinal, step(DeleteVolume, m.Ordinal), reason, "%s; deleting its PVC because the learner needs an empty volume", describeFailure(m.Ordinal, reason))
	}
	return act(op, m.Ordinal, removeMemberStep(m), reason, "%s; removing the learner so that it can rejoin", describeFailure(m.Ordinal, reason))
}

func (w *State) awaitLearner(op v1alpha1.OperationType, m Member) *Decision {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case !ok:
		return w.waitWithTimeout(op, m.Ordinal, w.Limits.ObjectTimeout, "PodMissing",
			"waiting for the StatefulSet controller to create pod %d", m.Ordinal)
	case p.Terminating:
		return wait(op, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), "PodTerminating", "waiting for pod %d to terminate", m.Ordinal)
	case !m.Responsive:
		return wait(op, m.Ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting, "learner %d is starting%s", m.Ordinal, p.statusSuffix())
	}
	return wait(op, m.Ordinal, p.CreatedAt.Add(w.Limits.JoinTimeout), "CatchingUp", "waiting for learner %d to catch up (%d entries behind)", m.Ordinal, m.Lag)
}
