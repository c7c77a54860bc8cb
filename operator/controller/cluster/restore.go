package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// FirstMemberOrdinal is the ordinal of the member whose volume a restore writes. The cluster controller and
// the restore controller alternately record their progress on its PVC.
const FirstMemberOrdinal = 0

// ReadRestoreMarker reads the restore annotation from the first member's PVC. It returns nil if there is
// none.
func ReadRestoreMarker(pvc *corev1.PersistentVolumeClaim) *restore.ProgressMarker {
	text, ok := "", false
	if pvc != nil {
		text, ok = pvc.Annotations[plan.AnnotationRestore]
	}
	m := &restore.ProgressMarker{}
	if !ok || json.Unmarshal([]byte(text), m) != nil || m.RestoreUID == "" {
		return nil // not written by the operator
	}
	return m
}

// RestoreMarkerPatch returns a patch that writes the restore annotation to the first member's PVC. The patch
// fails if the PVC has changed since it was observed, because two controllers write the annotation.
func RestoreMarkerPatch(pvc *corev1.PersistentVolumeClaim, m restore.ProgressMarker) (map[string]any, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode the restore annotation for PVC %s: %w", pvc.Name, err)
	}
	patch := kube.AnnotationPatch(plan.AnnotationRestore, string(text))
	patch["metadata"].(map[string]any)["resourceVersion"] = pvc.ResourceVersion
	return patch, nil
}

// fillRestoreState adds the restore in progress to the planner's input, along with the state derived from the
// cluster token, which a restore changes.
func (r *Reconciler) fillRestoreState(ctx context.Context, o *observedCluster) error {
	w := &o.plannerState
	w.HighestRevision = o.memberResponses.HighestRevision()
	if b := o.cluster.Spec.Bootstrap; b != nil {
		w.Spec.BootstrapRestoreName = b.Restore
	}
	if m := ReadRestoreMarker(o.pvcsByOrdinal[FirstMemberOrdinal]); m != nil {
		w.ActiveRestore = &plan.ActiveRestore{Name: m.RestoreName, Phase: m.Phase, PreRestoreRevision: m.PreRestoreRevision}
		restoreObj, err := kube.GetOrNil(ctx, o.reader, o.cluster, m.RestoreName, &v1alpha1.MetaStoreRestore{})
		if err != nil {
			return err
		}
		w.ActiveRestore.RestoreObjectDeleted = restoreObj == nil || string(restoreObj.UID) != m.RestoreUID
	}
	w.DropOtherClusterResponses()
	w.Bootstrapped = o.isBootstrapped()
	token := o.clusterToken()
	w.DataComesFromRestore = tokenComesFromRestore(nil, token)
	if w.Spec.BootstrapRestoreName != "" && w.ActiveRestore == nil {
		if err := r.fillBootstrapState(ctx, o, token); err != nil {
			return err
		}
	}
	requests := o.completedRequestIDs()
	for ordinal, v := range w.VolumesByOrdinal {
		v.LacksCompletedRequestIDs = pvcLacksRequestIDs(o.pvcsByOrdinal[ordinal], requests)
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
	if restoreObj != nil && tokenComesFromRestore(restoreObj, token) {
		o.bootstrapRestoreRequestID = RestoreRequestID(restoreObj)
	}
	if o.cluster.Status.ClusterID != "" {
		return nil
	}
	if restoreObj != nil && meta.IsStatusConditionTrue(restoreObj.Status.Conditions, v1alpha1.ConditionFailed) {
		w.BootstrapRestoreError = meta.FindStatusCondition(restoreObj.Status.Conditions, v1alpha1.ConditionFailed).Message
	}
	restored := tokenComesFromRestore(restoreObj, token) || restoreObj != nil && slices.Contains(o.completedRequestIDs(), RestoreRequestID(restoreObj))
	w.HasPreviousClusterData = w.Bootstrapped && !restored
	return nil
}

// RestoredClusterToken returns the cluster token for the data that r restores into c. It differs from the
// token of any earlier data and of any other restore.
func RestoredClusterToken(c *v1alpha1.MetaStoreCluster, r *v1alpha1.MetaStoreRestore) string {
	return string(c.UID) + "-" + string(r.UID)
}

// tokenComesFromRestore reports whether the data with the given cluster token comes from restore r, or from
// any restore if r is nil. The latter shows in the token's length: RestoredClusterToken contains two UIDs,
// and the token of a cluster that started empty contains one.
func tokenComesFromRestore(r *v1alpha1.MetaStoreRestore, token string) bool {
	if r == nil {
		return len(token) > len("00000000-0000-0000-0000-000000000000")
	}
	return strings.HasSuffix(token, "-"+string(r.UID))
}

// holdsRestoredData reports whether the first member's volume holds the restored data.
func holdsRestoredData(m *restore.ProgressMarker) bool {
	return m != nil && (m.Phase == plan.RestoreStarting || m.Phase == plan.RestoreServing)
}

// clusterToken returns the cluster token of the members' data. It takes the first token it finds in: the
// restored data, the lowest ordinal whose member has served, the first member's original volume, and the
// ConfigMap. The result is empty if the volumes come from a version that did not record tokens and their
// MetaStoreCluster is gone. Members then skip the token check.
func (o *observedCluster) clusterToken() string {
	first := o.pvcsByOrdinal[FirstMemberOrdinal]
	if m := ReadRestoreMarker(first); holdsRestoredData(m) {
		return m.ClusterToken
	}
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		c := o.pvcsByOrdinal[ordinal]
		if t := c.Annotations[resources.AnnotationClusterToken]; t != "" && c.Annotations[annotationMemberID] != "" && c.DeletionTimestamp == nil {
			return t
		}
	}
	if t := o.firstPVCClusterToken(); t != "" {
		return t
	}
	switch {
	case first != nil && first.DeletionTimestamp == nil && first.CreationTimestamp.Before(&o.cluster.CreationTimestamp):
		return "" // created for a previous cluster with the same name
	case o.configMap != nil:
		return ClusterTokenInConfigMap(o.configMap)
	case o.plannerState.Bootstrapped:
		return ""
	}
	return string(o.cluster.UID)
}

