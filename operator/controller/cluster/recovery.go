package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// fillQuorumRecoveryState adds the state needed for a quorum recovery to the planner's input.
func (o *observedCluster) fillQuorumRecoveryState() {
	w := &o.plannerState
	requests := o.completedRequestIDs()
	w.QuorumRecoveryApproved = completed.IsQuorumRecoveryApproved(o.cluster, requests)
	w.NextRecoveryApprovalValue = completed.UnusedQuorumRecoveryApproval(o.cluster, requests)
	w.QuorumRecoveryApprovalUsed = slices.Contains(requests,
		completed.QuorumRecoveryApprovalID(o.cluster.Annotations[v1alpha1.AnnotationRecoverQuorum]))
	w.SurvivorsByOrdinal = map[int]plan.SurvivorRaftState{}
	for ordinal := range o.podsByOrdinal {
		s, ok := o.reportedMemberStatus(ordinal)
		if !ok || s.IsLearner {
			continue
		}
		volume := w.VolumesByOrdinal[ordinal]
		matchesVolume := volume.MemberID == plan.MemberID(s.ID) && volume.ClusterID == s.ClusterID
		if volume.MemberID != 0 && !matchesVolume {
			continue
		}
		survivor := plan.SurvivorRaftState{
			MemberID: plan.MemberID(s.ID), LastLogTerm: s.LastLogTerm, LastLogIndex: s.LastLogIndex, CommitIndex: s.RaftIndex,
		}
		if s.LastLogEntryByGroup != nil {
			survivor.LastEntryByGroupID = map[int]plan.RaftLogPosition{}
		}
		for group, end := range s.LastLogEntryByGroup {
			survivor.LastEntryByGroupID[group] = plan.RaftLogPosition(end)
		}
		w.SurvivorsByOrdinal[ordinal] = survivor
	}
	if ordinal, r := o.activeQuorumRecovery(); r != nil {
		w.ActiveRecovery = &plan.QuorumRecovery{SurvivorOrdinal: ordinal, ID: r.Word}
	}
	for _, e := range o.existingMemberConfigs() {
		if e.QuorumRecoveryID != "" {
			w.RecoveryIDInConfigMap = e.QuorumRecoveryID
		}
	}
}

// activeQuorumRecovery returns the quorum recovery in progress, and the pod ordinal of the surviving member
// whose PVC records it. r is nil if there is none.
func (o *observedCluster) activeQuorumRecovery() (ordinal int, r *v1alpha1.RecoveryStatus) {
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		text, ok := o.pvcsByOrdinal[ordinal].Annotations[memberpvc.AnnotationQuorumRecovery]
		if !ok {
			continue
		}
		r := &v1alpha1.RecoveryStatus{}
		if err := json.Unmarshal([]byte(text), r); err != nil || r.Word == "" {
			continue // ignore a malformed annotation, which the operator cannot have written
		}
		return ordinal, r
	}
	return 0, nil
}

// lostQuorumStatus returns status.lostQuorum, which is nil unless a cluster that should be serving has no
// quorum.
func (o *observedCluster) lostQuorumStatus() *v1alpha1.LostQuorumStatus {
	if reason := o.availableCondition().Reason; reason != v1alpha1.ReasonQuorumLost && reason != v1alpha1.ReasonDataLost {
		return nil
	}
	r := o.plannerState.AssessQuorumLoss()
	s := &v1alpha1.LostQuorumStatus{Members: int32(r.MemberCount), Lost: int32(r.LostMemberCount), Silent: int32(r.UnresponsiveMemberCount)}
	if r.SurvivorOrdinal >= 0 {
		s.Survivor = resources.PodName(o.cluster.Name, r.SurvivorOrdinal)
	}
	return s
}

// recoveryStatus returns status.recovery: the quorum recovery in progress, or else the last one.
func (o *observedCluster) recoveryStatus() *v1alpha1.RecoveryStatus {
	if _, r := o.activeQuorumRecovery(); r != nil {
		return r
	}
	return o.cluster.Status.Recovery.DeepCopy()
}

// startQuorumRecoveryPatch returns the patch that starts a quorum recovery. It annotates the PVC of the
// surviving member from which the new cluster is forced, and records why that member was chosen.
func (o *observedCluster) startQuorumRecoveryPatch(s plan.Step) (map[string]any, error) {
	survivor := o.plannerState.SurvivorsByOrdinal[s.PodOrdinal]
	r := v1alpha1.RecoveryStatus{
		Survivor: resources.PodName(o.cluster.Name, s.PodOrdinal), Word: survivor.RecoveryID(),
		AllowedBy: "Spec", StartedAt: metav1.NewTime(o.now.Truncate(1e9)),
	}
	if o.plannerState.QuorumRecoveryApproved {
		r.AllowedBy = "Annotation"
	}
	for _, c := range plan.RecoveryCandidates(o.plannerState) {
		r.Candidates = append(r.Candidates, v1alpha1.RecoveryCandidate{
			Member: resources.PodName(o.cluster.Name, c.Ordinal), Answers: c.Responsive, Finding: c.MemberLostReason,
			LogTerm: int64(c.LastLogTerm), LogIndex: int64(c.LastLogIndex), CommittedIndex: int64(c.CommitIndex),
		})
	}
	text, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode the recovery annotation: %w", err)
	}
	return kube.AnnotationPatch(memberpvc.AnnotationQuorumRecovery, string(text)), nil
}

// removeQuorumRecoveryApproval removes the single-use annotation with which the user approved a quorum recovery. It
// first records the annotation's value as used on a member's PVC, so that the approval has no effect if a
// GitOps tool adds it again. Later steps copy that record to the other PVCs. The operator modifies no other
// part of a MetaStoreCluster, except for finalizers and the status.
func (r *Reconciler) removeQuorumRecoveryApproval(ctx context.Context, o *observedCluster) error {
	i := slices.IndexFunc(o.plannerState.Members, func(m plan.Member) bool {
		return m.Responsive && o.pvcsByOrdinal[m.Ordinal] != nil && !o.plannerState.VolumesByOrdinal[m.Ordinal].Terminating
	})
	if i >= 0 {
		annotations := map[string]any{}
		completed.Annotate(annotations,
			append(o.completedRequestIDs(), completed.QuorumRecoveryApprovalID(o.cluster.Annotations[v1alpha1.AnnotationRecoverQuorum])))
		if err := r.patchPVC(ctx, o.pvcsByOrdinal[o.plannerState.Members[i].Ordinal],
			map[string]any{"metadata": map[string]any{"annotations": annotations}}); err != nil {
			return err
		}
	}
	body, err := json.Marshal(kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, nil))
	if err != nil {
		return err
	}
	err = r.Client.Patch(ctx, o.cluster.DeepCopy(), client.RawPatch("application/merge-patch+json", body),
		client.FieldOwner(resources.FieldManager))
	return client.IgnoreNotFound(err)
}
