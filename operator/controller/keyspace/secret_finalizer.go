package keyspace

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// The backup that is taken before a keyspace is deleted needs the keyspace's credentials Secret. Foreground
// deletion deletes that Secret before the MetaStoreKeyspace, and deleting the namespace deletes both at once.
// So the Secret has a finalizer for as long as the spec requests such a final backup.

// secretNeedsFinalizer reports whether the credentials Secret needs a finalizer, so that it still exists when
// the keyspace is backed up before deletion. It returns false if the user deletes only the Secret, which the
// operator then recreates.
func (o *observedKeyspace) secretNeedsFinalizer() bool {
	k := o.keyspaceObject
	secretDeleting := o.credentialsSecret != nil && o.credentialsSecret.DeletionTimestamp != nil
	return wantsFinalBackup(k) && o.plannerState.SecretName == resources.KeyspaceSecretName(k) && !secretDeleting
}

func secretHasFinalizer(s *corev1.Secret) bool {
	return slices.Contains(s.Finalizers, v1alpha1.FinalizerKeyspace)
}

// observeSecretFinalizer determines whether the Secret's finalizer has to be added or removed.
func (r *Reconciler) observeSecretFinalizer(ctx context.Context, o *observedKeyspace) error {
	w := &o.plannerState
	keepsFinalizer := !w.Deleting && w.DeleteDataOnDeletion
	// The MetaStoreKeyspace's finalizer is about to be removed. Remove the finalizer of its Secret before
	// that, because nothing would remove it afterwards.
	if w.HasFinalizer && !keepsFinalizer {
		s, err := kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, resources.KeyspaceSecretName(o.keyspaceObject), &corev1.Secret{})
		if err != nil || s == nil || !secretHasFinalizer(s) {
			return err
		}
		if owner := metav1.GetControllerOf(s); owner == nil || owner.UID == o.keyspaceObject.UID {
			o.credentialsSecret = s
			w.SecretFinalizerNeedsRemoval = true
		}
		return nil
	}
	if o.credentialsSecret != nil && !w.SecretNameConflict && w.ClusterRejectionReason == nil &&
		secretHasFinalizer(o.credentialsSecret) != o.secretNeedsFinalizer() {
		w.SecretNeedsWrite = true
	}
	return nil
}