// firstPVCClusterToken returns the cluster token that the first member's PVC was or will be created with.
func (o *observedCluster) firstPVCClusterToken() string {
	if c := o.pvcsByOrdinal[FirstMemberOrdinal]; c != nil && c.DeletionTimestamp == nil {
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

// ClusterTokenInConfigMap reads the cluster token from the members' ConfigMap.
func ClusterTokenInConfigMap(configMap *corev1.ConfigMap) string {
	for _, text := range configMap.Data {
		var file struct {
			Token string `json:"initial-cluster-token"`
		}
		if yaml.Unmarshal([]byte(text), &file) == nil {
			return file.Token // the value is the same in every file
		}
	}
	return ""
}

// acknowledgeRestorePhase reports the cluster's progress to the restore controller.
func (r *Reconciler) acknowledgeRestorePhase(ctx context.Context, o *observedCluster, s plan.Step) error {
	pvc := o.pvcsByOrdinal[FirstMemberOrdinal]
	m := ReadRestoreMarker(pvc)
	if m == nil {
		return kube.ErrStaleObservation
	}
	m.PhaseStartedAt = o.now
	m.Phase = plan.RestoreStopped
	if s.Action == plan.MarkRestoreServing {
		m.Phase = plan.RestoreServing
	}
	patch, err := RestoreMarkerPatch(pvc, *m)
	if err != nil {
		return err
	}
	if s.MemberID != 0 {
		// Once the restore annotation is removed, this PVC must provide the token of the restored data. The
		// other PVCs may still have the old token, and a PVC that records no member is ignored.
		maps.Copy(patch["metadata"].(map[string]any)["annotations"].(map[string]any), memberIdentityAnnotations(o, s, pvc))
	}
	return r.patchPVC(ctx, pvc, patch)
}
