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
// It uses two sources: the members also know keyspaces that have no MetaStoreKeyspace, and the
// MetaStoreKeyspaces remember revisions that the members have lost. It also checks for a record of this
// restore, because the raised bump would let a repetition pass the revision check.
func (r *Reconciler) observeKeyspaceRevisions(ctx context.Context, o *observedRestore) error {
	w := &o.plannerState
	if w.Mode != v1alpha1.RestoreInPlace || w.Finished || w.ProgressMarker != nil || !w.JobsByKind[restore.VerifyBackupJob].Done || o.cluster == nil || o.cluster.Spec.Keyspaces == nil {
		return nil
	}
	highest, err := r.QueryHighestKeyspaceRevision(ctx, o.cluster)
	if err == nil && !w.AlreadyApplied {
		w.AlreadyApplied, err = r.clusterHasRestoreRecord(ctx, o.cluster, o.restore)
	}
	if err != nil {
		w.Cluster.KeyspaceRevisionError = err.Error()
	}
	list := &v1alpha1.MetaStoreKeyspaceList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("list MetaStoreKeyspaces: %w", err)
	}
	for i := range list.Items {
		if k := &list.Items[i]; cluster.ClusterKeyForKeyspace(k) == client.ObjectKeyFromObject(o.cluster) {
			highest = max(highest, k.Status.Revision)
		}
	}
	w.Cluster.HighestKeyspaceRevision = highest
	return nil
}
