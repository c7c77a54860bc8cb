package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const (
	// annotationMemberID records on a PVC the ID of the member whose data it holds.
	annotationMemberID = "metastore.io/member-id"
	// annotationPeerTLS is "true" on a PVC whose member has an https peer URL.
	annotationPeerTLS = "metastore.io/peer-tls"
)

// pvcOwnedByCluster reports whether the cluster is an owner of the PVC, so that both are deleted together.
func pvcOwnedByCluster(pvc *corev1.PersistentVolumeClaim, c *v1alpha1.MetaStoreCluster) bool {
	return slices.ContainsFunc(pvc.OwnerReferences, func(r metav1.OwnerReference) bool { return r.UID == c.UID })
}

// isDeletedWithOrphanPolicy reports whether the cluster is being deleted with orphan propagation (kubectl
// delete --cascade=orphan), which retains its pods and volumes. Kubernetes first removes the StatefulSet's
// owner reference, and then the cluster's orphan finalizer.
func (o *observedCluster) isDeletedWithOrphanPolicy() bool {
	c := o.cluster
	if c.DeletionTimestamp == nil {
		return false
	}
	statefulSetOrphaned := o.statefulSet != nil && metav1.GetControllerOf(o.statefulSet) == nil
	return slices.Contains(c.Finalizers, metav1.FinalizerOrphanDependents) || statefulSetOrphaned
}

// missingSelectorLabels returns the operator's selector labels that a member's PVC lacks. A PVC that the user
// pre-created may have none, and a restore, which lists PVCs by label, would then miss it. A label that is
// present with a different value does not count as missing.
func missingSelectorLabels(c *v1alpha1.MetaStoreCluster, pvc *corev1.PersistentVolumeClaim) map[string]string {
	out := resources.SelectorLabels(c.Name)
	maps.DeleteFunc(out, func(name, _ string) bool { _, ok := pvc.Labels[name]; return ok })
	return out
}

// finalizerPatch returns a patch that adds a finalizer to an object or removes it.
func finalizerPatch(o client.Object, finalizer string, on bool) map[string]any {
	list := slices.DeleteFunc(slices.Clone(o.GetFinalizers()), func(f string) bool { return f == finalizer })
	if on {
		list = append(list, finalizer)
	}
	// A merge patch replaces the whole list, so it must fail if the object has changed since it was read.
	// Otherwise it could undo another client's change to the list.
	return map[string]any{"metadata": map[string]any{"finalizers": list, "resourceVersion": o.GetResourceVersion()}}
}

// removePVCFinalizers removes the backup finalizer from the PVCs of a cluster that no longer exists. The PVCs
// still have it if someone removed the cluster's finalizer manually.
func (r *Reconciler) removePVCFinalizers(ctx context.Context, cluster client.ObjectKey) error {
	pvcs, err := memberpvc.List(ctx, r.Client, r.APIReader, cluster, memberpvc.MaxMembers, nil)
	if err != nil {
		return err
	}
	for _, pvc := range pvcs {
		if memberpvc.HasBackupFinalizer(pvc) {
			if err := r.patchPVC(ctx, pvc, finalizerPatch(pvc, v1alpha1.FinalizerBackup, false)); err != nil {
				return err
			}
		}
	}
	return nil
}

// pvcOwnerRefPatch returns a patch that adds the cluster to the owners of a PVC or removes it. Kubernetes
// garbage collects an owned PVC with the cluster. The reference is not a controller reference.
func pvcOwnerRefPatch(o *observedCluster, pvc *corev1.PersistentVolumeClaim, own bool) map[string]any {
	refs := slices.DeleteFunc(slices.Clone(pvc.OwnerReferences), func(r metav1.OwnerReference) bool { return r.UID == o.cluster.UID })
	if own {
		refs = append(refs, metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreCluster, Name: o.cluster.Name, UID: o.cluster.UID,
		})
	}
	// A merge patch replaces the whole list, so it must fail if the object has changed since it was read.
	// Otherwise it could undo another client's change to the list.
	return map[string]any{"metadata": map[string]any{"ownerReferences": refs, "resourceVersion": pvc.ResourceVersion}}
}

