package keyspace

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// observeSoftDeletedKeyspace checks whether the keyspace was deleted on the server but can still be
// undeleted. If so, and clients expect the old data, the operator must not create an empty keyspace with the
// same name.
//
// A MetaStoreKeyspace without a status expects the old data only if its Secret exists without an owner, which
// means that both were restored from a backup of Kubernetes objects. Otherwise it is treated as new, because
// deleting and recreating the object is the documented way to get an empty keyspace.
func (r *Reconciler) observeSoftDeletedKeyspace(ctx context.Context, o *observedKeyspace) error {
	const advice = "Keyspace %s was deleted; to start with an empty one, %s; to recover it within a day, run: %s"
	w := &o.plannerState
	w.SoftDeletedKeyspaceExists = true
	w.UndeleteCommand = resources.ExecCommand(o.cluster, "keyspace") + " undelete " + w.Name
	if w.Deleting {
		return nil
	}
	if w.PreviouslyCreated {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceSoftDeleted, advice,
			w.Name, "delete this object and create it again", w.UndeleteCommand)
		return nil
	}
	s, err := kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, w.SecretName, &corev1.Secret{})
	if s != nil && s.DeletionTimestamp == nil && metav1.GetControllerOf(s) == nil && o.isSecretOfDeletedKeyspace(s) {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceSoftDeleted, advice, w.Name, "delete Secret "+s.Name, w.UndeleteCommand)
	}
	return err
}
