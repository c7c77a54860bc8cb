package kube

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// IsNamespaceDeleting reports whether the namespace of sibling is being deleted. The operator may lack
// permission to read namespaces, so it tries a dry-run create there, which the API server rejects with a
// specific cause if the namespace is terminating.
func IsNamespaceDeleting(ctx context.Context, c client.Client, sibling client.Object) (bool, error) {
	probe := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: sibling.GetNamespace(), GenerateName: sibling.GetName() + "-"}}
	err := c.Create(ctx, probe, client.DryRunAll)
	if apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return true, nil
	}
	if apierrors.IsForbidden(err) { // the dry run was forbidden for a reason other than namespace termination, such as a ResourceQuota
		return false, nil
	}
	return false, err
}

// ClusterKeyForKeyspace returns the namespace and name of the cluster that a MetaStoreKeyspace references.
func ClusterKeyForKeyspace(k *v1alpha1.MetaStoreKeyspace) types.NamespacedName {
	return types.NamespacedName{Namespace: cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace), Name: k.Spec.ClusterRef.Name}
}
