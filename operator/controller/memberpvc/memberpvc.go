// Package memberpvc finds the PVCs of a cluster's members, and defines the annotations on them through which the
// cluster and restore controllers coordinate.
package memberpvc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// MaxMembers is the maximum value of spec.replicas.
const MaxMembers = 7

// FirstMemberOrdinal is the pod ordinal of the member whose volume receives the data of a restore. The
// cluster controller and the restore controller coordinate through an annotation on that member's PVC.
const FirstMemberOrdinal = 0

// AnnotationClusterID records on a PVC the ID of the cluster whose data it holds.
const AnnotationClusterID = plan.AnnotationClusterID

// AnnotationQuorumRecovery marks the PVC of the surviving member from which a new cluster is being forced
// after a loss of quorum. Its value is status.recovery as JSON. Unlike the status, the annotation survives
// deletion of the MetaStoreCluster.
const AnnotationQuorumRecovery = "metastore.io/recovery"

// List returns the PVCs of a cluster's members, by pod ordinal. It lists them by label. A user may have
// pre-created a PVC without the operator's labels, so for each ordinal below count that the list lacks, the
// PVC is also looked up by name.
//
// A PVC found by name is included only if a member's pod uses it or has used it. Until then, it may belong to
// another application with the same name as the cluster.
func List(
	ctx context.Context, reader, live client.Reader, cluster client.ObjectKey, count int, pods map[int]*corev1.Pod,
) (map[int]*corev1.PersistentVolumeClaim, error) {
	list := &corev1.PersistentVolumeClaimList{}
	if err := reader.List(ctx, list, ListOptions(cluster)...); err != nil {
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
		case apierrors.IsNotFound(err):
			continue
		case err != nil:
			return nil, fmt.Errorf("get the PVC of ordinal %d: %w", ordinal, err)
		case pods[ordinal] != nil || hasOperatorMetadata(pvc):
			out[ordinal] = pvc
			// A user who pre-created this PVC has probably pre-created the others too, so look up every
			// possible ordinal.
			count = MaxMembers
		}
	}
	return out, nil
}

// ListOptions selects the pods and PVCs of a cluster's members.
func ListOptions(cluster client.ObjectKey) []client.ListOption {
	return []client.ListOption{client.InNamespace(cluster.Namespace), client.MatchingLabels(resources.SelectorLabels(cluster.Name))}
}

// hasOperatorMetadata reports whether a PVC has an annotation or finalizer that the operator adds only to
// members' PVCs.
func hasOperatorMetadata(pvc *corev1.PersistentVolumeClaim) bool {
	for name := range pvc.Annotations {
		if strings.HasPrefix(name, v1alpha1.GroupVersion.Group+"/") {
			return true
		}
	}
	return HasBackupFinalizer(pvc)
}

// ClusterID returns the hexadecimal ID of the cluster whose data a PVC holds, or "" if none is recorded.
func ClusterID(pvc *corev1.PersistentVolumeClaim) string {
	return pvc.Annotations[AnnotationClusterID]
}

// IsRecoveringQuorum reports whether a new cluster is being forced from the data on this PVC after a loss of
// quorum.
func IsRecoveringQuorum(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Annotations[AnnotationQuorumRecovery] != ""
}

// ParseRestoreProgressAnnotation parses the annotation that records the progress of a restore on the first member's PVC.
// It returns nil if there is no valid annotation.
func ParseRestoreProgressAnnotation(pvc *corev1.PersistentVolumeClaim) *restore.ProgressMarker {
	text := ""
	ok := false
	if pvc != nil {
		text, ok = pvc.Annotations[plan.AnnotationRestore]
	}
	m := &restore.ProgressMarker{}
	if !ok || json.Unmarshal([]byte(text), m) != nil || m.RestoreUID == "" {
		return nil // treat a missing or malformed restore annotation as no restore in progress
	}
	return m
}

// RestoreProgressPatch returns a patch that records the progress of a restore in an annotation on the first
// member's PVC. The patch fails if the PVC has changed since it was observed, because both the cluster
// controller and the restore controller write the annotation.
func RestoreProgressPatch(pvc *corev1.PersistentVolumeClaim, m restore.ProgressMarker) (map[string]any, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode the restore annotation for PVC %s: %w", pvc.Name, err)
	}
	patch := kube.AnnotationPatch(plan.AnnotationRestore, string(text))
	patch["metadata"].(map[string]any)["resourceVersion"] = pvc.ResourceVersion
	return patch, nil
}

// HasBackupFinalizer reports whether a PVC has the finalizer that keeps it until the cluster has been backed
// up for deletion.
func HasBackupFinalizer(pvc *corev1.PersistentVolumeClaim) bool {
	return slices.Contains(pvc.Finalizers, v1alpha1.FinalizerBackup)
}
