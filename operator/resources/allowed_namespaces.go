package resources

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
)

// AllowsNamespace reports whether a cluster serves MetaStoreKeyspaces from a namespace. The namespace's
// labels are needed only if SelectsNamespacesByLabel is true.
func AllowsNamespace(c *v1alpha1.MetaStoreCluster, namespace *corev1.Namespace) bool {
	if c.Spec.Keyspaces == nil {
		return false
	}
	allowed := c.Spec.Keyspaces.AllowedNamespaces
	if allowed == nil {
		return namespace.Name == c.Namespace
	}
	switch allowed.From {
	case v1alpha1.NamespacesAll:
		return true
	case v1alpha1.NamespacesSame:
		return namespace.Name == c.Namespace
	case v1alpha1.NamespacesSelector:
		if allowed.Selector == nil {
			return false
		}
		selector, err := metav1.LabelSelectorAsSelector(allowed.Selector)
		return err == nil && selector.Matches(labels.Set(namespace.Labels))
	}
	return false
}

// SelectsNamespacesByLabel reports whether a cluster selects its allowed namespaces with a label selector.
func SelectsNamespacesByLabel(c *v1alpha1.MetaStoreCluster) bool {
	k := c.Spec.Keyspaces
	return k != nil && k.AllowedNamespaces != nil && k.AllowedNamespaces.From == v1alpha1.NamespacesSelector
}
