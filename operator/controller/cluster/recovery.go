package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// annotationQuorumRecovery records on the survivor's PVC the quorum recovery that has started from its data,
// in the format of status.recovery. Unlike the status, it survives deletion of the MetaStoreCluster.
const annotationRecovery = "metastore.io/recovery"

// IsRecoveringQuorum reports whether a quorum recovery from the data on a PVC is in progress.
func IsRecovering(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Annotations[annotationRecovery] != ""
}

// fillRecoveryState adds the state needed for a quorum recovery to the planner's input.
func (o *observation) fillRecoveryState() {
	w := &o.state
	requests := o.completedRequests()
	w.RecoveryApproved, w.NextApproval = RecoveryApproved(o.cluster, requests), NextApproval(o.cluster, requests)
	w.ApprovalUsed = slices.Contains(requests, ApprovalRequest(o.cluster.Annotations[v1alpha1.AnnotationRecoverQuorum]))
	w.Survivors = map[int]plan.Survivor{}
	for ordinal := range o.pods {
		s, ok := o.status(ordinal)
		recorded := w.Volumes[ordinal].Member
		if !ok || s.Learner || recorded != 0 && (recorded != plan.MemberID(s.ID) || w.Volumes[ordinal].Cluster != s.ClusterID) {
			continue
		}
		survivor := plan.Survivor{
			Member: plan.MemberID(s.ID), LogTerm: s.LogTerm, LogIndex: s.LogIndex, CommitIndex: s.RaftIndex,
		}
		if s.GroupLogs != nil {
			survivor.OtherLogs = map[int]plan.LogEnd{}
		}
		for group, end := range s.GroupLogs {
			survivor.OtherLogs[group] = plan.LogEnd(end)
		}
		w.Survivors[ordinal] = survivor
	}
	if ordinal, r := o.activeRecovery(); r != nil {
		w.Recovery = &plan.Recovery{Ordinal: ordinal, ID: r.Word}
	}
	for _, e := range o.existingMemberConfigs() {
		if e.RecoveryID != "" {
			w.ConfiguredRecoveryID = e.RecoveryID
		}
	}
}

// activeQuorumRecovery reads the recovery in progress from the survivor's PVC. r is nil if there is none.
func (o *observation) activeRecovery() (ordinal int, r *v1alpha1.RecoveryStatus) {
	for _, ordinal := range ordinals(o.pvcs) {
		text, ok := o.pvcs[ordinal].Annotations[annotationRecovery]
		if !ok {
			continue
		}
		r := &v1alpha1.RecoveryStatus{}
		if err := json.Unmarshal([]byte(text), r); err != nil || r.Word == "" {
			continue // not written by the operator
		}
		return ordinal, r
	}
	return 0, nil
}

// lostQuorumStatus returns status.lostQuorum, which is nil unless a cluster that should be serving has no
// quorum.
func (o *observation) lostQuorumStatus() *v1alpha1.LostQuorumStatus {
	if reason := o.available().Reason; reason != plan.ReasonQuorumLost && reason != plan.ReasonDataLost {
		return nil
	}
	r := o.state.AssessQuorumLoss()
	s := &v1alpha1.LostQuorumStatus{Members: int32(r.Members), Lost: int32(r.Lost), Silent: int32(r.Unresponsive)}
	if r.Survivor >= 0 {
		s.Survivor = resources.PodName(o.cluster.Name, r.Survivor)
	}
	return s
}

// recoveryStatus returns the recovery in progress, or else the previous one.
func (o *observation) recoveryStatus() *v1alpha1.RecoveryStatus {
	if _, r := o.activeRecovery(); r != nil {
		return r
	}
	return o.cluster.Status.Recovery.DeepCopy()
}

// startQuorumRecoveryPatch returns the patch that starts a recovery by recording on the survivor's PVC why
// that member was chosen.
func (o *observation) survivorPatch(s plan.Step) (map[string]any, error) {
	survivor := o.state.Survivors[s.Ordinal]
	r := v1alpha1.RecoveryStatus{
		Survivor: resources.PodName(o.cluster.Name, s.Ordinal), Word: survivor.RecoveryID(),
		AllowedBy: "Spec", StartedAt: metav1.NewTime(o.now.Truncate(1e9)),
	}
	if o.state.RecoveryApproved {
		r.AllowedBy = "Annotation"
	}
	for _, c := range plan.Candidates(o.state) {
		r.Candidates = append(r.Candidates, v1alpha1.RecoveryCandidate{
			Member: resources.PodName(o.cluster.Name, c.Ordinal), Answers: c.Responsive, Finding: c.LossReason,
			LogTerm: int64(c.LogTerm), LogIndex: int64(c.LogIndex), CommittedIndex: int64(c.CommitIndex),
		})
	}
	text, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode the recovery annotation: %w", err)
	}
	return kube.AnnotationPatch(annotationRecovery, string(text)), nil
}

// removeRecoveryApproval removes the annotation that approves a quorum recovery, which is valid only once. A
// GitOps tool may restore the annotation, so its value is first recorded as used on the PVC of a responding
// member, and later copied to the other PVCs. Apart from finalizers and the status, this annotation is the
// only part of a MetaStoreCluster that the operator modifies.
func (r *Reconciler) dropApproval(ctx context.Context, o *observation) error {
	i := slices.IndexFunc(o.state.Members, func(m plan.Member) bool {
		return m.Responsive && o.pvcs[m.Ordinal] != nil && !o.state.Volumes[m.Ordinal].Terminating
	})
	if i >= 0 {
		annotations := map[string]any{}
		RecordRequests(annotations, append(o.completedRequests(), ApprovalRequest(o.cluster.Annotations[v1alpha1.AnnotationRecoverQuorum])))
		if err := r.patchPVC(ctx, o.pvcs[o.state.Members[i].Ordinal], map[string]any{"metadata": map[string]any{"annotations": annotations}}); err != nil {
			return err
		}
	}
	body, err := json.Marshal(kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, nil))
	if err != nil {
		return err
	}
	err = r.Client.Patch(ctx, o.cluster.DeepCopy(), client.RawPatch("application/merge-patch+json", body), client.FieldOwner(resources.FieldManager))
	return client.IgnoreNotFound(err)
}
