package cluster

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// keepData is the rule that no step may break, wherever it comes from. A step that destroys
// a member's data passes only if enough other members are proven to have the data, or if
// the user has asked for exactly this. Next applies the rule to every decision.
//
// A refused step becomes a wait. Later stages may act meanwhile, since they can bring the
// missing copies. They may not do so during a deletion, a restore or a recovery, or before
// there is a StatefulSet.
func (w *World) keepData(d *verdict) *verdict {
	loss := w.lossBy(d.Step)
	if loss == "" {
		return d
	}
	limit, yields := time.Duration(0), always
	if _, unwell := w.firstUnhealthy(-1); unwell {
		limit = w.Limits.StartTimeout // once it is well, the step may pass
	}
	if w.Deleting || d.Operation == restore || d.Operation == recovering || w.StatefulSet == nil {
		yields = never
	}
	return &verdict{Decision: *w.waitSinceReported(d.Operation, d.Ordinal, limit, d.Reason, "%s", loss), yields: yields}
}

// dataAtRisk reports the members that alone have the data and whose claims were deleted.
// The deletion of a claim cannot be undone, but it waits until the pod ends. So people have
// to know this before they restart anything.
func dataAtRisk(w *World, blocked *[]Blocked) *verdict {
	if w.Leftover != "" {
		return nil // they were deleted with their cluster
	}
	for _, ordinal := range sorted(w.Pods) {
		if loss := w.lossBy(step(DeletePod, ordinal)); loss != "" {
			*blocked = append(*blocked, Blocked{Reason: ReasonDataAtRisk, Message: loss, Hinders: true})
		}
	}
	return nil
}

// DataAtRisk says that some pod keeps the only copy of the data and must not end.
func (w *World) DataAtRisk() bool { return slices.ContainsFunc(sorted(w.Pods), w.mustStay) }

// mustStay tells whether the pod at an ordinal protects the only copy of the data. Stages that
// look for the next pod skip it and continue with the others.
func (w *World) mustStay(ordinal int) bool { return w.lossBy(step(DeletePod, ordinal)) != "" }

// lossBy says in one sentence which data a step would lose, and what to do; empty if it
// loses none.
//
// Every acknowledged write is in the logs of a majority of the voters. So if a majority is
// left, it has all of them. Before a voter loses intact data, at least one other voter
// needs a volume that stays.
func (w *World) lossBy(s Step) string {
	ends := slices.DeleteFunc(w.endsDataOf(s), w.mayGo)
	if len(ends) == 0 {
		return ""
	}
	voters, others, proven := 0, 0, 0
	needsLasting, lasting := false, false
	for _, m := range w.Members {
		if m.Learner {
			continue
		}
		if s.Action != Remove || m.ID != s.Member {
			voters++
		}
		if slices.Contains(ends, m.Ordinal) {
			p := w.Pods[m.Ordinal]
			standsStill := p.Kept && p.Terminating // a new pod never uses a claim that is being deleted
			needsLasting = needsLasting || !standsStill && dataFailure(p, w.Volumes[m.Ordinal]) == ""
			continue
		}
		others++
		if w.hasData(m) {
			proven++
			lasting = lasting || !w.Volumes[m.Ordinal].Terminating
		}
	}
	for _, ordinal := range ends {
		if v := w.Volumes[ordinal]; s.Action == DeleteVolume && w.ListKnown && w.isForeign(v) {
			return fmt.Sprintf("the volume of ordinal %d has the data of another cluster (%x), and is not deleted; if nobody needs them, delete its claim yourself", ordinal, v.Cluster)
		}
	}
	if proven >= majority(voters) && (lasting || !needsLasting) {
		return ""
	}
	return w.explainLoss(s, ends[0], proven, others)
}

// endsDataOf lists the ordinals whose data a step destroys. It deletes their volume,
// removes their member for good, or ends the pod that alone keeps a deleted claim.
func (w *World) endsDataOf(s Step) []int {
	var pods []int
	switch s.Action {
	case DeleteVolume, Remove:
		return []int{s.Ordinal}
	case DeletePod, ForceDeletePod, ReleasePod, ReleaseVolume:
		pods = []int{s.Ordinal}
	case ApplySet:
		pods = slices.DeleteFunc(sorted(w.Pods), func(ordinal int) bool { return ordinal < s.Replicas })
	}
	return slices.DeleteFunc(pods, func(ordinal int) bool { return !w.claimDeleted(ordinal) || w.brokenForRestore(ordinal) })
}

