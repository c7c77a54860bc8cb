package restore

import (
	"context"
	"fmt"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
)

// observeKeyspaceRevisions finds the highest revision of any keyspace before an in-place restore, so that the
// restored revisions can be bumped above it. It checks both the members and the MetaStoreKeyspaces, because a
// keyspace may have no MetaStoreKeyspace, and the members may have lost data.
//
// It also asks the members whether this restore was already applied. The usual check, which rejects a restore
// that would lower the revision, cannot detect a repeat after the larger bump.
func (r *Reconciler) observeKeyspaceRevisions(ctx context.Context, o *observedRestore) error {
	w := &o.plannerState
	if w.Mode != v1alpha1.RestoreInPlace || w.Finished || w.ProgressMarker != nil ||
		!w.JobsByKind[restore.VerifyBackupJob].Done || o.cluster == nil || o.cluster.Spec.Keyspaces == nil {
		return nil
	}
	highest, err := r.QueryHighestKeyspaceRevision(ctx, o.cluster)
	if err == nil && !w.AlreadyExecuted {
		w.AlreadyExecuted, err = r.clusterHasRestoreRecord(ctx, o.cluster, o.restore)
	}
	if err != nil {
		w.Cluster.KeyspaceRevisionError = err.Error()
	}
	list := &v1alpha1.MetaStoreKeyspaceList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("list MetaStoreKeyspaces: %w", err)
	}
	for i := range list.Items {
		if k := &list.Items[i]; kube.ClusterKeyForKeyspace(k) == client.ObjectKeyFromObject(o.cluster) {
			highest = max(highest, k.Status.Revision)
		}
	}
	w.Cluster.HighestKeyspaceRevision = highest
	return nil
}
