package restore

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// A restore must not run again when a GitOps tool recreates its MetaStoreRestore. Annotations on the PVCs
// list the applied restores, but a disaster recovery starts with new PVCs. The operator therefore also
// records each applied restore in the cluster's data; see member.RestoreRecorder.
//
// Clusters without keyspaces get no such records, because their only client may expect to own all keys. For
// them, a repeated in-place restore would lower the revision, and is rejected with the reason RevisionBehind.

// restoreRecordCheckInterval is how often the operator checks that a finished restore is still recorded as
// applied in the cluster's data. A later in-place restore of the cluster may have removed the record.
const restoreRecordCheckInterval = time.Hour

// keyspaceNameForRestoreRecord returns the keyspace name to store in the record that marks restore r as
// applied. It is "default" for a restore of the whole cluster.
func keyspaceNameForRestoreRecord(r *v1alpha1.MetaStoreRestore) string {
	if r.Spec.Mode == v1alpha1.RestoreKeyspace {
		return resources.KeyspaceName(r.Namespace, r.Spec.KeyspaceName)
	}
	return "default"
}

// clusterHasRestoreRecord reports whether the cluster's own data records that the restore was already
// applied.
func (r *Reconciler) clusterHasRestoreRecord(
	ctx context.Context, c *v1alpha1.MetaStoreCluster, object *v1alpha1.MetaStoreRestore,
) (bool, error) {
	conn, err := r.ResolveMemberConnection(ctx, c)
	if err != nil {
		return false, err
	}
	records := r.NewRestoreRecordsClient(conn.Credentials)
	for _, id := range completed.RestoreRequestIDs(object) {
		if found, err := records.IsRestoreRecorded(ctx, conn.Endpoints, keyspaceNameForRestoreRecord(object), id); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// observeKeyspaceRestoreRecord asks the members whether a keyspace restore that is about to start was already
// applied. If they do not respond, the restore waits.
func (r *Reconciler) observeKeyspaceRestoreRecord(ctx context.Context, o *observedRestore) error {
	w := &o.plannerState
	k := o.plannerState.Keyspace
	if _, begun := w.JobsByKind[restore.LoadKeyspaceJob]; begun || w.Finished || w.AlreadyExecuted || k == nil ||
		k.BootstrapsFromRestore || !k.AcceptsConnections {
		return nil
	}
	c := &v1alpha1.MetaStoreCluster{}
	err := r.APIReader.Get(ctx, kube.ClusterKeyForKeyspace(o.keyspace), c)
	if err == nil {
		w.AlreadyExecuted, err = r.clusterHasRestoreRecord(ctx, c, o.restore)
	}
	if err != nil {
		k.AcceptsConnections = false
		k.ReadyMessage = "cannot determine whether this restore was already applied: " + err.Error()
	}
	return nil
}

// ensureRestoreRecordedAsApplied makes sure that a finished restore is recorded as applied in the cluster's data, and
// schedules the next check. This also covers restores that finished under an older operator, which wrote no
// such records.
func (r *Reconciler) ensureRestoreRecordedAsApplied(ctx context.Context, object *v1alpha1.MetaStoreRestore) (ctrl.Result, error) {
	if !shouldRecordRestoreInCluster(object) {
		return ctrl.Result{}, nil
	}
	if failed := meta.FindStatusCondition(object.Status.Conditions, v1alpha1.ConditionFailed); failed != nil &&
		failed.Reason != v1alpha1.ReasonRestoreAlreadyExecuted {
		return ctrl.Result{}, nil
	}
	c, err := r.getTargetClusterIfKeyspacesEnabled(ctx, object)
	switch {
	case err != nil:
		return ctrl.Result{}, err
	case c == nil, c.Spec.Hibernated:
		return ctrl.Result{RequeueAfter: restoreRecordCheckInterval}, nil
	case !meta.IsStatusConditionTrue(c.Status.Conditions, v1alpha1.ConditionAvailable):
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.IdlePollInterval}, nil
	}
	pvcs, err := r.listMemberPVCs(ctx, client.ObjectKeyFromObject(c))
	if err != nil {
		return ctrl.Result{}, err
	}
	if !isRestoreListedOnPVCs(object, pvcs) {
		return ctrl.Result{RequeueAfter: restoreRecordCheckInterval}, nil
	}
	if err := r.writeRestoreRecord(ctx, c, object); err != nil {
		return ctrl.Result{}, err
	}
	return ctrl.Result{RequeueAfter: restoreRecordCheckInterval}, nil
}

// tryRecordRestoreAsApplied records in the cluster's data that a restore was applied, just before the
// restore is reported as complete, so that a backup taken right afterwards contains the record. A failure
// does not delay the completion, because the data is already restored and ensureRestoreRecordedAsApplied retries.
func (r *Reconciler) tryRecordRestoreAsApplied(ctx context.Context, object *v1alpha1.MetaStoreRestore) {
	c, err := r.getTargetClusterIfKeyspacesEnabled(ctx, object)
	if c != nil {
		err = r.writeRestoreRecord(ctx, c, object)
	}
	if err != nil {
		ctrl.LoggerFrom(ctx).Error(err, "Failed to record the restore in the cluster; will retry")
	}
}

func (r *Reconciler) writeRestoreRecord(ctx context.Context, c *v1alpha1.MetaStoreCluster, object *v1alpha1.MetaStoreRestore) error {
	conn, err := r.ResolveMemberConnection(ctx, c)
	if err != nil {
		return fmt.Errorf("connect to MetaStoreCluster %s: %w", c.Name, err)
	}
	records := r.NewRestoreRecordsClient(conn.Credentials)
	for _, id := range completed.RestoreRequestIDs(object) {
		if err := records.RecordRestore(ctx, conn.Endpoints, keyspaceNameForRestoreRecord(object), id); err != nil {
			return err
		}
	}
	return nil
}

// shouldRecordRestoreInCluster reports whether restores of this spec.mode write a record into the cluster's data,
// which prevents them from being applied twice.
func shouldRecordRestoreInCluster(r *v1alpha1.MetaStoreRestore) bool {
	return r.Spec.Mode == v1alpha1.RestoreKeyspace || r.Spec.Mode == v1alpha1.RestoreInPlace
}

// getTargetClusterIfKeyspacesEnabled returns the cluster that a restore targets if it has keyspaces enabled, and
// otherwise nil. It reads the cluster from the cache, because every finished restore calls it repeatedly
// while the cluster is unavailable.
func (r *Reconciler) getTargetClusterIfKeyspacesEnabled(
	ctx context.Context, object *v1alpha1.MetaStoreRestore,
) (*v1alpha1.MetaStoreCluster, error) {
	key := client.ObjectKey{Namespace: object.Namespace, Name: object.Spec.ClusterName}
	if object.Spec.Mode == v1alpha1.RestoreKeyspace {
		k, err := kube.GetOrNil(ctx, r.APIReader, object, object.Spec.KeyspaceName, &v1alpha1.MetaStoreKeyspace{})
		if k == nil || k.Status.Keyspace == "" {
			return nil, err
		}
		key = kube.ClusterKeyForKeyspace(k)
	}
	c := &v1alpha1.MetaStoreCluster{}
	if err := r.Client.Get(ctx, key, c); err != nil || c.Spec.Keyspaces == nil {
		return nil, client.IgnoreNotFound(err)
	}
	return c, nil
}

// isRestoreListedOnPVCs reports whether a cluster's PVCs list a restore as applied.
func isRestoreListedOnPVCs(r *v1alpha1.MetaStoreRestore, pvcs []*corev1.PersistentVolumeClaim) bool {
	if r.Spec.Mode == v1alpha1.RestoreKeyspace {
		return completed.IsKeyspaceRestoreRecorded(r, pvcs)
	}
	return completed.ContainsRestore(completed.RequestIDs(pvcs...), r)
}
