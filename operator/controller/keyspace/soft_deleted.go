package keyspace

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
)

// observeSoftDeletedKeyspace checks whether the keyspace was deleted on the server but can still be
// undeleted. If so, and clients expect the old data, the operator must not create an empty keyspace with the
// same name.
//
// A MetaStoreKeyspace without a status expects the old data only if its Secret exists without an owner, which
// means that both were restored from a backup of Kubernetes objects. Otherwise it is treated as new, because
// deleting and recreating the object is the documented way to get an empty keyspace.
func (r *Reconciler) observeSoftDeletedKeyspace(ctx context.Context, o *observedKeyspace) error {
	const recoverable = "Keyspace %[1]s was deleted, and can be recovered for a day: metastore keyspace undelete %[1]s; " +
		"to start with an empty one, "
	w := &o.plannerState
	w.SoftDeletedKeyspaceExists = true
	if w.Deleting {
		return nil
	}
	if w.PreviouslyCreated {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceSoftDeleted, recoverable+"delete this object and create it again", w.Name)
		return nil
	}
	s, err := kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, w.SecretName, &corev1.Secret{})
	if s != nil && s.DeletionTimestamp == nil && metav1.GetControllerOf(s) == nil && o.isSecretOfDeletedKeyspace(s) {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceSoftDeleted, recoverable+"delete Secret %[2]s", w.Name, s.Name)
	}
	return err
}
