package restore

import "metastore.io/metastore/api/v1alpha1"

// forceNewCluster allows the cluster to recover its quorum, as the annotation would,
// and follows what becomes of that.
func (w *World) forceNewCluster() Decision {
	const step = v1alpha1.RestoreStepRecover
	c := w.Cluster
	switch {
	case c == nil:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.MissingTimeout, "ClusterMissing", "the cluster does not exist yet")
	case c.Recovering:
		return w.wait(step, w.Limits.ServeTimeout, "Recovering", "the cluster begins anew: %s", c.Message)
	case c.Available && w.Step != step:
		return failed(step, Failure{"QuorumServes", "a quorum of the cluster serves; there is nothing to begin anew"})
	case c.Available && c.Recovered:
		return Decision{Step: step, Outcome: Complete, Reason: "Recovered", Message: "the cluster has begun anew and serves"}
	case c.Available:
		return Decision{Step: step, Outcome: Complete, Reason: "QuorumServes", Message: "a quorum of the cluster serves again"}
	case c.Paused:
		return w.wait(v1alpha1.RestoreStepPrepare, 0, "Paused", "the cluster is paused")
	case w.CarriedOut && w.Step != step:
		return failed(step, Failure{"CarriedOut", "a restore of this name has allowed the cluster to begin anew already, and is not repeated; to allow it again, make the restore with another name"})
	case !c.RecoveryAllowed && c.Unreported && !c.DataLost:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.ServeTimeout, "ClusterUnknown", "%s; to begin anew without the members that are silent, set the cluster's annotation %s to %s",
			w.unknownCluster(), v1alpha1.AnnotationRecoverQuorum, c.NextPermission)
	case !c.RecoveryAllowed && !c.Recovered && !w.CarriedOut: // once
		return act(Allow, step, "Confirmed", "the cluster may begin anew from the best member that is left")
	}
	return w.wait(step, w.Limits.ServeTimeout, "Recovering", "the cluster looks for a member to begin anew from: %s", c.Message)
}
