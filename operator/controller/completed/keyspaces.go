package completed

import (
	"crypto/sha256"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// annotationKeyspaceRestores is the PVC annotation that lists the completed restores of single keyspaces. It
// is on the PVCs because a keyspace's data can outlive its MetaStoreKeyspace. It is separate from
// annotationCompletedRequests, whose length is limited, so that tenants' restores cannot push the cluster's
// own restores out of that list.
const annotationKeyspaceRestores = "metastore.io/keyspaces-restored"

// maxRecordedKeyspaceRestores is the maximum number of keyspace restores recorded on a PVC. The oldest are
// dropped first.
const maxRecordedKeyspaceRestores = 1000

// IsKeyspaceRestoreRecorded reports whether the annotations of the cluster's PVCs list the keyspace restore r
// as completed.
func IsKeyspaceRestoreRecorded(r *v1alpha1.MetaStoreRestore, pvcs []*corev1.PersistentVolumeClaim) bool {
	return containsAny(mergeAnnotationLists(annotationKeyspaceRestores, pvcs...), keyspaceRestoreIDs(r))
}

// RecordKeyspaceRestored sets the PVC annotation that lists the completed keyspace restores. The new list
// contains restore r and every restore that is already listed on pvcs.
func RecordKeyspaceRestored(annotations map[string]any, r *v1alpha1.MetaStoreRestore, pvcs []*corev1.PersistentVolumeClaim) {
	ids := appendMissing(mergeAnnotationLists(annotationKeyspaceRestores, pvcs...), keyspaceRestoreIDs(r))
	annotations[annotationKeyspaceRestores] = joinKeyspaceRestoreIDs(ids)
}

// CopyKeyspaceRestoreIDs prepares the annotation that copies the list of completed keyspace restores from the
// cluster's other PVCs to the given PVC. Only a new PVC needs this, because each restore is recorded on all
// existing PVCs.
func CopyKeyspaceRestoreIDs(annotations map[string]any, to *corev1.PersistentVolumeClaim, pvcs []*corev1.PersistentVolumeClaim) {
	if all := joinKeyspaceRestoreIDs(mergeAnnotationLists(annotationKeyspaceRestores,
		pvcs...)); all != to.Annotations[annotationKeyspaceRestores] {
		annotations[annotationKeyspaceRestores] = all
	}
}

func joinKeyspaceRestoreIDs(ids []string) string {
	return strings.Join(ids[max(0, len(ids)-maxRecordedKeyspaceRestores):], " ")
}

// keyspaceRestoreIDs returns the RestoreRequestIDs of a keyspace restore in a form that is unique within its cluster.
func keyspaceRestoreIDs(r *v1alpha1.MetaStoreRestore) []string {
	ids := RestoreRequestIDs(r)
	for i, id := range ids {
		ids[i] = fmt.Sprintf("%.8x", sha256.Sum256([]byte(r.Namespace+"/"+r.Spec.KeyspaceName+"/"+id)))
	}
	return ids
}

// annotationKeyspaceBootstrapped marks a MetaStoreKeyspace whose initial restore (spec.bootstrap) is complete
// or not needed. Its value is the object's UID, so that the annotation has no effect if it is copied to
// another object.
const annotationKeyspaceBootstrapped = "metastore.io/begun"

// IsKeyspaceBootstrapped reports whether a keyspace's initial restore (spec.bootstrap) is complete or not
// needed. An annotation normally records this. In case the annotation was lost, status.secretName also
// counts, because the clients' Secret is created only after the restore.
func IsKeyspaceBootstrapped(k *v1alpha1.MetaStoreKeyspace) bool {
	annotated := k.UID != "" && k.Annotations[annotationKeyspaceBootstrapped] == string(k.UID)
	return k.Spec.Bootstrap == nil || k.Status.SecretName != "" || annotated
}

// MarkKeyspaceBootstrapped sets the annotation that marks the initial restore (spec.bootstrap) of keyspace k
// as complete or not needed.
func MarkKeyspaceBootstrapped(annotations map[string]any, k *v1alpha1.MetaStoreKeyspace) {
	annotations[annotationKeyspaceBootstrapped] = string(k.UID)
}
