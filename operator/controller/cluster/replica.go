package cluster

import (
	"context"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/replica"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// observeReplica reads the default keyspace's role in replication. It does so even without spec.replicaOf, because
// the cluster may have been fenced, or made a replica from the command line.
func (o *observedCluster) observeReplica(ctx context.Context) {
	o.replica = replica.Store{Object: o.cluster, Cluster: o.cluster, Spec: o.cluster.Spec.ReplicaOf, LastStatus: o.cluster.Status.Replica}
	if o.plannerState.MembershipKnown {
		o.replica.Observe(ctx, o.memberClient, o.voterEndpoints())
	}
	o.plannerState.IsReadOnly = o.replica.IsReadOnly()
}

// applyReplicaSpec applies spec.replicaOf. It does not wait for all members to be healthy, because a standby may
// have to be promoted in any state.
func (r *Reconciler) applyReplicaSpec(ctx context.Context, o *observedCluster, d plan.Decision) {
	c := o.cluster
	isDue := d.Step.Action == plan.NoAction || o.replica.WantsPromotion()
	active := !c.Spec.Paused && !c.Spec.Hibernated && c.DeletionTimestamp == nil
	recovering := d.Operation == v1alpha1.OperationRestore || d.Operation == v1alpha1.OperationRecover
	if isDue && active && !recovering {
		o.replica.Apply(ctx, r.APIReader, r.EventRecorder)
	}
}
