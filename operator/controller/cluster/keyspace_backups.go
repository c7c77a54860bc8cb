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
func (r *Reconciler) keyspaceBackups(ctx context.Context, o *observation) (out plan.KeyspaceBackups) {
	if o.cluster.Spec.Keyspaces == nil || o.isOrphaned() {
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
	admits, err := r.namespaceFilter(ctx, o)
	if err != nil {
		return plan.KeyspaceBackups{ListError: err.Error()}
	}
	for _, k := range all {
		switch name := client.ObjectKeyFromObject(k).String(); {
		case k.Status.Keyspace == "" && !admits(k.Namespace): // any namespace can reference the cluster
		case k.DeletionTimestamp == nil:
			out.Live = append(out.Live, name)
		case awaitsFinalBackup(k):
			out.Deleting = append(out.Deleting, name)
		}
	}
	// The cache is unordered, and the status must not change on every reconcile.
	slices.Sort(out.Live)
	slices.Sort(out.Deleting)
	if at := o.cluster.DeletionTimestamp; at != nil {
		out.ClusterDeletedAt = at.Time
	}
	return out
}
