package kube

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// GetClusterSecret returns a Secret that the operator writes for a cluster, or nil if it does not exist.
// actualName is normally equal to name. If another cluster already uses name, actualName is a fallback name,
// which stays in use even after the other cluster is deleted.
func GetClusterSecret(
	ctx context.Context, live client.Reader, c *v1alpha1.MetaStoreCluster, name string,
) (s *corev1.Secret, actualName string, err error) {
	first, err := GetOrNil(ctx, live, c, name, &corev1.Secret{})
	if err != nil {
		return first, name, err
	}
	if first != nil && !belongsToOtherCluster(first, c) {
		return first, name, nil
	}
	actualName = resources.FallbackSecretName(c.Name, name)
	second, err := GetOrNil(ctx, live, c, actualName, &corev1.Secret{})
	if first == nil && second == nil {
		actualName = name
	}
	return second, actualName, err
}

// IsKeyspaceSecret reports whether Secret s belongs to MetaStoreKeyspace k. It checks the owner reference,
// because two MetaStoreKeyspaces may specify the same Secret name.
//
// Deleting k with --cascade=orphan removes the owner reference while the keyspace's final backup still needs
// the Secret. In that case, the Secret's finalizer and instance label are checked instead.
func IsKeyspaceSecret(s *corev1.Secret, k *v1alpha1.MetaStoreKeyspace) bool {
	if owner := metav1.GetControllerOf(s); owner != nil {
		return owner.UID == k.UID
	}
	return k.DeletionTimestamp != nil && slices.Contains(s.Finalizers, v1alpha1.FinalizerKeyspace) &&
		s.Labels[LabelInstance] == resources.KeyspaceName(k.Namespace, k.Name)
}

// belongsToOtherCluster reports whether a Secret belongs to a cluster other than c. It checks the owner
// reference, or the app.kubernetes.io/instance label if the Secret has no owner, as after a restore from a
// backup. Other tools may overwrite that label, so it is trusted only if it matches the Secret's name.
func belongsToOtherCluster(o client.Object, c *v1alpha1.MetaStoreCluster) bool {
	owner := metav1.GetControllerOf(o)
	if owner == nil {
		instance := o.GetLabels()[LabelInstance]
		if instance == "" || instance == c.Name || o.GetLabels()[LabelManagedBy] != resources.FieldManager {
			return false
		}
		name := o.GetName()
		return name == resources.MemberTLSSecretName(instance) || name == resources.ClientSecretName(instance)
	}
	return owner.Kind == v1alpha1.KindMetaStoreCluster && owner.Name != c.Name
}
