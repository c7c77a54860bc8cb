package cluster

import (
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// AnnotationClusterID is the PVC annotation with the ID of the cluster whose data the volume holds.
const AnnotationClusterID = "metastore.io/cluster-id"

// awaitQuorum blocks all later stages while the membership is unknown. A missing response proves nothing
// about a member, so no member is added or removed.
func awaitQuorum(w *State) *Decision {
	if w.MembershipKnown {
		return nil
	}
	if w.ClusterIDMismatchDetected {
		return w.waitWithTimeout(opAwaitQuorum, -1, time.Minute, v1alpha1.ReasonClusterIDMismatch,
			"no changes are made because the responding members belong to cluster %x, but the volumes belong to a different cluster; "+
				"check what the members' DNS names resolve to, "+
				"or remove the annotation %s from the PVCs if you replaced the data yourself", w.ClusterID, AnnotationClusterID)
	}
	if w.isRestoredMemberStartingOrServing() {
		return w.awaitRestoredMember()
	}
	if !w.Bootstrapped {
		return w.awaitFirstMember()
	}
	ready := 0
	ordinals := sortedOrdinals(w.PodsByOrdinal)
	for _, ordinal := range ordinals {
		p := w.PodsByOrdinal[ordinal]
		if d := dataFailureReason(p, w.VolumesByOrdinal[ordinal]); d != "" && w.StatefulSet.Replicas == 1 {
			return w.waitWithTimeout(opAwaitQuorum, ordinal, 0, d,
				"%s, and there is no other member to replicate from; restore a backup, or recover the volume",
				describeMemberFailure(ordinal, d))
		}
		if p.Ready {
			ready++
		}
	}
	if d := w.beginQuorumRecovery(); d != nil {
		return d
	}
	if ready >= quorumSize(max(1, len(ordinals))) {
		return w.waitWithTimeout(opAwaitQuorum, -1, time.Minute, v1alpha1.ReasonMembersUnreachable,
			"%d pods are ready, but the operator cannot reach any member, so no changes are made; "+
				"check that the operator can connect to the client port", ready)
	}
	return w.waitWithTimeout(opAwaitQuorum, -1, w.Limits.MemberStartTimeout, v1alpha1.ReasonQuorumLost,
		"quorum is lost: %d of %d pods are ready; bring the other members back%s", ready, w.StatefulSet.Replicas,
		w.staleRecoveryApprovalHint())
}

// awaitFirstMember waits for the first member of a new cluster to serve.
func (w *State) awaitFirstMember() *Decision {
	p, ok := w.PodsByOrdinal[0]
	if !ok {
		return w.waitWithTimeout(opBootstrap, 0, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonPodMissing,
			"waiting for the StatefulSet controller to create pod 0")
	}
	if cause := dataFailureReason(p, w.VolumesByOrdinal[0]); cause != "" {
		return w.waitWithTimeout(opBootstrap, 0, 0, cause, "%s; this cluster was never bootstrapped: if the data on that volume is "+
			"not needed, delete its PVC and then its pod", describeMemberFailure(0, cause))
	}
	if cause := startFailureReason(p); cause != "" {
		return w.waitWithTimeout(opBootstrap, 0, w.Limits.MemberStartTimeout, cause, "%s", describeMemberFailure(0, cause))
	}
	return waitDecision(opBootstrap, 0, p.CreatedAt.Add(w.Limits.MemberStartTimeout), v1alpha1.ReasonMemberStarting,
		"the first member is starting%s", p.statusMessageSuffix())
}

// statusMessageSuffix returns text that describes the state of the pod's container, to be appended to a
// status message. It includes the kubelet's reason if the container is not running.
func (p Pod) statusMessageSuffix() string {
	switch {
	case p.WaitingReason != "":
		return ": " + p.WaitingReason
	case p.Running:
		return "; its container is running"
	}
	return ""
}

// reportUnmanagedMembers reports members that the operator did not add. They are never removed and keep their
// vote. The cluster is not scaled while one exists, because the operator cannot tell whether it is healthy.
func reportUnmanagedMembers(w *State, blocked *[]SpecProblem) *stageResult {
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			*blocked = append(*blocked,
				SpecProblem{Reason: v1alpha1.ReasonUnmanagedMember, Message: "the cluster has a member that does not belong to " +
					"any of its pods; " + w.unmanagedMemberAdvice(m)})
			break
		}
	}
	return nil
}

// unmanagedMemberAdvice advises removing m, unless it may be running in a pod that the operator could not match to it.
func (w *State) unmanagedMemberAdvice(m Member) string {
	for ordinal := range w.PodsByOrdinal {
		if !slices.ContainsFunc(w.Members, func(other Member) bool { return other.Ordinal == ordinal }) {
			return "a pod has no member either, so check the peer URLs: " + w.CtlCommand + " member list"
		}
	}
	return "if it is not needed, remove it: " + w.removeCommand(m)
}
