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

// GetClusterSecret returns a Secret that the operator writes for a cluster, or nil if it does not exist. If
// the name already belongs to another cluster, the Secret uses a fallback name, and keeps that name after the
// other cluster is gone. actualName is the name that the Secret has or will have.
func GetClusterSecret(ctx context.Context, live client.Reader, c *v1alpha1.MetaStoreCluster, name string) (s *corev1.Secret, actualName string, err error) {
	first, err := GetOrNil(ctx, live, c, name, &corev1.Secret{})
	if err != nil || first != nil && !belongsToOtherCluster(first, c) {
		return first, name, err
	}
	actualName = resources.FallbackSecretName(c.Name, name)
	second, err := GetOrNil(ctx, live, c, actualName, &corev1.Secret{})
	if first == nil && second == nil {
		actualName = name
	}
	return second, actualName, err
}

// IsKeyspaceSecret reports whether the operator wrote a Secret for this particular MetaStoreKeyspace. The
// Secret's name is not enough, because two MetaStoreKeyspaces may specify the same name.
//
// Deleting the MetaStoreKeyspace with --cascade=orphan removes the Secret's owner reference while the
// keyspace's final backup still needs the Secret. The Secret is then recognized by its finalizer and by the
// keyspace name in its instance label.
func IsKeyspaceSecret(s *corev1.Secret, k *v1alpha1.MetaStoreKeyspace) bool {
	if owner := metav1.GetControllerOf(s); owner != nil {
		return owner.UID == k.UID
	}
	return k.DeletionTimestamp != nil && slices.Contains(s.Finalizers, v1alpha1.FinalizerKeyspace) &&
		s.Labels[LabelInstance] == resources.KeyspaceName(k.Namespace, k.Name)
}

// belongsToOtherCluster reports whether a Secret belongs to a cluster other than c, according to its owner
// reference. A Secret that has outlived its cluster or was restored from a backup has no owner, so the
// cluster name in its instance label is used instead. Other tools may have overwritten that label, so it
// counts only if the Secret's name is derived from it.
func belongsToOtherCluster(o client.Object, c *v1alpha1.MetaStoreCluster) bool {
	owner := metav1.GetControllerOf(o)
	if owner == nil {
		instance := o.GetLabels()[LabelInstance]
		return instance != "" && instance != c.Name && o.GetLabels()[LabelManagedBy] == resources.FieldManager &&
			(o.GetName() == resources.MemberTLSSecretName(instance) || o.GetName() == resources.ClientSecretName(instance))
	}
	return owner.Kind == v1alpha1.KindMetaStoreCluster && owner.Name != c.Name
}
