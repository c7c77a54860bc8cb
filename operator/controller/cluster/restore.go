package cluster

import (
	"context"
	"maps"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// fillRestoreState adds the restore in progress to the planner's input. It also marks the PVCs whose cluster
// token (initial-cluster-token) differs from the current one; each restore assigns a new token.
func (r *Reconciler) fillRestoreState(ctx context.Context, o *observedCluster) error {
	w := &o.plannerState
	w.HighestRevision = o.memberResponses.HighestRevision()
	if b := o.cluster.Spec.Bootstrap; b != nil {
		w.Spec.BootstrapRestoreName = b.Restore
	}
	if m := memberpvc.ParseRestoreProgressAnnotation(o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal]); m != nil {
		w.ActiveRestore = &plan.ActiveRestore{Name: m.RestoreName, Phase: m.Phase, PreRestoreRevision: m.PreRestoreRevision}
		restoreObj, err := kube.GetOrNil(ctx, o.reader, o.cluster, m.RestoreName, &v1alpha1.MetaStoreRestore{})
		if err != nil {
			return err
		}
		w.ActiveRestore.RestoreObjectDeleted = restoreObj == nil || string(restoreObj.UID) != m.RestoreUID
	}
	w.DiscardResponsesFromOtherClusters()
	w.Bootstrapped = o.isBootstrapped()
	token := o.clusterToken()
	w.DataComesFromRestore = isClusterTokenFromRestore(nil, token)
	if w.Spec.BootstrapRestoreName != "" && w.ActiveRestore == nil {
		if err := r.fillBootstrapState(ctx, o, token); err != nil {
			return err
		}
	}
	requests := o.completedRequestIDs()
	for ordinal, v := range w.VolumesByOrdinal {
		v.RestoreHistoryIncomplete = completed.PVCMissesRequestIDs(o.pvcsByOrdinal[ordinal], requests)
		v.ClusterTokenDiffers = token != "" && o.pvcsByOrdinal[ordinal].Annotations[resources.AnnotationClusterToken] != token
		w.VolumesByOrdinal[ordinal] = v
	}
	return nil
}

// fillBootstrapState adds the state of the restore in spec.bootstrap to the planner's input.
func (r *Reconciler) fillBootstrapState(ctx context.Context, o *observedCluster, token string) error {
	w := &o.plannerState
	restoreObj, err := kube.GetOrNil(ctx, o.reader, o.cluster, w.Spec.BootstrapRestoreName, &v1alpha1.MetaStoreRestore{})
	if err != nil {
		return err
	}
	if restoreObj != nil && isClusterTokenFromRestore(restoreObj, token) {
		o.bootstrapRestoreID = completed.RestoreRequestIDs(restoreObj)[0]
	}
	if o.cluster.Status.ClusterID != "" {
		return nil
	}
	if restoreObj != nil && meta.IsStatusConditionTrue(restoreObj.Status.Conditions, v1alpha1.ConditionFailed) {
		w.BootstrapRestoreError = meta.FindStatusCondition(restoreObj.Status.Conditions, v1alpha1.ConditionFailed).Message
	}
	restoreRecorded := restoreObj != nil && completed.ContainsRestore(o.completedRequestIDs(), restoreObj)
	restored := isClusterTokenFromRestore(restoreObj, token) || restoreRecorded
	w.HasPreviousClusterData = w.Bootstrapped && !restored
	return nil
}

// isClusterTokenFromRestore reports whether an initial-cluster-token was assigned by restore r, or by any restore
// if r is nil. The length tells them apart: a restore assigns a token of two UIDs, while a cluster that
// started empty uses a single UID.
func isClusterTokenFromRestore(r *v1alpha1.MetaStoreRestore, token string) bool {
	if r == nil {
		return len(token) > len("00000000-0000-0000-0000-000000000000")
	}
	return strings.HasSuffix(token, "-"+string(r.UID))
}

// restoreHasWrittenData reports whether a restore has progressed far enough that the first member's volume holds
// the restored data.
func restoreHasWrittenData(m *restore.ProgressMarker) bool {
	if m == nil {
		return false
	}
	return m.Phase == plan.RestoreStarting || m.Phase == plan.RestoreServing
}

// clusterToken returns the initial-cluster-token that identifies the members' data. It takes the token from
// the first of these sources that has one:
//   - a restore that has written its data
//   - the lowest-numbered PVC with a member ID
//   - the first member's PVC, or the volume claim template
//   - the members' ConfigMap
//
// A new cluster uses its UID. The result is empty if the cluster was recreated on PVCs from an operator
// version that did not record tokens. Members then skip the token check.
func (o *observedCluster) clusterToken() string {
	first := o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal]
	if m := memberpvc.ParseRestoreProgressAnnotation(first); restoreHasWrittenData(m) {
		return m.ClusterToken
	}
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		c := o.pvcsByOrdinal[ordinal]
		if t := c.Annotations[resources.AnnotationClusterToken]; t != "" && c.Annotations[annotationMemberID] != "" &&
			c.DeletionTimestamp == nil {
			return t
		}
	}
	if t := o.clusterTokenFromFirstPVC(); t != "" {
		return t
	}
	switch {
	case first != nil && first.DeletionTimestamp == nil && first.CreationTimestamp.Before(&o.cluster.CreationTimestamp):
		return "" // the PVC was left by a deleted MetaStoreCluster, so the initial-cluster-token of its data is unknown
	case o.configMap != nil:
		return resources.ClusterTokenInConfigMap(o.configMap)
	case o.plannerState.Bootstrapped:
		return ""
	}
	return string(o.cluster.UID)
}

// clusterTokenFromFirstPVC returns the initial-cluster-token in the annotations of the first member's PVC. If
// that PVC is missing or terminating, the token is read from the StatefulSet's volume claim template.
func (o *observedCluster) clusterTokenFromFirstPVC() string {
	if c := o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal]; c != nil && c.DeletionTimestamp == nil {
		return c.Annotations[resources.AnnotationClusterToken]
	}
	if o.statefulSet != nil {
		for _, t := range o.statefulSet.Spec.VolumeClaimTemplates {
			if t.Name == resources.DataVolumeName {
				return t.Annotations[resources.AnnotationClusterToken]
			}
		}
	}
	return ""
}

// acknowledgeRestorePhase tells the restore controller that the members have stopped, or that the restored
// member is serving, by updating the restore annotation on the first member's PVC.
func (r *Reconciler) acknowledgeRestorePhase(ctx context.Context, o *observedCluster, s plan.Step) error {
	pvc := o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal]
	m := memberpvc.ParseRestoreProgressAnnotation(pvc)
	if m == nil {
		return kube.ErrStaleObservation
	}
	m.PhaseStartedAt = o.now
	m.Phase = plan.RestoreStopped
	if s.Action == plan.MarkRestoreServing {
		m.Phase = plan.RestoreServing
	}
	patch, err := memberpvc.RestoreProgressPatch(pvc, *m)
	if err != nil {
		return err
	}
	if s.MemberID != 0 {
		// Also record the member ID and the new initial-cluster-token on the first member's PVC. After the
		// restore, the operator reads the token from the first PVC that has a member ID. That must be this
		// PVC, because the others may still have the old token.
		maps.Copy(patch["metadata"].(map[string]any)["annotations"].(map[string]any), memberIdentityAnnotations(o, s, pvc))
	}
	return r.patchPVC(ctx, pvc, patch)
}
