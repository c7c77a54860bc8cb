package cluster

import (
	"slices"

	"metastore.io/metastore/api/v1alpha1"
)

// planVacantOrdinals handles StatefulSet ordinals that have no member. If the highest ordinal is vacant and
// beyond the desired size, a scale-down is in progress, and the StatefulSet is shrunk.
//
// Any other vacant ordinal belonged to a member that was removed for replacement. Its PVC is deleted first,
// then its pod, and only then is a new member added. Otherwise the old pod could join as the new member with
// a volume that is about to be deleted.
func planVacantOrdinals(w *State) *Decision {
	highest := w.StatefulSet.Replicas - 1
	// A member beyond the StatefulSet's replicas was stopped for its removal, which must come first.
	needed := slices.ContainsFunc(w.Members, func(m Member) bool { return m.Ordinal >= highest })
	shrink := w.applyStatefulSetStep(highest)
	if !needed && highest >= w.Spec.Replicas && highest > 0 && !w.isRefused(shrink) {
		return stepDecision(opScaleIn, highest, shrink, v1alpha1.ReasonMemberRemoved,
			"member %d was removed from the cluster; deleting its pod", highest)
	}
	for ordinal := range min(w.StatefulSet.Replicas, w.Spec.Replicas) {
		if _, ok := w.memberAt(ordinal); ok {
			continue
		}
		if other, ok := w.joiningLearner(); ok && other.Ordinal >= 0 {
			continue // one membership change at a time: the pending learner joins first
		}
		if d := w.deletePVCAndPod(ordinal); d != nil {
			if w.isRefused(d.Step) {
				continue
			}
			return d
		}
		return stepDecision(opReplaceMember, ordinal, w.addLearnerStep(ordinal), v1alpha1.ReasonMemberRemoved,
			"adding a learner at ordinal %d to replace the removed member", ordinal)
	}
	return nil
}

func (w *State) addLearnerStep(ordinal int) Step {
	s := newStep(AddLearner, ordinal)
	s.UsePeerTLS = wantPeerTLS(w)
	return s
}

// deletePVCAndPod returns the next step in deleting the PVC and then the pod of an ordinal whose member was
// removed, or nil if nothing is left to delete.
func (w *State) deletePVCAndPod(ordinal int) *Decision {
	v, hasVolume := w.VolumesByOrdinal[ordinal]
	p, hasPod := w.PodsByOrdinal[ordinal]
	nodeLost := p.NodeUnreachable || p.NodeDeleted
	switch {
	case hasVolume && !v.Terminating:
		return stepDecision(opReplaceMember, ordinal, newStep(DeletePVC, ordinal), v1alpha1.ReasonMemberRemoved,
			"deleting the PVC of ordinal %d, which holds a removed member's data", ordinal)
	case hasPod && p.Terminating && nodeLost:
		return stepDecision(opReplaceMember, ordinal, newStep(ForceDeletePod, ordinal), v1alpha1.ReasonNodeLost,
			"force-deleting pod %d: its member was removed, and it cannot terminate because its node is unreachable", ordinal)
	case hasVolume && hasPod && !p.Terminating:
		return stepDecision(opReplaceMember, ordinal, newStep(DeletePod, ordinal), v1alpha1.ReasonReleasingVolume,
			"deleting pod %d because its volume is being replaced", ordinal)
	}
	return nil
}

// planRemovedMemberPVCCleanup deletes the PVCs of members that a scale-down has removed. No member may ever
// start from that data again, and a future member at the same ordinal needs an empty volume. PVCs without a
// member ID annotation are left alone.
func planRemovedMemberPVCCleanup(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		v := w.VolumesByOrdinal[ordinal]
		if _, ok := w.memberAt(ordinal); ok || ordinal < w.StatefulSet.Replicas || v.Terminating || v.MemberID == 0 {
			continue
		}
		return stepDecision(opScaleIn, ordinal, newStep(DeletePVC, ordinal), v1alpha1.ReasonMemberRemoved,
			"deleting the PVC of ordinal %d, which holds a removed member's data", ordinal)
	}
	return nil
}

