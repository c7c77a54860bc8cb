package cluster

import (
	"context"

	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const (
	// annotationClusterID records on a PVC the ID of the cluster whose data it holds.
	annotationClusterID = plan.AnnotationClusterID
	// annotationMemberID records on a PVC the ID of the member whose data it holds.
	annotationMemberID = "metastore.io/member-id"
	// annotationPeerTLS is "true" on a PVC whose member has an https peer URL.
	annotationPeerTLS = "metastore.io/peer-tls"
)

// MaxMembers is the maximum value of spec.replicas.
const MaxMembers = 7

// MemberPVCs returns the PVCs of a cluster's members, by pod ordinal. It lists them by label. A user may have
// pre-created a PVC without the operator's labels, so for each ordinal below count that the list lacks, the
// PVC is also looked up by name.
//
// A PVC found by name is included only if a member's pod uses it or has used it. Until then, it may belong to
// another application with the same name as the cluster.
func MemberPVCs(
	ctx context.Context, reader, live client.Reader, cluster client.ObjectKey, count int, pods map[int]*corev1.Pod,
) (map[int]*corev1.PersistentVolumeClaim, error) {
	list := &corev1.PersistentVolumeClaimList{}
	if err := reader.List(ctx, list, memberListOptions(cluster)...); err != nil {
		return nil, fmt.Errorf("list PVCs: %w", err)
	}
	out := map[int]*corev1.PersistentVolumeClaim{}
	for i := range list.Items {
		if ordinal, ok := resources.ParsePodOrdinal(resources.DataVolumeName+"-"+cluster.Name, list.Items[i].Name); ok {
			out[ordinal] = &list.Items[i]
		}
	}
	for ordinal := 0; ordinal < count; ordinal++ {
		if out[ordinal] != nil {
			continue
		}
		pvc := &corev1.PersistentVolumeClaim{}
		err := live.Get(ctx, client.ObjectKey{Namespace: cluster.Namespace, Name: resources.PVCName(cluster.Name, ordinal)}, pvc)
		switch {
		case client.IgnoreNotFound(err) != nil:
			return nil, fmt.Errorf("get the PVC of ordinal %d: %w", ordinal, err)
		case err == nil && (pods[ordinal] != nil || hasOperatorMetadata(pvc)):
			out[ordinal] = pvc
			// A user who pre-created this PVC has probably pre-created the others too, so look up every
			// possible ordinal.
			count = MaxMembers
		}
	}
	return out, nil
}

// hasOperatorMetadata reports whether a PVC has an annotation or finalizer that the operator adds only to
// members' PVCs.
func hasOperatorMetadata(pvc *corev1.PersistentVolumeClaim) bool {
	for name := range pvc.Annotations {
		if strings.HasPrefix(name, v1alpha1.GroupVersion.Group+"/") {
			return true
		}
	}
	return hasBackupFinalizer(pvc)
}

// pvcOwnedByCluster reports whether the cluster is an owner of the PVC, so that both are deleted together.
func pvcOwnedByCluster(pvc *corev1.PersistentVolumeClaim, c *v1alpha1.MetaStoreCluster) bool {
	return slices.ContainsFunc(pvc.OwnerReferences, func(r metav1.OwnerReference) bool { return r.UID == c.UID })
}

// isDeletedWithOrphanPolicy reports whether the cluster is being deleted with orphan propagation (kubectl
// delete --cascade=orphan), which retains its pods and volumes. Kubernetes first removes the StatefulSet's
// owner reference, and then the cluster's orphan finalizer.
func (o *observedCluster) isDeletedWithOrphanPolicy() bool {
	c := o.cluster
	return c.DeletionTimestamp != nil &&
		(slices.Contains(c.Finalizers, metav1.FinalizerOrphanDependents) ||
			o.statefulSet != nil && metav1.GetControllerOf(o.statefulSet) == nil)
}

// missingSelectorLabels returns the operator's selector labels that a member's PVC lacks. A PVC that the user
// pre-created may have none, and a restore, which lists PVCs by label, would then miss it. A label that is
// present with a different value does not count as missing.
func missingSelectorLabels(c *v1alpha1.MetaStoreCluster, pvc *corev1.PersistentVolumeClaim) map[string]string {
	out := resources.SelectorLabels(c.Name)
	maps.DeleteFunc(out, func(name, _ string) bool { _, ok := pvc.Labels[name]; return ok })
	return out
}

// hasBackupFinalizer reports whether a PVC has the finalizer that keeps it until the cluster has been backed
// up for deletion.
func hasBackupFinalizer(pvc *corev1.PersistentVolumeClaim) bool {
	return slices.Contains(pvc.Finalizers, v1alpha1.FinalizerBackup)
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
	pvcs, err := MemberPVCs(ctx, r.Client, r.APIReader, cluster, MaxMembers, nil)
	if err != nil {
		return err
	}
	for _, pvc := range pvcs {
		if hasBackupFinalizer(pvc) {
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
	case s.Action == plan.ExpandPVC:
		return r.patchPVC(ctx, pvc, pvcSizePatch(s.VolumeSizeBytes))
	case s.Action == plan.AddPVCOwnerRef || s.Action == plan.RemovePVCOwnerRef:
		return r.patchPVC(ctx, pvc, pvcOwnerRefPatch(o, pvc, s.Action == plan.AddPVCOwnerRef))
	case s.Action == plan.ProtectPVCFromPruning:
		return r.patchPVC(ctx, pvc, map[string]any{"metadata": map[string]any{
			"annotations": resources.MissingArgoCDAnnotations(pvc.Annotations), "labels": missingSelectorLabels(o.cluster, pvc),
		}})
	case s.Action == plan.AddPVCFinalizer || s.Action == plan.RemovePVCFinalizer:
		return r.patchPVC(ctx, pvc, finalizerPatch(pvc, v1alpha1.FinalizerBackup, s.Action == plan.AddPVCFinalizer))
	case s.Action == plan.MarkVolumeExpansionFailed:
		return r.patchPVC(ctx, pvc, kube.AnnotationPatch(annotationExpansionFailed, pvc.Spec.Resources.Requests.Storage().String()))
	case s.Action == plan.RecordMemberIDOnPVC:
		return r.patchPVC(ctx, pvc, map[string]any{"metadata": map[string]any{"annotations": memberIdentityAnnotations(o, s, pvc)}})
	case s.Action == plan.EndQuorumRecovery:
		return r.patchPVC(ctx, pvc, kube.AnnotationPatch(annotationQuorumRecovery, nil))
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
		annotationClusterID:              formatHexID(o.plannerState.ClusterID),
		annotationMemberID:               formatHexID(uint64(s.MemberID)),
		annotationPeerTLS:                secure,
		resources.AnnotationClusterToken: token,
	}
	AnnotateCompletedRequests(annotations, o.completedRequestIDs())
	o.copyKeyspaceRestoreIDs(annotations, pvc)
	return annotations
}

// ClusterIDOnPVC returns the hexadecimal ID of the cluster whose data a PVC holds, or "" if none is recorded.
func ClusterIDOnPVC(pvc *corev1.PersistentVolumeClaim) string {
	return pvc.Annotations[annotationClusterID]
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