func (r *Reconciler) executePVCStep(ctx context.Context, o *observedCluster, s plan.Step) error {
	pvc, ok := o.pvcsByOrdinal[s.PodOrdinal]
	switch {
	case !ok:
		return kube.ErrStaleObservation
	case s.Action == plan.ExpandPVC || s.Action == plan.CancelPVCExpansion:
		return r.patchPVC(ctx, pvc, pvcSizePatch(s.VolumeSizeBytes))
	case s.Action == plan.AddPVCOwnerRef || s.Action == plan.RemovePVCOwnerRef:
		return r.patchPVC(ctx, pvc, pvcOwnerRefPatch(o, pvc, s.Action == plan.AddPVCOwnerRef))
	case s.Action == plan.ProtectPVCFromPruning:
		return r.patchPVC(ctx, pvc, map[string]any{"metadata": map[string]any{
			"annotations": resources.MissingArgoCDAnnotations(pvc.Annotations), "labels": missingSelectorLabels(o.cluster, pvc),
		}})
	case s.Action == plan.UpdatePVCMetadata:
		updated := pvc.DeepCopy()
		resources.UpdateInheritedMetadata(updated, o.cluster.Spec.InheritedMetadata)
		patch := client.MergeFromWithOptions(pvc, client.MergeFromWithOptimisticLock{})
		return client.IgnoreNotFound(r.Client.Patch(ctx, updated, patch, client.FieldOwner(resources.FieldManager)))
	case s.Action == plan.AddPVCFinalizer || s.Action == plan.RemovePVCFinalizer:
		return r.patchPVC(ctx, pvc, finalizerPatch(pvc, v1alpha1.FinalizerBackup, s.Action == plan.AddPVCFinalizer))
	case s.Action == plan.MarkVolumeExpansionFailed:
		return r.patchPVC(ctx, pvc, kube.AnnotationPatch(annotationExpansionFailed, pvc.Spec.Resources.Requests.Storage().String()))
	case s.Action == plan.RecordMemberIDOnPVC:
		return r.patchPVC(ctx, pvc, map[string]any{"metadata": map[string]any{"annotations": memberIdentityAnnotations(o, s, pvc)}})
	case s.Action == plan.EndQuorumRecovery:
		return r.patchPVC(ctx, pvc, kube.AnnotationPatch(memberpvc.AnnotationQuorumRecovery, nil))
	case s.Action == plan.StartQuorumRecovery:
		patch, err := o.startQuorumRecoveryPatch(s)
		if err != nil {
			return err
		}
		return r.patchPVC(ctx, pvc, patch)
	}
	return kube.DeleteIfUIDMatches(ctx, r.Client, pvc)
}

// pvcSizePatch returns a patch that sets the storage request of a PVC.
func pvcSizePatch(bytes int64) map[string]any {
	return map[string]any{"spec": map[string]any{"resources": map[string]any{"requests": map[string]any{
		string(corev1.ResourceStorage): resource.NewQuantity(bytes, resource.BinarySI).String(),
	}}}}
}

// memberIdentityAnnotations returns the PVC annotations that record which member and cluster the PVC's data
// belongs to.
func memberIdentityAnnotations(o *observedCluster, s plan.Step, pvc *corev1.PersistentVolumeClaim) map[string]any {
	var secure, token any // a value that stays nil removes its annotation in the merge patch
	if t := o.clusterToken(); t != "" {
		token = t
	}
	if s.UsePeerTLS {
		secure = "true"
	}
	annotations := map[string]any{
		memberpvc.AnnotationClusterID:    formatHexID(o.plannerState.ClusterID),
		annotationMemberID:               formatHexID(uint64(s.MemberID)),
		annotationPeerTLS:                secure,
		resources.AnnotationClusterToken: token,
	}
	completed.Annotate(annotations, o.completedRequestIDs())
	completed.CopyKeyspaceRestoreIDs(annotations, pvc, o.sortedPVCs())
	return annotations
}

// patchPVC patches the observed PVC, and fails if it has since been deleted or recreated.
func (r *Reconciler) patchPVC(ctx context.Context, pvc *corev1.PersistentVolumeClaim, patch map[string]any) error {
	err := kube.PatchIfUIDMatches(ctx, r.Client, pvc, patch)
	switch {
	case apierrors.IsNotFound(err):
		return fmt.Errorf("patch PVC %s: %w", pvc.Name, kube.ErrStaleObservation)
	case err != nil:
		return fmt.Errorf("patch PVC %s: %w", pvc.Name, err)
	}
	return nil
}
