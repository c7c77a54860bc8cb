package keyspace

import (
	"context"
	"fmt"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/replica"
	"metastore.io/metastore/operator/plan/keyspace"
)

// reconcileReplica applies spec.replicaOf once the keyspace needs no other step, or immediately if it requests a
// promotion. It returns d, or the reason why replication keeps the keyspace from being ready.
func (r *Reconciler) reconcileReplica(ctx context.Context, o *observedKeyspace, d keyspace.Decision) keyspace.Decision {
	k := o.keyspaceObject
	w := &o.plannerState
	o.replica = replica.Store{Object: k, Cluster: o.cluster, Spec: k.Spec.ReplicaOf, LastStatus: k.Status.Replica, Keyspace: w.Name}
	if w.ObservedKeyspace == nil || w.Deleting || w.RestorePendingReason != nil {
		return d
	}
	if !o.cluster.Spec.Keyspaces.AllowReplicas {
		o.replica.NotAllowed = fmt.Sprintf(
			"MetaStoreCluster %s does not allow spec.replicaOf; its owner can set spec.keyspaces.allowReplicas",
			kube.ClusterKeyForKeyspace(k))
	}
	o.replica.Observe(ctx, o.clusterConn.keyspaceClient, o.clusterConn.Endpoints)
	if d.Action == keyspace.NoAction || o.replica.WantsPromotion() {
		o.replica.Apply(ctx, r.APIReader, r.EventRecorder)
	}
	otherwiseHealthy := d.KeyspaceReady || d.Reason == v1alpha1.ReasonKeyspaceImporting
	if report := o.replica.Report(); report.BlocksReady && otherwiseHealthy {
		return keyspace.Decision{Reason: report.Reason, Message: report.Message, Stalled: report.Stalled}
	}
	return d
}

// isStandby reports whether a cluster follows all keyspaces of another one, or may be about to. A keyspace that the
// operator created there would accept writes, and could then never follow its source.
func isStandby(c *v1alpha1.MetaStoreCluster) bool {
	spec := c.Spec.ReplicaOf
	status := c.Status.Replica
	if status != nil && status.Phase != v1alpha1.ReplicaNone {
		return status.AllKeyspaces
	}
	return spec != nil && spec.Keyspace == "" && spec.Promote == ""
}
