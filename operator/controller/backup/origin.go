package backup

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// recordOrigin brings the backup's resources.Origin up to date, and decides whether a copy owns the artifact. In the
// owner's own namespace and Kubernetes cluster it does, because two objects cannot have one name there. Anywhere else
// the owner may still exist, and only the user can tell.
func (r *Reconciler) recordOrigin(ctx context.Context, b *v1alpha1.MetaStoreBackup) error {
	origin := resources.OriginOfBackupCopy(b)
	outcome := kube.BackupOutcome(b)
	isCopy := origin != nil
	if !isCopy && b.DeletionTimestamp != nil {
		return nil
	}
	home, err := r.home(ctx, b.Namespace)
	if err != nil {
		return err
	}
	switch {
	case !isCopy:
		origin = &resources.Origin{
			Name: b.Name, UID: b.UID, Namespace: b.Namespace, Home: home, Owner: b.UID,
			Artifact: resources.BackupArtifactPath(b), CreatedAt: b.CreationTimestamp.DeepCopy(),
		}
	case origin.UID != "":
		sameHome := home != "" && origin.Home == home
		if sameHome || b.Annotations[v1alpha1.AnnotationAdoptArtifact] == "true" {
			origin.Home = home
			origin.Owner = b.UID
		}
	}
	completeWithKnownOrigin := outcome == backup.OutcomeComplete && origin.UID != ""
	// The failure of a copy says nothing about the original, so the next copy looks for the artifact again.
	originalFailed := outcome == backup.OutcomeFailed && !isCopy
	if completeWithKnownOrigin || originalFailed {
		origin.Outcome = string(outcome)
		origin.Reason = meta.FindStatusCondition(b.Status.Conditions, string(outcome)).Reason
		origin.CompletedAt = b.Status.CompletedAt.DeepCopy()
		origin.Manifest = b.Status.Manifest.DeepCopy()
	}
	if isCopy && outcome == "" {
		if err := kube.DeleteCopiedJob(ctx, r.Client, r.APIReader, b, resources.BackupJobName(b.Name)); err != nil {
			return err
		}
	}
	// The user's annotation is removed, so that it does not apply to later copies.
	return kube.RecordOrigin(ctx, r.Client, b, origin, v1alpha1.AnnotationAdoptArtifact)
}

// home returns the resources.Origin.Home of a backup in the given namespace.
func (r *Reconciler) home(ctx context.Context, namespace string) (string, error) {
	id, known := r.kubernetesID.Load().(string)
	if !known {
		system := &corev1.Namespace{}
		err := r.APIReader.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, system)
		if client.IgnoreNotFound(err) != nil && !apierrors.IsForbidden(err) {
			return "", fmt.Errorf("get namespace %s: %w", metav1.NamespaceSystem, err)
		}
		id = string(system.UID)
		r.kubernetesID.Store(id)
	}
	if id == "" {
		return "", nil
	}
	return id + "/" + namespace, nil
}

// observeOrigin tells the planner whether the backup is a copy, and of what.
func (o *observedBackup) observeOrigin() {
	if o.origin = resources.OriginOfBackupCopy(o.backup); o.origin == nil {
		return
	}
	o.plannerState.Original = &backup.Original{
		Unknown: o.origin.UID == "", Outcome: backup.Outcome(o.origin.Outcome), Reason: o.origin.Reason, Manifest: o.origin.Manifest,
		MayOwnArtifact: !resources.OwnsArtifact(o.backup),
	}
}
