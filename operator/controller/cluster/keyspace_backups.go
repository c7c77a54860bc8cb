package cluster

import (
	"context"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// observeKeyspaceBackups finds the MetaStoreKeyspaces that must be backed up before they are deleted, and so
// delay the deletion of their cluster. An error is returned in the result instead of failing the reconcile,
// because it matters only when the cluster is deleted.
func (r *Reconciler) observeKeyspaceBackups(ctx context.Context, o *observedCluster) (out plan.KeyspaceBackups) {
	if o.cluster.Spec.Keyspaces == nil || o.isDeletedWithOrphanPolicy() {
		return out
	}
	all, err := r.listKeyspaces(ctx, o)
	if err != nil {
		return plan.KeyspaceBackups{ListError: err.Error()}
	}
	all = slices.DeleteFunc(all, func(k *v1alpha1.MetaStoreKeyspace) bool { return k.Spec.DeletionPolicy != v1alpha1.KeyspaceBackup })
	if len(all) == 0 {
		return out
	}
	admits, err := r.allowedNamespaceFilter(ctx, o)
	if err != nil {
		return plan.KeyspaceBackups{ListError: err.Error()}
	}
	for _, k := range all {
		switch name := client.ObjectKeyFromObject(k).String(); {
		// Ignore a keyspace from a namespace that the cluster does not allow. Otherwise, any user could block
		// the cluster's deletion by creating a MetaStoreKeyspace that refers to it.
		case k.Status.Keyspace == "" && !admits(k.Namespace):
		case k.DeletionTimestamp == nil:
			out.LiveKeyspaces = append(out.LiveKeyspaces, name)
		case awaitsFinalBackup(k):
			out.DeletingKeyspaces = append(out.DeletingKeyspaces, name)
		}
	}
	// Sort the names, because the cache lists objects in random order and the status message that contains
	// them must not change on every reconcile.
	slices.Sort(out.LiveKeyspaces)
	slices.Sort(out.DeletingKeyspaces)
	if at := o.cluster.DeletionTimestamp; at != nil {
		out.ClusterDeletedAt = at.Time
	}
	return out
}
