package keyspace

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// Tools such as Velero restore a Secret with its labels and finalizers, but without its owner. The
// MetaStoreKeyspace adopts such a Secret, so that the certificates of its clients stay valid.

// isSecretOfDeletedKeyspace reports whether s belonged to a deleted MetaStoreKeyspace with the same namespace
// and name as this one. It checks the owner reference, or the labels if the Secret has no owner.
func (o *observedKeyspace) isSecretOfDeletedKeyspace(s *corev1.Secret) bool {
	if owner := metav1.GetControllerOf(s); owner != nil {
		return owner.Kind == v1alpha1.KindMetaStoreKeyspace && owner.Name == o.keyspaceObject.Name && owner.UID != o.keyspaceObject.UID
	}
	return s.Labels[kube.LabelManagedBy] == resources.FieldManager && s.Labels[kube.LabelComponent] == componentLabelValue &&
		s.Labels[kube.LabelInstance] == o.plannerState.Name
}

// keyspaceTrustsSecretCA reports whether the keyspace trusts the client CA in Secret s, or has no client CA
// yet. The operator adopts only such Secrets, because switching to another CA would lock out the current
// clients, and could reinstate a compromised CA key.
func (o *observedKeyspace) keyspaceTrustsSecretCA(s *corev1.Secret) bool {
	p := o.plannerState.ObservedKeyspace
	return p == nil || len(p.Settings.ClientCA) == 0 || keyspace.ReadCredentials(s.Data).HoldsTrustedCAKey(p.Settings.ClientCA, o.now)
}

// checkSecretOwnership reports whether the existing credentials Secret belongs to this MetaStoreKeyspace or
// can be adopted by it. If not, it records the reason in the planner's input.
func (o *observedKeyspace) checkSecretOwnership() bool {
	s := o.credentialsSecret
	w := &o.plannerState
	switch {
	case metav1.IsControlledBy(s, o.keyspaceObject):
		return true
	case !o.isSecretOfDeletedKeyspace(s):
		w.SecretNameConflict = true
	// The Secret is terminating or its owner was deleted, so wait for the garbage collector to remove the
	// Secret.
	case s.DeletionTimestamp != nil || metav1.GetControllerOf(s) != nil:
		w.OrphanedSecretHasFinalizer = secretHasFinalizer(s)
		o.recordCannotServeReason(false, v1alpha1.ReasonKeyspaceSecretLeftOver,
			"Waiting for Secret %s of a previous object with this name to be deleted", s.Name)
	case o.keyspaceTrustsSecretCA(s):
		return true
	default:
		w.SecretNameConflict = true
		w.SecretCAUntrusted = true
	}
	return false
}

// controllerOwnerRef returns the owner reference from a Secret to its MetaStoreKeyspace.
func controllerOwnerRef(k *v1alpha1.MetaStoreKeyspace) metav1.OwnerReference {
	return *metav1.NewControllerRef(k, v1alpha1.GroupVersion.WithKind(v1alpha1.KindMetaStoreKeyspace))
}
