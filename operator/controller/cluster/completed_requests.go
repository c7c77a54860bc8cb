package cluster

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// annotationCompletedRequests is the PVC annotation that lists the destructive requests (restores and quorum
// recoveries) that the operator has already completed. GitOps tools and backups of Kubernetes objects can
// recreate an old request without the status that marks it as done. Volumes outlive both, so this list
// ensures that each request is executed only once. Every PVC has the whole list, because any volume may be
// replaced.
const annotationCompletedRequests = "metastore.io/carried-out"

// maxRecordedRequestIDs is the maximum number of requests recorded on a PVC. The oldest are dropped first.
const maxRecordedRequestIDs = 100

// CompletedRequestIDs merges the completed requests recorded on the PVCs of a cluster, oldest first. One PVC
// may have dropped old entries that another still lists. A MetaStoreKeyspace has no PVCs and carries the
// annotation itself.
func CompletedRequestIDs[T metav1.Object](objects ...T) []string {
	return mergeAnnotationLists(annotationCompletedRequests, objects...)
}

func mergeAnnotationLists[T metav1.Object](annotation string, objects ...T) []string {
	var out []string
	for _, c := range objects {
		next := 0
		for _, id := range strings.Fields(c.GetAnnotations()[annotation]) {
			if i := slices.Index(out, id); i >= 0 {
				next = i + 1
				continue
			}
			out = slices.Insert(out, next, id)
			next++
		}
	}
	return out
}

// AnnotateCompletedRequests adds the list of completed requests to the annotations of a patch.
func AnnotateCompletedRequests(annotations map[string]any, ids []string) {
	if len(ids) > 0 {
		annotations[annotationCompletedRequests] = strings.Join(trimToNewestRequestIDs(ids), " ")
	}
}

func trimToNewestRequestIDs(ids []string) []string {
	return ids[max(0, len(ids)-maxRecordedRequestIDs):]
}

// pvcLacksRequestIDs reports whether a PVC's list of completed requests is incomplete.
func pvcLacksRequestIDs(pvc *corev1.PersistentVolumeClaim, ids []string) bool {
	recorded := CompletedRequestIDs(pvc)
	return slices.ContainsFunc(trimToNewestRequestIDs(ids), func(id string) bool { return !slices.Contains(recorded, id) })
}

// RestoreRequestID returns an ID for what a MetaStoreRestore requests, which stays the same if the object is
// recreated. A different name, source or restore target gives a different ID.
func RestoreRequestID(r *v1alpha1.MetaStoreRestore) string {
	var request any = r.Spec.Source // without until, the hash must match the IDs already recorded on PVCs
	if r.Spec.Until != nil {
		request = []any{r.Spec.Source, r.Spec.Until}
	}
	source, err := json.Marshal(request)
	if err != nil {
		source = nil // unreachable: the spec was decoded from JSON
	}
	return fmt.Sprintf("restore/%s/%.4x", r.Name, sha256.Sum256(source))
}

// annotationKeyspaceRestores is the PVC annotation that lists completed keyspace restores, because the data
// outlives the MetaStoreKeyspace. It is separate from annotationCompletedRequests so that restores by tenants
// cannot evict the cluster's own requests.
const annotationKeyspaceRestores = "metastore.io/keyspaces-restored"

// maxRecordedKeyspaceRestores is the maximum number of keyspace restores recorded on a PVC. The oldest are
// dropped first.
const maxRecordedKeyspaceRestores = 1000

// IsKeyspaceRestoreRecorded reports whether the cluster's PVCs record that r has already replaced the data of
// its keyspace.
func IsKeyspaceRestoreRecorded(r *v1alpha1.MetaStoreRestore, pvcs []*corev1.PersistentVolumeClaim) bool {
	return slices.Contains(mergeAnnotationLists(annotationKeyspaceRestores, pvcs...), keyspaceRestoreID(r))
}

// RecordKeyspaceRestored adds r to the completed keyspace restores in the annotations of a PVC patch.
func RecordKeyspaceRestored(annotations map[string]any, r *v1alpha1.MetaStoreRestore, pvcs []*corev1.PersistentVolumeClaim) {
	ids := mergeAnnotationLists(annotationKeyspaceRestores, pvcs...)
	if id := keyspaceRestoreID(r); !slices.Contains(ids, id) {
		ids = append(ids, id)
	}
	annotations[annotationKeyspaceRestores] = joinKeyspaceRestoreIDs(ids)
}

