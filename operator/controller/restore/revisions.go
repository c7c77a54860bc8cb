package restore

import (
	"context"
	"fmt"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/plan/restore"
)

// observeKeyspaceRevisions finds the highest keyspace revision before an in-place restore stops the members.
// The members also know keyspaces without a MetaStoreKeyspace, and the MetaStoreKeyspaces remember revisions
// that the members have lost. It also looks for the record of the restore, because raising the bump for
// keyspaces would let a repetition pass.
func (r *Reconciler) observeKeyspaceRevisions(ctx context.Context, o *observation) error {
	w := &o.world
	if w.Mode != v1alpha1.RestoreInPlace || w.Finished || w.Mark != nil || !w.Jobs[restore.Verify].Done || o.cluster == nil || o.cluster.Spec.Keyspaces == nil {
		return nil
	}
	highest, err := r.HighestKeyspaceRevision(ctx, o.cluster)
	if err == nil && !w.CarriedOut {
		w.CarriedOut, err = r.isRecorded(ctx, o.cluster, o.restore)
	}
	if err != nil {
		w.Cluster.KeyspacesUnknown = err.Error()
	}
	list := &v1alpha1.MetaStoreKeyspaceList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("list MetaStoreKeyspaces: %w", err)
	}
	for i := range list.Items {
		if k := &list.Items[i]; cluster.KeyOf(k) == client.ObjectKeyFromObject(o.cluster) {
			highest = max(highest, k.Status.Revision)
		}
	}
	w.Cluster.KeyspaceRevision = highest
	return nil
}