// claimDeleted tells whether somebody has deleted the claim of an ordinal. Its data then last
// until its pod ends, even if the claim itself is gone.
func (w *World) claimDeleted(ordinal int) bool {
	v, hasVolume := w.Volumes[ordinal]
	p, hasPod := w.Pods[ordinal]
	return v.Terminating || !hasVolume && hasPod && w.Now.After(p.CreatedAt.Add(w.Limits.ClaimGrace))
}

// mayGo tells whether the data at an ordinal may be deleted: there are none, or the user gives
// them up by deleting the cluster or by a recovery from another member.
func (w *World) mayGo(ordinal int) bool {
	v, ok := w.Volumes[ordinal]
	switch {
	case ok && v.Unbound && v.Member == 0:
		return true
	case w.Deleting && w.Spec.DeleteVolumes:
		return true
	}
	return w.Recovery != nil && w.Recovery.Ordinal != ordinal
}

// hasData says that a voter is proven to have its part of the data: it answers for this
// cluster, and its claim was recorded for this very member.
func (w *World) hasData(m Member) bool {
	v := w.Volumes[m.Ordinal]
	for _, a := range w.Alarms {
		if a.Type == v1alpha1.AlarmCorrupt && (a.Member == m.ID || a.Member == 0) {
			return false
		}
	}
	ending := v.Terminating && w.Pods[m.Ordinal].Terminating
	return m.Answers && !ending && v.Member == m.ID && v.Cluster == w.ClusterID
}

// isForeign says that a volume has the data of another cluster. Data that a restore has
// replaced do not count: they were this cluster's own.
func (w *World) isForeign(v Volume) bool {
	return v.Cluster != 0 && v.Cluster != w.ClusterID && !(w.Restored && v.OtherToken)
}

// explainLoss explains which data a refused step would have destroyed, and how to get more
// copies.
func (w *World) explainLoss(s Step, ordinal, proven, others int) string {
	if w.Deleting {
		return fmt.Sprintf("the claim of ordinal %d is being deleted, and its data with it, but spec.deletionPolicy does not say so; if you need the data, "+
			"set the reclaim policy of its PersistentVolume to Retain; then set spec.deletionPolicy to Delete to let the deletion go on", ordinal)
	}
	what := fmt.Sprintf("member %d keeps its volume", ordinal)
	switch {
	case w.claimDeleted(ordinal):
		what = fmt.Sprintf("somebody has deleted the claim of member %d, and its data are lost when its pod ends; "+
			"to be safe, set the reclaim policy of its PersistentVolume to Retain", ordinal)
	case s.Action == Remove:
		what = fmt.Sprintf("member %d is not removed yet", ordinal)
	}
	switch {
	case w.Restore != nil:
		return fmt.Sprintf("%s; restore %s goes on when you have deleted that pod yourself", what, w.Restore.Name)
	case !w.ListKnown:
		return what + "; it is not known which others have the data: keep that pod until a majority of the members answers"
	case proven < others:
		return fmt.Sprintf("%s; only %d of %d others have the data for certain: bring the rest back first", what, proven, others)
	}
	return fmt.Sprintf("%s; too few others have the data: set spec.replicas to %d, and back when the member has a new volume", what, others+3-others%2)
}

// DropForeignAnswers forgets what was learned from members of another cluster. They may
// answer for a moment after Kubernetes has given a pod's address to another pod.
func (w *World) DropForeignAnswers() {
	if !w.ListKnown || w.runsRestored() || w.ClusterID == w.KnownClusterID {
		return
	}
	recorded := false
	for _, v := range w.Volumes {
		if v.Cluster == w.ClusterID {
			return
		}
		recorded = recorded || v.Cluster != 0
	}
	if recorded {
		w.ForeignAnswers, w.ListKnown, w.Members, w.Alarms = true, false, nil, nil
	}
}
