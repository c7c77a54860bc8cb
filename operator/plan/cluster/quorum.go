package cluster

import "time"

// AnnotationCluster, on a claim, is the ID of the cluster whose data it holds.
const AnnotationCluster = "metastore.io/cluster-id"

// quorum stops everything that needs the membership while it is unknown. Silence proves
// nothing, so no member is removed or added.
func quorum(w *World) *Decision {
	if w.ListKnown {
		return nil
	}
	if w.ForeignAnswers {
		return w.waitSinceReported(findQuorum, -1, time.Minute, ReasonForeignCluster,
			"the members that answer belong to cluster %x, and the volumes to another one, so nothing is changed; check where the "+
				"names of the members lead, or remove the annotation %s from the claims if you have replaced the data yourself", w.ClusterID, AnnotationCluster)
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
				"%s, and there is no other member to copy from; restore a backup, or bring the volume back", explain(ordinal, d))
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
			"%d pods are ready, but none of their members answers the operator, so nothing is changed; check that the operator can "+
				"reach their client port", ready)
	}
	return w.waitSinceReported(findQuorum, -1, w.Limits.StartTimeout, ReasonQuorumLost,
		"no majority of the members answers; %d of %d pods are ready: bring the others back%s", ready, w.StatefulSet.Replicas, w.usedPermission())
}

// awaitSeed waits for the first member to serve.
func (w *World) awaitSeed() *Decision {
	p, ok := w.Pods[0]
	if !ok {
		return w.waitSinceReported(bootstrap, 0, w.Limits.ObjectTimeout, "PodMissing",
			"the StatefulSet controller has not made pod 0 yet")
	}
	if why := dataFailure(p, w.Volumes[0]); why != "" {
		return w.waitSinceReported(bootstrap, 0, 0, why, "%s; this cluster has never served: if nobody needs what is on that volume, delete its claim and then its pod", explain(0, why))
	}
	if why := startObstacle(p); why != "" {
		return w.waitSinceReported(bootstrap, 0, w.Limits.StartTimeout, why, "%s", explain(0, why))
	}
	return wait(bootstrap, 0, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting,
		"the first member is starting%s", p.because())
}

// because returns the kubelet's explanation for a pod that does not run, as the end of a
// sentence.
func (p Pod) because() string {
	switch {
	case p.Waiting != "":
		return ": " + p.Waiting
	case p.Running:
		return ", its container runs"
	}
	return ""
}

// foreignMembers reports members that the operator did not make. They are never
// removed and keep their vote. Since the operator cannot know whether they are
// healthy, the cluster keeps its size.
func foreignMembers(w *World, blocked *[]Blocked) *verdict {
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			*blocked = append(*blocked, Blocked{Reason: ReasonForeignMember, Message: "the cluster has a member that " +
				"belongs to none of its pods; remove it with etcdctl member remove if nobody needs it"})
			break
		}
	}
	return nil
}
