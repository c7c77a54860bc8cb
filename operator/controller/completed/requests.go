// Package completed records in annotations which restores and quorum recoveries have been executed, so that a request
// that is applied again does not run twice.
package completed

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
// recreate an old request without the status that marks it as done. PVCs outlive such objects, so this list
// ensures that each request is executed only once. Every PVC has the whole list, because any volume may be
// replaced.
const annotationCompletedRequests = "metastore.io/carried-out"

// maxRecordedRequestIDs is the maximum number of completed restores and quorum recoveries that a PVC's
// annotation lists. The oldest are dropped first.
const maxRecordedRequestIDs = 100

// RequestIDs returns the IDs of the completed restores and quorum recoveries that the objects'
// annotations list, oldest first. The lists are merged, because one object may have dropped old entries that
// another still has. The objects are either the PVCs of a cluster or a MetaStoreKeyspace, which has no PVCs
// of its own.
func RequestIDs[T metav1.Object](objects ...T) []string {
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

// Annotate sets the annotation that lists the IDs of completed restores and quorum
// recoveries. It does nothing if ids is empty.
func Annotate(annotations map[string]any, ids []string) {
	if len(ids) > 0 {
		annotations[annotationCompletedRequests] = strings.Join(trimToNewestRequestIDs(ids), " ")
	}
}

func trimToNewestRequestIDs(ids []string) []string {
	return ids[max(0, len(ids)-maxRecordedRequestIDs):]
}

// PVCMissesRequestIDs reports whether a PVC's annotation lacks any of the given IDs of completed restores and
// quorum recoveries.
func PVCMissesRequestIDs(pvc *corev1.PersistentVolumeClaim, ids []string) bool {
	recorded := RequestIDs(pvc)
	return slices.ContainsFunc(trimToNewestRequestIDs(ids), func(id string) bool { return !slices.Contains(recorded, id) })
}

// RestoreRequestIDs returns the IDs by which the operator recognizes a restore that it has already executed. All of
// them are recorded, and any of them is a match. The last stays the same if the MetaStoreRestore is recreated, and
// changes only with its name, the location of its source, or its target time or revision. The first also depends on
// how the source is accessed, for example with which Secret; older operators know only that one.
func RestoreRequestIDs(r *v1alpha1.MetaStoreRestore) []string {
	location := r.Spec.Source.DeepCopy()
	if location != nil && location.Artifact != nil {
		clearAccessSettings(&location.Artifact.Destination)
	}
	if location != nil && location.EtcdSnapshot != nil {
		clearAccessSettings(&location.EtcdSnapshot.Destination)
	}
	return slices.Compact([]string{restoreRequestID(r, r.Spec.Source), restoreRequestID(r, location)})
}

// ContainsRestore reports whether a list of request IDs contains restore r.
func ContainsRestore(ids []string, r *v1alpha1.MetaStoreRestore) bool {
	return containsAny(ids, RestoreRequestIDs(r))
}

// AppendRestore adds restore r to a list of request IDs.
func AppendRestore(ids []string, r *v1alpha1.MetaStoreRestore) []string {
	return appendMissing(ids, RestoreRequestIDs(r))
}

func containsAny(list, ids []string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(list, id) })
}

func appendMissing(list, ids []string) []string {
	for _, id := range ids {
		if !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// clearAccessSettings reduces a destination to its location. The endpoint is cleared too, because one object store
// can have several.
func clearAccessSettings(d *v1alpha1.BackupDestination) {
	if p := d.PVC; p != nil {
		d.PVC = &v1alpha1.PVCDestination{ClaimName: p.ClaimName, SubPath: p.SubPath}
	}
	if s := d.ObjectStore; s != nil {
		d.ObjectStore = &v1alpha1.ObjectStoreDestination{Bucket: s.Bucket, Prefix: s.Prefix}
	}
	if s := d.AzureBlob; s != nil {
		d.AzureBlob = &v1alpha1.AzureBlobDestination{Account: s.Account, Container: s.Container, Prefix: s.Prefix}
	}
	if s := d.GCS; s != nil {
		d.GCS = &v1alpha1.GCSDestination{Bucket: s.Bucket, Prefix: s.Prefix}
	}
}

func restoreRequestID(r *v1alpha1.MetaStoreRestore, from *v1alpha1.RestoreSource) string {
	// Without a point-in-time target (spec.until), hash only spec.source. Older operators computed the ID
	// that way and stored it on PVCs.
	var request any = from
	if r.Spec.Until != nil {
		request = []any{from, r.Spec.Until}
	}
	source, err := json.Marshal(request)
	if err != nil {
		source = nil // marshaling cannot fail, because the spec was decoded from JSON
	}
	return fmt.Sprintf("restore/%s/%.4x", r.Name, sha256.Sum256(source))
}

// QuorumRecoveryApprovalForRestore returns the value that a MetaStoreRestore writes to the cluster's
// AnnotationRecoverQuorum to approve forcing a new cluster from a surviving member.
func QuorumRecoveryApprovalForRestore(r *v1alpha1.MetaStoreRestore) string {
	return r.Spec.ClusterName + "/restore/" + r.Name
}

// QuorumRecoveryApprovalID converts the value of the annotation that approves a quorum recovery to an ID.
// The operator stores used IDs on the PVCs, so that one approval cannot trigger a second recovery.
func QuorumRecoveryApprovalID(value string) string { return "recover-quorum=" + value }

// IsQuorumRecoveryApproved reports whether the user has approved forcing a new cluster by setting
// AnnotationRecoverQuorum. The value must start with the cluster's name, which guards against annotating the
// wrong cluster. It must also be unused: requests lists the IDs of the approvals that were already used.
func IsQuorumRecoveryApproved(c *v1alpha1.MetaStoreCluster, requests []string) bool {
	value := c.Annotations[v1alpha1.AnnotationRecoverQuorum]
	namesCluster := value == c.Name || strings.HasPrefix(value, c.Name+"/")
	valid := namesCluster && !strings.ContainsAny(value, " \t\r\n")
	return valid && !slices.Contains(requests, QuorumRecoveryApprovalID(value))
}

// UnusedQuorumRecoveryApproval returns an unused value that the user can set as AnnotationRecoverQuorum to
// approve the next quorum recovery.
func UnusedQuorumRecoveryApproval(c *v1alpha1.MetaStoreCluster, requests []string) string {
	value := c.Name
	for n := 2; slices.Contains(requests, QuorumRecoveryApprovalID(value)); n++ {
		value = fmt.Sprintf("%s/%d", c.Name, n)
	}
	return value
}