// planMemberIDRecording records each member's ID on its PVC, which outlives the status and the
// MetaStoreCluster.
func planMemberIDRecording(w *State) *Decision {
	for _, m := range w.Members {
		v, ok := w.VolumesByOrdinal[m.Ordinal]
		same := v.MemberID == m.ID && v.ClusterID == w.ClusterID
		upToDate := same && v.UsesPeerTLS == m.UsesPeerTLS && !v.ClusterTokenDiffers && !v.RestoreHistoryIncomplete
		if !ok || !m.Responsive || v.Terminating || upToDate {
			continue
		}
		s := newStep(RecordMemberIDOnPVC, m.Ordinal)
		s.MemberID = m.ID
		s.UsePeerTLS = m.UsesPeerTLS
		if w.isRefused(s) {
			continue
		}
		if same && v.UsesPeerTLS != m.UsesPeerTLS {
			return stepDecision(opRollingUpdate, m.Ordinal, s, v1alpha1.ReasonPeerURLChanged,
				"recording the new peer URL of member %d on its PVC", m.Ordinal)
		}
		return stepDecision(w.learnerOperation(m.Ordinal), m.Ordinal, s, v1alpha1.ReasonMemberStarted,
			"member %d has started; recording its identity on its PVC", m.Ordinal)
	}
	return nil
}

// learnerOperation returns the operation to report in the status for a member that is joining at ordinal:
// bootstrap, scale-up or member replacement.
func (w *State) learnerOperation(ordinal int) v1alpha1.OperationType {
	switch {
	case w.CurrentOperation.Type == opReplaceMember && w.CurrentOperation.MemberOrdinal == ordinal:
		return opReplaceMember
	case ordinal == 0 && w.StatefulSet.Replicas == 1:
		return opBootstrap
	case ordinal == w.StatefulSet.Replicas-1 || ordinal >= w.StatefulSet.Replicas:
		return opScaleOut
	}
	return opReplaceMember
}

// planLearnerPromotion advances a learner toward promotion, or removes it if it is no longer needed.
func planLearnerPromotion(w *State) *Decision {
	for _, m := range w.Members {
		if m.IsLearner && m.Ordinal >= 0 {
			return w.planLearnerStep(m)
		}
	}
	return nil
}

func (w *State) planLearnerStep(m Member) *Decision {
	op := w.learnerOperation(m.Ordinal)
	p, hasPod := w.PodsByOrdinal[m.Ordinal]
	v, hasVolume := w.VolumesByOrdinal[m.Ordinal]
	if m.Ordinal >= w.Spec.Replicas {
		return stepDecision(opScaleIn, m.Ordinal, removeMemberStep(m), v1alpha1.ReasonLearnerNotNeeded,
			"removing learner %d, which is no longer needed", m.Ordinal)
	}
	if m.Ordinal >= w.StatefulSet.Replicas {
		return stepDecision(op, m.Ordinal, w.applyStatefulSetStep(m.Ordinal+1), v1alpha1.ReasonLearnerAdded,
			"learner %d was added; starting its pod", m.Ordinal)
	}
	if hasPod && v.Terminating && !p.Terminating && m.HasStarted {
		return stepDecision(op, m.Ordinal, removeMemberStep(m), v1alpha1.ReasonVolumeDeleted,
			"%s; removing the learner so that it can rejoin", describeMemberFailure(m.Ordinal, v1alpha1.ReasonVolumeDeleted))
	}
	if hasPod && v.Terminating && !p.Terminating {
		return stepDecision(op, m.Ordinal, newStep(DeletePod, m.Ordinal), v1alpha1.ReasonReleasingVolume,
			"deleting pod %d because its volume is being replaced", m.Ordinal)
	}
	// The StatefulSet controller creates a missing PVC only while it creates the pod, so a pod without a PVC
	// has to be recreated.
	if hasPod && !hasVolume && !p.Terminating && !m.HasStarted && w.Now.After(p.CreatedAt.Add(w.Limits.MissingPVCGracePeriod)) {
		return stepDecision(op, m.Ordinal, newStep(DeletePod, m.Ordinal), v1alpha1.ReasonVolumeMissing,
			"pod %d is waiting for a PVC that does not exist; recreating the pod and its PVC", m.Ordinal)
	}
	// Promote the learner only if its PVC is annotated with its member ID and is not being deleted. Otherwise
	// the new voter could not be brought back after all pods have stopped. A learner that is about to stop would
	// raise the quorum without contributing to it.
	if m.Responsive && m.HasStarted && m.LagEntries <= w.Limits.MaxLagEntries && v.MemberID == m.ID &&
		!w.pvcDeleted(m.Ordinal) && !p.Terminating && !p.EvictionAdmitted {
		s := newStep(PromoteLearner, m.Ordinal)
		s.MemberID = m.ID
		return stepDecision(op, m.Ordinal, s, v1alpha1.ReasonLearnerCaughtUp, "learner %d has caught up; promoting it to voter", m.Ordinal)
	}
	if reason := dataFailureReason(p, v); reason != "" && !m.Responsive && !v.Terminating {
		return w.replaceLearner(op, m, reason)
	}
	return w.awaitLearner(op, m)
}

