package cluster

import "metastore.io/metastore/api/v1alpha1"

// ordinalsWithoutMember handles ordinals of the StatefulSet that have no member.
//
// The highest one, if it is beyond the wanted size, belongs to a scale-in: the
// StatefulSet shrinks. At any other ordinal the member was removed to be replaced.
// Its volume holds the data of an identity that must never come back, so the claim
// is deleted first, then the pod that still uses it. Only then does the ordinal get
// a new member: otherwise the old pod could join in its name, with a volume that is
// about to be deleted.
func ordinalsWithoutMember(w *World) *Decision {
	top := w.StatefulSet.Replicas - 1
	if _, ok := w.member(top); !ok && top >= w.Spec.Replicas && top > 0 {
		return act(scaleIn, top, applySet(top), "MemberRemoved", "member %d has left the cluster; its pod is deleted", top)
	}
	for ordinal := range min(w.StatefulSet.Replicas, w.Spec.Replicas) {
		if _, ok := w.member(ordinal); ok {
			continue
		}
		if other, ok := w.joiningLearner(); ok && other.Ordinal >= 0 {
			continue // one change at a time: that learner first
		}
		if d := w.clearOrdinal(ordinal); d != nil {
			return d
		}
		return act(replace, ordinal, w.addLearner(ordinal), "MemberRemoved",
			"ordinal %d gets a new member in place of the removed one", ordinal)
	}
	return nil
}

func (w *World) addLearner(ordinal int) Step {
	s := step(AddLearner, ordinal)
	s.PeerTLS = wantPeerTLS(w)
	return s
}

// clearOrdinal deletes the volume of an ordinal that has no member, and its pod.
func (w *World) clearOrdinal(ordinal int) *Decision {
	v, hasVolume := w.Volumes[ordinal]
	p, hasPod := w.Pods[ordinal]
	switch {
	case hasVolume && !v.Terminating:
		return act(replace, ordinal, step(DeleteVolume, ordinal), "MemberRemoved",
			"the volume of ordinal %d holds a removed member's data and is deleted", ordinal)
	case hasPod && p.Terminating && (p.NodeDown || p.NodeGone):
		return act(replace, ordinal, step(ForceDeletePod, ordinal), ReasonNodeLost,
			"pod %d cannot end, since its node does not respond, and its member was removed; the pod is deleted by force", ordinal)
	case hasVolume && hasPod && !p.Terminating:
		return act(replace, ordinal, step(DeletePod, ordinal), "VolumeGivenUp",
			"pod %d is deleted, since it uses the volume that is being replaced", ordinal)
	}
	return nil
}

// volumesWithoutMember deletes the volumes of members that a scale-in has removed.
// No member may ever start from such data again, and a later member at the same
// ordinal needs an empty volume. Claims without a recorded member are left alone.
func volumesWithoutMember(w *World) *Decision {
	for _, ordinal := range sorted(w.Volumes) {
		v := w.Volumes[ordinal]
		if _, ok := w.member(ordinal); ok || ordinal < w.StatefulSet.Replicas || v.Terminating || v.Member == 0 {
			continue
		}
		return act(scaleIn, ordinal, step(DeleteVolume, ordinal), "MemberRemoved",
			"the volume of ordinal %d holds a removed member's data and is deleted", ordinal)
	}
	return nil
}

// memberRecords writes each member's ID to its claim, where it outlives the status
// and the cluster object.
func memberRecords(w *World) *Decision {
	for _, m := range w.Members {
		v, ok := w.Volumes[m.Ordinal]
		same := v.Member == m.ID && v.Cluster == w.ClusterID
		if !ok || !m.Answers || v.Terminating || same && v.PeerTLS == m.PeerTLS && !v.OtherToken && !v.LacksRequests {
			continue
		}
		s := step(RecordMember, m.Ordinal)
		s.Member, s.PeerTLS = m.ID, m.PeerTLS
		if same && v.PeerTLS != m.PeerTLS {
			return act(rolling, m.Ordinal, s, urlChanged, "member %d has another peer URL; that is recorded at its volume", m.Ordinal)
		}
		return act(w.learnerOperation(m.Ordinal), m.Ordinal, s, "MemberStarted", "member %d serves; its identity is recorded at its volume", m.Ordinal)
	}
	return nil
}

// learnerOperation is the operation that the learner of an ordinal belongs to.
func (w *World) learnerOperation(ordinal int) v1alpha1.OperationType {
	switch {
	case w.Operation.Type == replace && w.Operation.Ordinal == ordinal:
		return replace
	case ordinal == 0 && w.StatefulSet.Replicas == 1:
		return bootstrap
	case ordinal == w.StatefulSet.Replicas-1 || ordinal >= w.StatefulSet.Replicas:
		return scaleOut
	}
	return replace
}

