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
	// annotationCluster and annotationMember record at a claim whose data it holds: the IDs of
	// the cluster and of the member.
	annotationCluster = plan.AnnotationCluster
	annotationMember  = "metastore.io/member-id"
	// annotationPeerTLS, on a claim, is "true" where the others reach that member with TLS.
	annotationPeerTLS = "metastore.io/peer-tls"
)

// MaxMembers is the largest spec.replicas.
const MaxMembers = 7

// MemberClaims finds the claims of a cluster's members, by ordinal. Only their names are
// certain, since a person may have made a claim before the cluster, with other labels. So of
// the first count ordinals, those that the labels do not find are looked up by name.
//
// A claim that is found in this way counts if a member's pod uses it, or has used it. Before
// that, it may belong to another program with the cluster's name.
func MemberClaims(ctx context.Context, reader, live client.Reader, of client.ObjectKey, count int, pods map[int]*corev1.Pod) (map[int]*corev1.PersistentVolumeClaim, error) {
	list := &corev1.PersistentVolumeClaimList{}
	if err := reader.List(ctx, list, ofMembers(of)...); err != nil {
		return nil, fmt.Errorf("list claims: %w", err)
	}
	out := map[int]*corev1.PersistentVolumeClaim{}
	for i := range list.Items {
		if ordinal, ok := resources.Ordinal(resources.DataVolume+"-"+of.Name, list.Items[i].Name); ok {
			out[ordinal] = &list.Items[i]
		}
	}
	for ordinal := 0; ordinal < count; ordinal++ {
		if out[ordinal] != nil {
			continue
		}
		claim := &corev1.PersistentVolumeClaim{}
		err := live.Get(ctx, client.ObjectKey{Namespace: of.Namespace, Name: resources.ClaimName(of.Name, ordinal)}, claim)
		switch {
		case client.IgnoreNotFound(err) != nil:
			return nil, fmt.Errorf("get the claim of ordinal %d: %w", ordinal, err)
		case err == nil && (pods[ordinal] != nil || isNoted(claim)):
			out[ordinal] = claim
			count = MaxMembers // a user who makes one claim beforehand has to make all
		}
	}
	return out, nil
}

// isNoted tells whether a claim has an annotation that the operator adds only to members'
// claims.
func isNoted(claim *corev1.PersistentVolumeClaim) bool {
	for name := range claim.Annotations {
		if strings.HasPrefix(name, v1alpha1.GroupVersion.Group+"/") {
			return true
		}
	}
	return isHeld(claim)
}

// ownedBy says that a claim is deleted together with the cluster object.
func ownedBy(claim *corev1.PersistentVolumeClaim, c *v1alpha1.MetaStoreCluster) bool {
	return slices.ContainsFunc(claim.OwnerReferences, func(r metav1.OwnerReference) bool { return r.UID == c.UID })
}

// isOrphaned says that the cluster is deleted and its pods are to stay, as with kubectl delete
// --cascade=orphan. Its volumes stay then, too. Kubernetes first removes the StatefulSet's
// owner, and then the cluster's finalizer for this.
func (o *observation) isOrphaned() bool {
	c := o.cluster
	return c.DeletionTimestamp != nil &&
		(slices.Contains(c.Finalizers, metav1.FinalizerOrphanDependents) || o.set != nil && metav1.GetControllerOf(o.set) == nil)
}

// missingLabels returns the labels that a member's claim should have and lacks. A claim that a person
// has made may have none, and restores would not find it. Labels with another value stay.
func missingLabels(c *v1alpha1.MetaStoreCluster, claim *corev1.PersistentVolumeClaim) map[string]string {
	out := resources.SelectorLabels(c.Name)
	maps.DeleteFunc(out, func(name, _ string) bool { _, ok := claim.Labels[name]; return ok })
	return out
}

// isHeld says that a claim cannot be deleted before the cluster's last backup.
func isHeld(claim *corev1.PersistentVolumeClaim) bool {
	return slices.Contains(claim.Finalizers, v1alpha1.FinalizerBackup)
}

// finalizerPatch is the patch that gives an object a finalizer, or takes it away.
func finalizerPatch(o client.Object, finalizer string, on bool) map[string]any {
	list := slices.DeleteFunc(slices.Clone(o.GetFinalizers()), func(f string) bool { return f == finalizer })
	if on {
		list = append(list, finalizer)
	}
	// The list is replaced as a whole, so it must not have changed since.
	return map[string]any{"metadata": map[string]any{"finalizers": list, "resourceVersion": o.GetResourceVersion()}}
}