// replaceLearner replaces a learner whose data is unusable, once the repair grace period has passed. No
// quorum check is needed, because a learner has no vote. A learner that has never started is not removed from
// the cluster; it only gets a new volume, because the unusable data was left by a previous member.
func (w *State) replaceLearner(op v1alpha1.OperationType, m Member, reason string) *Decision {
	p := w.PodsByOrdinal[m.Ordinal]
	v := w.VolumesByOrdinal[m.Ordinal]
	if w.Spec.Repair.ManualOnly {
		return w.waitWithTimeout(op, m.Ordinal, 0, reason, "%s; %s", describeMemberFailure(m.Ordinal, reason), w.manualRepairAdvice(m))
	}
	until := p.ReadyChangedAt.Add(w.repairGracePeriodForReason(reason))
	if earliest := v.CreatedAt.Add(w.Limits.MinRepairInterval); earliest.After(until) {
		until = earliest
	}
	if w.Now.Before(until) {
		return waitDecision(op, m.Ordinal, until, reason, "%s; the member will be replaced if this persists",
			describeMemberFailure(m.Ordinal, reason))
	}
	if _, ok := w.VolumesByOrdinal[m.Ordinal]; !m.HasStarted && ok {
		return stepDecision(op, m.Ordinal, newStep(DeletePVC, m.Ordinal), reason,
			"%s; deleting its PVC because the learner needs an empty volume", describeMemberFailure(m.Ordinal, reason))
	}
	return stepDecision(op, m.Ordinal, removeMemberStep(m), reason, "%s; removing the learner so that it can rejoin",
		describeMemberFailure(m.Ordinal, reason))
}

func (w *State) awaitLearner(op v1alpha1.OperationType, m Member) *Decision {
	p, ok := w.PodsByOrdinal[m.Ordinal]
	switch {
	case !ok:
		return w.waitWithTimeout(op, m.Ordinal, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonPodMissing,
			"waiting for the StatefulSet controller to create pod %d", m.Ordinal)
	case p.Terminating:
		return waitDecision(op, m.Ordinal, p.TerminatingSince.Add(w.Limits.ObjectCreateDeleteTimeout),
			v1alpha1.ReasonPodTerminating, "waiting for pod %d to terminate", m.Ordinal)
	case !m.Responsive && p.PassedStartupProbe: // A member serves no gRPC until it has caught up.
		return waitDecision(op, m.Ordinal, p.CreatedAt.Add(w.Limits.LearnerJoinTimeout), v1alpha1.ReasonLearnerCatchingUp,
			"waiting for learner %d to catch up", m.Ordinal)
	case !m.Responsive:
		return waitDecision(op, m.Ordinal, p.CreatedAt.Add(w.Limits.MemberStartTimeout), v1alpha1.ReasonMemberStarting,
			"learner %d is starting%s", m.Ordinal, p.statusMessageSuffix())
	}
	return waitDecision(op, m.Ordinal, p.CreatedAt.Add(w.Limits.LearnerJoinTimeout), v1alpha1.ReasonLearnerCatchingUp,
		"waiting for learner %d to catch up (%d entries behind)", m.Ordinal, m.LagEntries)
}