// learners brings a learner to its vote, or removes it if it is not wanted any more.
func learners(w *World) *Decision {
	for _, m := range w.Members {
		if m.Learner && m.Ordinal >= 0 {
			return w.advanceLearner(m)
		}
	}
	return nil
}

func (w *World) advanceLearner(m Member) *Decision {
	op := w.learnerOperation(m.Ordinal)
	p, hasPod := w.Pods[m.Ordinal]
	v, hasVolume := w.Volumes[m.Ordinal]
	if m.Ordinal >= w.Spec.Replicas {
		return act(scaleIn, m.Ordinal, removal(m), "NotWanted", "learner %d is not wanted any more; it is removed", m.Ordinal)
	}
	if m.Ordinal >= w.StatefulSet.Replicas {
		return act(op, m.Ordinal, applySet(m.Ordinal+1), "LearnerAdded", "learner %d has been added; its pod can start", m.Ordinal)
	}
	if hasPod && v.Terminating && !p.Terminating && m.Started {
		return act(op, m.Ordinal, removal(m), ReasonVolumeDeleted, "%s; the learner joins afresh", explain(m.Ordinal, ReasonVolumeDeleted))
	}
	if hasPod && v.Terminating && !p.Terminating {
		return act(op, m.Ordinal, step(DeletePod, m.Ordinal), "VolumeGivenUp",
			"pod %d is deleted, since it uses the volume that is being replaced", m.Ordinal)
	}
	// The StatefulSet controller makes a claim before its pod and never afterwards.
	if hasPod && !hasVolume && !p.Terminating && !m.Started && w.Now.After(p.CreatedAt.Add(w.Limits.ClaimGrace)) {
		return act(op, m.Ordinal, step(DeletePod, m.Ordinal), "VolumeMissing",
			"pod %d waits for a claim that does not exist; the pod is recreated, and its claim with it", m.Ordinal)
	}
	// Only a recorded volume that stays brings a voter back after all pods have stopped.
	if m.Answers && m.Started && m.Lag <= w.Limits.MaxLag && v.Member == m.ID && !w.claimDeleted(m.Ordinal) {
		s := step(Promote, m.Ordinal)
		s.Member = m.ID
		return act(op, m.Ordinal, s, "CaughtUp", "learner %d has caught up; it becomes a voter", m.Ordinal)
	}
	if reason := dataFailure(p, v); reason != "" && !m.Answers && !v.Terminating {
		return w.replaceLearner(op, m, reason)
	}
	return w.awaitLearner(op, m)
}

// replaceLearner starts a learner afresh. It has no vote, so the only condition is
// that it has been failing for long enough. A learner that has never started keeps
// its place in the membership: the data on its volume cannot be its own, so only the
// volume is replaced. (Its pod may still show the exit code of the member before
// it.)
func (w *World) replaceLearner(op v1alpha1.OperationType, m Member, reason string) *Decision {
	p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
	if w.Spec.Repair.Manual {
		return w.waitSinceReported(op, m.Ordinal, 0, reason, "%s; %s", explain(m.Ordinal, reason), byHand)
	}
	until := p.ReadyChangedAt.Add(w.repairGrace(reason))
	if again := v.CreatedAt.Add(w.Limits.RepairInterval); again.After(until) {
		until = again
	}
	if w.Now.Before(until) {
		return wait(op, m.Ordinal, until, reason, "%s; it is replaced if that does not change", explain(m.Ordinal, reason))
	}
	if _, ok := w.Volumes[m.Ordinal]; !m.Started && ok {
		return act(op, m.Ordinal, step(DeleteVolume, m.Ordinal), reason, "%s; it needs an empty volume", explain(m.Ordinal, reason))
	}
	return act(op, m.Ordinal, removal(m), reason, "%s; it joins afresh", explain(m.Ordinal, reason))
}

func (w *World) awaitLearner(op v1alpha1.OperationType, m Member) *Decision {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case !ok:
		return w.waitSinceReported(op, m.Ordinal, w.Limits.ObjectTimeout, "PodMissing",
			"the StatefulSet controller has not made pod %d yet", m.Ordinal)
	case p.Terminating:
		return wait(op, m.Ordinal, p.TerminatingAt.Add(w.Limits.ObjectTimeout), "PodTerminating", "pod %d is being deleted", m.Ordinal)
	case !m.Answers:
		return wait(op, m.Ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting, "learner %d is starting%s", m.Ordinal, p.because())
	}
	return wait(op, m.Ordinal, p.CreatedAt.Add(w.Limits.JoinTimeout), "CatchingUp", "learner %d is %d entries behind", m.Ordinal, m.Lag)
}
