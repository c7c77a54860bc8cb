package restore

import "metastore.io/metastore/api/v1alpha1"

// forceNewCluster authorizes quorum recovery, as the recover-quorum annotation would, and tracks its
// progress.
func (w *State) forceNewCluster() Decision {
	const step = v1alpha1.RestoreStepRecover
	c := w.Cluster
	switch {
	case c == nil:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.MissingTimeout, "ClusterMissing", "Waiting for the MetaStoreCluster to be created")
	case c.Recovering:
		return w.wait(step, w.Limits.ServeTimeout, "Recovering", "Forcing a new cluster: %s", c.Message)
	case c.Available && w.Step != step:
		return failed(step, Failure{"QuorumServes", "The cluster has a quorum, so there is no need to force a new cluster"})
	case c.Available && c.Recovered:
		return Decision{Step: step, Outcome: Complete, Reason: "Recovered", Message: "A new cluster was forced and is serving"}
	case c.Available:
		return Decision{Step: step, Outcome: Complete, Reason: "QuorumServes", Message: "The cluster has regained its quorum"}
	case c.Paused:
		return w.wait(v1alpha1.RestoreStepPrepare, 0, "Paused", "Waiting for the cluster to be unpaused")
	case w.AlreadyApplied && w.Step != step:
		return failed(step, Failure{"CarriedOut", "A restore with this name has already allowed forcing a new cluster, and is not " +
			"repeated; to allow it again, create a restore with another name"})
	case !c.RecoveryAllowed && c.HasUnadoptedData && !c.DataLost:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.ServeTimeout, "ClusterUnknown", "%s; to force a new cluster without the "+
			"unreachable members, set the cluster's annotation %s to %s",
			w.unknownClusterMessage(), v1alpha1.AnnotationRecoverQuorum, c.NextPermission)
	case !c.RecoveryAllowed && !c.Recovered && !w.AlreadyApplied: // authorize only once
		return decision(AllowRecovery, step, "Confirmed", "Allowing the operator to force a new cluster from the most up-to-date surviving member")
	}
	return w.wait(step, w.Limits.ServeTimeout, "Recovering", "Looking for a surviving member to force a new cluster from: %s", c.Message)
}
