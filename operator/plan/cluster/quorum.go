package cluster

import "time"

// AnnotationCluster is the PVC annotation with the ID of the cluster whose data the volume holds.
const AnnotationCluster = "metastore.io/cluster-id"

// quorum blocks all later stages while the membership is unknown. A missing response proves nothing about a
// member, so no member is added or removed.
func quorum(w *World) *Decision {
	if w.ListKnown {
		return nil
	}
	if w.ForeignAnswers {
		return w.waitSinceReported(findQuorum, -1, time.Minute, ReasonForeignCluster,
			"no changes are made because the responding members belong to cluster %x, but the volumes belong to a different cluster; "+
				"check what the members' DNS names resolve to, or remove the annotation %s from the PVCs if you replaced the data yourself", w.ClusterID, AnnotationCluster)
	}
	if w.runsRestored() {
		return w.awaitRestored()
	}
	if !w.Bootstrapped {
		return w.awaitSeed()
	}
	ready, ordinals := 0, sorted(w.Pods)
	for _, ordinal := range ordinals {
		p := w.Pods[ordinal]
		if d := dataFailure(p, w.Volumes[ordinal]); d != "" && w.StatefulSet.Replicas == 1 {
			return w.waitSinceReported(findQuorum, ordinal, 0, d,
				"%s, and there is no other member to replicate from; restore a backup, or recover the volume", explain(ordinal, d))
		}
		if p.Ready {
			ready++
		}
	}
	if d := w.beginRecovery(); d != nil {
		return d
	}
	if ready >= majority(max(1, len(ordinals))) {
		return w.waitSinceReported(findQuorum, -1, time.Minute, ReasonUnreachable,
			"%d pods are ready, but the operator cannot reach any member, so no changes are made; check that the operator can connect to the client port", ready)
	}
	return w.waitSinceReported(findQuorum, -1, w.Limits.StartTimeout, ReasonQuorumLost,
		"quorum is lost: %d of %d pods are ready; bring the other members back%s", ready, w.StatefulSet.Replicas, w.usedPermission())
}

// awaitFirstMember waits for the first member of a new cluster to serve.
func (w *World) awaitSeed() *Decision {
	p, ok := w.Pods[0]
	if !ok {
		return w.waitSinceReported(bootstrap, 0, w.Limits.ObjectTimeout, "PodMissing",
			"waiting for the StatefulSet controller to create pod 0")
	}
	if why := dataFailure(p, w.Volumes[0]); why != "" {
		return w.waitSinceReported(bootstrap, 0, 0, why, "%s; this cluster was never bootstrapped: if the data on that volume is "+
			"not needed, delete its PVC and then its pod", explain(0, why))
	}
	if why := startObstacle(p); why != "" {
		return w.waitSinceReported(bootstrap, 0, w.Limits.StartTimeout, why, "%s", explain(0, why))
	}
	return wait(bootstrap, 0, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting,
		"the first member is starting%s", p.because())
}

// statusSuffix returns the state of the pod's container as a suffix for a message, including the kubelet's
// reason if the container is not running.
func (p Pod) because() string {
	switch {
	case p.Waiting != "":
		return ": " + p.Waiting
	case p.Running:
		return "; its container is running"
	}
	return ""
}

// foreignMembers reports members that the operator did not add. They are never removed and keep their vote.
// The cluster is not scaled while one exists, because the operator cannot tell whether it is healthy.
func foreignMembers(w *World, blocked *[]Blocked) *verdict {
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			*blocked = append(*blocked, Blocked{Reason: ReasonForeignMember, Message: "the cluster has a member that does not belong to " +
				"any of its pods; remove it with etcdctl member remove if it is not needed"})
			break
		}
	}
	return nil
}