// copyKeyspaceRestoreIDs adds the keyspace restores that the other PVCs record to the annotations of a PVC
// patch. Only a new PVC needs this, because a restore records itself on all existing PVCs.
func (o *observedCluster) copyKeyspaceRestoreIDs(annotations map[string]any, to *corev1.PersistentVolumeClaim) {
	if all := joinKeyspaceRestoreIDs(mergeAnnotationLists(annotationKeyspaceRestores, o.sortedPVCs()...)); all != to.Annotations[annotationKeyspaceRestores] {
		annotations[annotationKeyspaceRestores] = all
	}
}

func joinKeyspaceRestoreIDs(ids []string) string {
	return strings.Join(ids[max(0, len(ids)-maxRecordedKeyspaceRestores):], " ")
}

// keyspaceRestoreID returns an ID for a keyspace restore that is unique within its cluster.
func keyspaceRestoreID(r *v1alpha1.MetaStoreRestore) string {
	sum := sha256.Sum256([]byte(r.Namespace + "/" + r.Spec.KeyspaceName + "/" + RestoreRequestID(r)))
	return fmt.Sprintf("%.8x", sum)
}

// annotationKeyspaceBootstrapped marks a MetaStoreKeyspace whose bootstrap restore is complete or not needed.
// Its value is the object's UID, because annotations may be copied to another object.
const annotationKeyspaceBootstrapped = "metastore.io/begun"

// IsKeyspaceBootstrapped reports whether a keyspace is no longer waiting for its bootstrap restore. If the
// object was replaced without its annotations, its status still names the Secret, which is created only after
// the restore.
func IsKeyspaceBootstrapped(k *v1alpha1.MetaStoreKeyspace) bool {
	return k.Spec.Bootstrap == nil || k.Status.SecretName != "" || k.UID != "" && k.Annotations[annotationKeyspaceBootstrapped] == string(k.UID)
}

// MarkKeyspaceBootstrapped adds annotationKeyspaceBootstrapped to the annotations of a patch for k.
func MarkKeyspaceBootstrapped(annotations map[string]any, k *v1alpha1.MetaStoreKeyspace) {
	annotations[annotationKeyspaceBootstrapped] = string(k.UID)
}

func (o *observedCluster) sortedPVCs() (pvcs []*corev1.PersistentVolumeClaim) {
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		pvcs = append(pvcs, o.pvcsByOrdinal[ordinal])
	}
	return pvcs
}

// completedRequestIDs returns the destructive requests that were completed for this cluster.
func (o *observedCluster) completedRequestIDs() []string {
	out := CompletedRequestIDs(o.sortedPVCs()...)
	if o.bootstrapRestoreRequestID != "" && !slices.Contains(out, o.bootstrapRestoreRequestID) {
		out = append(out, o.bootstrapRestoreRequestID)
	}
	return out
}

// RecoveryApprovalForRestore returns the value of AnnotationRecoverQuorum with which a MetaStoreRestore
// forces a new cluster.
func RecoveryApprovalForRestore(r *v1alpha1.MetaStoreRestore) string {
	return r.Spec.ClusterName + "/restore/" + r.Name
}

// RecoveryApprovalRequestID returns the request ID for a value of AnnotationRecoverQuorum.
func RecoveryApprovalRequestID(value string) string { return "recover-quorum=" + value }

// IsQuorumRecoveryApproved reports whether the cluster's annotation approves forcing a new cluster and has
// not been used before. The value must start with the cluster's name, to guard against annotating the wrong
// cluster.
func IsQuorumRecoveryApproved(c *v1alpha1.MetaStoreCluster, requests []string) bool {
	value := c.Annotations[v1alpha1.AnnotationRecoverQuorum]
	return (value == c.Name || strings.HasPrefix(value, c.Name+"/")) && !strings.ContainsAny(value, " \t\r\n") &&
		!slices.Contains(requests, RecoveryApprovalRequestID(value))
}

// NextRecoveryApprovalValue returns the next unused value for AnnotationRecoverQuorum.
func NextRecoveryApprovalValue(c *v1alpha1.MetaStoreCluster, requests []string) string {
	value := c.Name
	for n := 2; slices.Contains(requests, RecoveryApprovalRequestID(value)); n++ {
		value = fmt.Sprintf("%s/%d", c.Name, n)
	}
	return value
}
