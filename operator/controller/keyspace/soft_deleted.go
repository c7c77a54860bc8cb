package keyspace

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/operator/controller/kube"
)

// observeSoftDeletedKeyspace handles a keyspace that was deleted in the cluster but can still be undeleted.
// If clients expect the old data, it keeps the operator from creating an empty keyspace under the same name.
//
// A MetaStoreKeyspace without a status is either new or restored from a backup of Kubernetes objects. A
// restored one comes with its Secret, which then has no owner. Without such a Secret, the object counts as
// new, because deleting and recreating it is the documented way to get an empty keyspace.
func (r *Reconciler) observeSoftDeletedKeyspace(ctx context.Context, o *observedKeyspace) error {
	const recoverable = "Keyspace %[1]s was deleted, and can be recovered for a day: metastore keyspace undelete %[1]s; to start with an empty one, "
	w := &o.plannerState
	w.SoftDeletedKeyspaceExists = true
	if w.Deleting {
		return nil
	}
	if w.PreviouslyCreated {
		o.recordClusterRejection(true, "KeyspaceDeleted", recoverable+"delete this object and create it again", w.Name)
		return nil
	}
	s, err := kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, w.SecretName, &corev1.Secret{})
	if s != nil && s.DeletionTimestamp == nil && metav1.GetControllerOf(s) == nil && o.isSecretOfPreviousObject(s) {
		o.recordClusterRejection(true, "KeyspaceDeleted", recoverable+"delete Secret %[2]s", w.Name, s.Name)
	}
	return err
}
