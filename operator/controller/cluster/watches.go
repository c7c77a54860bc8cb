package cluster

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// mapObjectToCluster maps a pod or PVC to its cluster by the instance label.
func mapObjectToCluster(_ context.Context, o client.Object) []reconcile.Request {
	name := o.GetLabels()[kube.LabelInstance]
	if name == "" || o.GetLabels()[kube.LabelComponent] != resources.ComponentMember {
		return nil
	}
	return []reconcile.Request{{NamespacedName: types.NamespacedName{Namespace: o.GetNamespace(), Name: name}}}
}

// mapSecretToClusters maps a Secret to the clusters that read it, so that a change to the Secret takes effect
// immediately.
func (r *Reconciler) mapSecretToClusters(ctx context.Context, o client.Object) []reconcile.Request {
	list := &v1alpha1.MetaStoreClusterList{}
	if err := r.Client.List(ctx, list, client.InNamespace(o.GetNamespace())); err != nil {
		ctrl.LoggerFrom(ctx).Error(err, "failed to list the clusters that reference a Secret", "secret", o.GetName())
		return nil // dropping the event is harmless, because all clusters are also reconciled periodically
	}
	var out []reconcile.Request
	for i := range list.Items {
		c := &list.Items[i]
		if slices.Contains(referencedSecretNames(c), o.GetName()) {
			out = append(out, reconcile.Request{NamespacedName: types.NamespacedName{Namespace: c.Namespace, Name: c.Name}})
		}
	}
	return out
}

// referencedSecretNames returns the names of the Secrets that the operator reads for a cluster.
func referencedSecretNames(c *v1alpha1.MetaStoreCluster) []string {
	var out []string
	if t := c.Spec.TLS; t != nil {
		out = append(out, managedSecretNames(c)...)
		if t.Client != nil {
			out = append(out, secretRefNames(t.Client.OperatorSecretRef)...)
		}
	}
	if a := c.Spec.Auth; a != nil {
		out = append(out, resources.RootPasswordSecretName(c.Name), a.RootCredentialsSecretRef.Name)
	}
	if r := c.Spec.ReplicaOf; r != nil {
		out = slices.Concat(out, secretRefNames(r.TLSSecretRef), secretRefNames(r.CredentialsSecretRef))
	}
	for _, e := range clientAndPeerCertRoles {
		if source := certSource(c, e); source != nil {
			out = append(out, secretRefNames(source.SecretRef)...)
			if source.CertManager != nil {
				out = append(out, resources.CertManagerCertificateName(c.Name, string(e)),
					resources.CertManagerCertificateName(c.Name, operatorCertificateName))
			}
		}
	}
	return out
}

// managedSecretNames returns the names of the Secrets that the operator writes for a cluster.
func managedSecretNames(c *v1alpha1.MetaStoreCluster) []string {
	members := resources.MemberTLSSecretName(c.Name)
	clients := resources.ClientSecretName(c.Name)
	return []string{
		members, resources.FallbackSecretName(c.Name, members), clients, resources.FallbackSecretName(c.Name, clients),
		resources.CASecretName(c.Name), resources.RootPasswordSecretName(c.Name),
	}
}

func secretRefNames(ref *v1alpha1.SecretRef) []string {
	if ref == nil {
		return nil
	}
	return []string{ref.Name}
}