// releaseClaims lets Kubernetes delete the claims of a cluster that does not exist any more.
// They may still wait for its last backup if somebody has removed the cluster's finalizer.
func (r *Reconciler) releaseClaims(ctx context.Context, cluster client.ObjectKey) error {
	claims, err := MemberClaims(ctx, r.Client, r.Live, cluster, MaxMembers, nil)
	if err != nil {
		return err
	}
	for _, claim := range claims {
		if isHeld(claim) {
			if err := r.patchClaim(ctx, claim, finalizerPatch(claim, v1alpha1.FinalizerBackup, false)); err != nil {
				return err
			}
		}
	}
	return nil
}

// ownerPatch returns the patch that makes the cluster an owner of a claim, or that removes
// this owner. Kubernetes deletes an owned claim together with the cluster. The cluster is one
// owner among others: it does not control the claim.
func ownerPatch(o *observation, claim *corev1.PersistentVolumeClaim, own bool) map[string]any {
	refs := slices.DeleteFunc(slices.Clone(claim.OwnerReferences), func(r metav1.OwnerReference) bool { return r.UID == o.cluster.UID })
	if own {
		refs = append(refs, metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreCluster, Name: o.cluster.Name, UID: o.cluster.UID,
		})
	}
	// The list is replaced as a whole, so it must not have changed since.
	return map[string]any{"metadata": map[string]any{"ownerReferences": refs, "resourceVersion": claim.ResourceVersion}}
}

func (r *Reconciler) changeClaim(ctx context.Context, o *observation, s plan.Step) error {
	claim, ok := o.claims[s.Ordinal]
	switch {
	case !ok:
		return kube.ErrOutdated
	case s.Action == plan.GrowVolume:
		return r.patchClaim(ctx, claim, sizePatch(s.Bytes))
	case s.Action == plan.OwnVolume || s.Action == plan.DisownVolume:
		return r.patchClaim(ctx, claim, ownerPatch(o, claim, s.Action == plan.OwnVolume))
	case s.Action == plan.KeepVolume:
		return r.patchClaim(ctx, claim, map[string]any{"metadata": map[string]any{
			"annotations": resources.KeepFromArgoCD(claim.Annotations), "labels": missingLabels(o.cluster, claim),
		}})
	case s.Action == plan.HoldVolume || s.Action == plan.ReleaseVolume:
		return r.patchClaim(ctx, claim, finalizerPatch(claim, v1alpha1.FinalizerBackup, s.Action == plan.HoldVolume))
	case s.Action == plan.GiveUpGrowth:
		return r.patchClaim(ctx, claim, kube.AnnotationPatch(annotationGaveUp, claim.Spec.Resources.Requests.Storage().String()))
	case s.Action == plan.RecordMember:
		return r.patchClaim(ctx, claim, map[string]any{"metadata": map[string]any{"annotations": identity(o, s, claim)}})
	case s.Action == plan.EndRecovery:
		return r.patchClaim(ctx, claim, kube.AnnotationPatch(annotationRecovery, nil))
	case s.Action == plan.MarkSurvivor:
		patch, err := o.survivorPatch(s)
		if err != nil {
			return err
		}
		return r.patchClaim(ctx, claim, patch)
	}
	return kube.DeleteObserved(ctx, r.Client, claim)
}

// sizePatch returns the patch for the requested size of a claim.
func sizePatch(bytes int64) map[string]any {
	return map[string]any{"spec": map[string]any{"resources": map[string]any{"requests": map[string]any{
		string(corev1.ResourceStorage): resource.NewQuantity(bytes, resource.BinarySI).String(),
	}}}}
}

// identity returns the annotations that record whose data a claim holds.
func identity(o *observation, s plan.Step, claim *corev1.PersistentVolumeClaim) map[string]any {
	var secure, token any // nil removes the annotation
	if t := o.token(); t != "" {
		token = t
	}
	if s.PeerTLS {
		secure = "true"
	}
	annotations := map[string]any{
		annotationCluster:         formatID(o.world.ClusterID),
		annotationMember:          formatID(uint64(s.Member)),
		annotationPeerTLS:         secure,
		resources.AnnotationToken: token,
	}
	NoteRequests(annotations, o.requests())
	o.copyKeyspaceRestores(annotations, claim)
	return annotations
}

// RecordedCluster is the ID of the cluster whose data a claim holds, in hexadecimal; empty
// if none is recorded.
func RecordedCluster(claim *corev1.PersistentVolumeClaim) string {
	return claim.Annotations[annotationCluster]
}

// patchClaim changes the very claim that was observed.
func (r *Reconciler) patchClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim, patch map[string]any) error {
	err := kube.PatchObserved(ctx, r.Client, claim, patch)
	switch {
	case apierrors.IsNotFound(err):
		return fmt.Errorf("patch claim %s: %w", claim.Name, kube.ErrOutdated)
	case err != nil:
		return fmt.Errorf("patch claim %s: %w", claim.Name, err)
	}
	return nil
}
