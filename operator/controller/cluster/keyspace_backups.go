package cluster

import (
	"context"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// observeKeyspaceBackups finds the MetaStoreKeyspaces that need the cluster for a final backup. A failure is
// passed to the planner, because it must delay only a deletion.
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
		case k.Status.Keyspace == "" && !admits(k.Namespace): // any namespace can reference the cluster
		case k.DeletionTimestamp == nil:
			out.LiveKeyspaces = append(out.LiveKeyspaces, name)
		case awaitsFinalBackup(k):
			out.DeletingKeyspaces = append(out.DeletingKeyspaces, name)
		}
	}
	// The cache is unordered, and the status must not change on every reconcile.
	slices.Sort(out.LiveKeyspaces)
	slices.Sort(out.DeletingKeyspaces)
	if at := o.cluster.DeletionTimestamp; at != nil {
		out.ClusterDeletedAt = at.Time
	}
	return out
}
