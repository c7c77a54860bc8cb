package cluster

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// preventDataLoss enforces the planner's safety rule, which Next applies to the decision of every stage: a
// step may destroy a member's data only if enough other members are known to have a copy, or if the user
// explicitly requested it.
//
// An unsafe step is replaced by a wait. Later stages may normally act during that wait, because they can
// restore the missing copies; excludesOtherWork has the exceptions.
func (w *State) preventDataLoss(d *stageResult) *stageResult {
	loss := w.checkDataLoss(d.Step)
	if loss == "" {
		return d
	}
	limit := time.Duration(0)
	yields := runLaterStages
	if _, anyUnhealthy := w.firstUnhealthyMember(-1); anyUnhealthy {
		limit = w.Limits.MemberStartTimeout // allow time for the unhealthy member to recover, which may make the step safe
	}
	if w.excludesOtherWork(d.Decision) {
		yields = blockLaterStages
	}
	return &stageResult{Decision: *w.waitWithTimeout(d.Operation, d.MemberOrdinal, limit, d.Reason, "%s", loss), laterStagePolicy: yields}
}

// reportDataAtRisk reports members whose PVC was deleted and whose data has too few other copies. A PVC
// deletion cannot be undone, but it takes effect only when the pod terminates, so users must be warned before
// they restart anything.
func reportDataAtRisk(w *State, blocked *[]SpecProblem) *stageResult {
	if w.PreviousClusterObjectName != "" {
		return nil // the PVCs belong to a deleted cluster with the same name, so their deletion is expected
	}
	for _, ordinal := range sortedOrdinals(w.PodsByOrdinal) {
		if loss := w.checkDataLoss(newStep(DeletePod, ordinal)); loss != "" {
			*blocked = append(*blocked, SpecProblem{Reason: v1alpha1.ReasonDataAtRisk, Message: loss, IsLikelyRootCause: true})
		}
	}
	return nil
}

// DataAtRisk reports whether terminating some pod would lose data.
func (w *State) DataAtRisk() bool {
	return slices.ContainsFunc(sortedOrdinals(w.PodsByOrdinal), w.podHoldsLastDataCopy)
}

// podHoldsLastDataCopy reports whether deleting the pod at ordinal could lose data. That is the case if its
// PVC is already deleted, so that the volume disappears with the pod, and too few other members have a copy
// of the data. Callers skip such a pod when they choose one to delete.
func (w *State) podHoldsLastDataCopy(ordinal int) bool {
	return w.checkDataLoss(newStep(DeletePod, ordinal)) != ""
}

// checkDataLoss returns a message that explains which data s would lose and what the user can do, or "" if s
// is safe.
//
// Every acknowledged write is in the Raft logs of a majority of the voters, so no write is lost as long as a
// majority keeps its data. In addition, a voter's intact data may be destroyed only if at least one other
// voter has a PVC that is not being deleted.
func (w *State) checkDataLoss(s Step) string {
	affected := slices.DeleteFunc(w.ordinalsLosingData(s), w.isDataDisposable)
	if len(affected) == 0 {
		return ""
	}
	voters, others, confirmed := 0, 0, 0
	needsDurableCopy := false
	hasDurableCopy := false
	for _, m := range w.Members {
		if m.IsLearner {
			continue
		}
		if s.Action != RemoveMember || m.ID != s.MemberID {
			voters++
		}
		if slices.Contains(affected, m.Ordinal) {
			p := w.PodsByOrdinal[m.Ordinal]
			// The member cannot restart anyway, because a new pod cannot mount its deleted PVC.
			stoppedForExpansion := p.HasExpansionFinalizer && p.Terminating
			if !stoppedForExpansion && dataFailureReason(p, w.VolumesByOrdinal[m.Ordinal]) == "" {
				needsDurableCopy = true
			}
			continue
		}
		others++
		if w.voterHasData(m) {
			confirmed++
			hasDurableCopy = hasDurableCopy || !w.VolumesByOrdinal[m.Ordinal].Terminating
		}
	}
	for _, ordinal := range affected {
		if v := w.VolumesByOrdinal[ordinal]; s.Action == DeletePVC && w.MembershipKnown && w.holdsOtherClusterData(v) {
			return fmt.Sprintf("refusing to delete the volume of ordinal %d because it holds the data of another cluster (%x); if the "+
				"data is not needed, delete the PVC manually", ordinal, v.ClusterID)
		}
	}
	lacksDurableCopy := needsDurableCopy && !hasDurableCopy
	if confirmed >= quorumSize(voters) && !lacksDurableCopy {
		return ""
	}
	return w.explainDataLoss(s, affected[0], confirmed, others)
}

// ordinalsLosingData returns the ordinals whose data the step s destroys. A step does so by deleting the PVC,
// by removing the member, or by terminating a pod whose PVC was already deleted and survives only while in
// use.
func (w *State) ordinalsLosingData(s Step) []int {
	var pods []int
	switch s.Action {
	case DeletePVC, RemoveMember:
		return []int{s.PodOrdinal}
	case DeletePod, ForceDeletePod, RemovePodFinalizer, RemovePVCFinalizer:
		pods = []int{s.PodOrdinal}
	case ApplyStatefulSet:
		pods = slices.DeleteFunc(sortedOrdinals(w.PodsByOrdinal), func(ordinal int) bool { return ordinal < s.Replicas })
	}
	return slices.DeleteFunc(pods, func(ordinal int) bool { return !w.pvcDeleted(ordinal) || w.isDataBrokenDuringRestore(ordinal) })
}

// pvcDeleted reports whether the PVC of an ordinal has been deleted. The data then survives only until the
// pod terminates, even if the PVC object is already gone.
func (w *State) pvcDeleted(ordinal int) bool {
	v, hasVolume := w.VolumesByOrdinal[ordinal]
	p, hasPod := w.PodsByOrdinal[ordinal]
	pvcMissing := !hasVolume && hasPod && w.Now.After(p.CreatedAt.Add(w.Limits.MissingPVCGracePeriod))
	return v.Terminating || pvcMissing
}

// isDataDisposable reports whether the data at ordinal may be deleted: the volume is empty, or the user has
// discarded the data by deleting the cluster or by recovering quorum from another member.
func (w *State) isDataDisposable(ordinal int) bool {
	v, ok := w.VolumesByOrdinal[ordinal]
	switch {
	case ok && v.Unbound && v.MemberID == 0:
		return true
	case w.Deleting && w.Spec.DeleteVolumesWithCluster:
		return true
	}
	return w.ActiveRecovery != nil && w.ActiveRecovery.SurvivorOrdinal != ordinal
}

// voterHasData reports whether a voter is known to have its copy of the data: the voter responds as a member
// of this cluster, and its PVC records its member ID.
func (w *State) voterHasData(m Member) bool {
	v := w.VolumesByOrdinal[m.Ordinal]
	for _, a := range w.Alarms {
		affectsMember := a.MemberID == m.ID || a.MemberID == 0
		if a.Type == v1alpha1.AlarmCorrupt && affectsMember {
			return false
		}
	}
	terminating := v.Terminating && w.PodsByOrdinal[m.Ordinal].Terminating
	return m.Responsive && !terminating && v.MemberID == m.ID && v.ClusterID == w.ClusterID
}

// holdsOtherClusterData reports whether a volume holds the data of another cluster. Data from before a
// restore also has a different cluster ID, but does not count, because it belonged to this cluster.
func (w *State) holdsOtherClusterData(v Volume) bool {
	return v.ClusterID != 0 && v.ClusterID != w.ClusterID && !(w.DataComesFromRestore && v.ClusterTokenDiffers)
}

// explainDataLoss returns a message that says which data the unsafe step s would destroy, and how the user
// can create more copies of it.
func (w *State) explainDataLoss(s Step, ordinal, confirmed, others int) string {
	if w.Deleting {
		return fmt.Sprintf("the PVC of ordinal %d is being deleted with its data, although spec.deletionPolicy does not allow that; "+
			"if you need the data, set the reclaim policy of its PersistentVolume to Retain; then set spec.deletionPolicy to "+
			"Delete to let the deletion continue", ordinal)
	}
	summary := fmt.Sprintf("cannot delete the volume of member %d yet", ordinal)
	switch {
	case w.pvcDeleted(ordinal):
		summary = fmt.Sprintf("the PVC of member %d was deleted, and its data will be lost when its pod terminates; to be safe, set "+
			"the reclaim policy of its PersistentVolume to Retain", ordinal)
	case s.Action == RemoveMember:
		summary = fmt.Sprintf("cannot remove member %d yet", ordinal)
	}
	switch {
	case w.ActiveRestore != nil:
		return fmt.Sprintf("%s; restore %s continues once you delete that pod manually", summary, w.ActiveRestore.Name)
	case !w.MembershipKnown:
		return summary + "; it is unknown which other members have the data: keep that pod until a majority of the members responds"
	case confirmed < others:
		return fmt.Sprintf("%s; only %d of %d other members are known to have the data: bring the rest back first",
			summary, confirmed, others)
	}
	return fmt.Sprintf(
		"%s; too few other members have the data: set spec.replicas to %d, and change it back once the member has a new volume",
		summary, others+3-others%2)
}

// DiscardResponsesFromOtherClusters discards the membership and alarms if they came from members of another cluster.
// That can happen briefly after Kubernetes reassigns a pod's IP address to another pod.
func (w *State) DiscardResponsesFromOtherClusters() {
	if !w.MembershipKnown || w.isRestoredMemberStartingOrServing() || w.ClusterID == w.StatusClusterID {
		return
	}
	recorded := false
	for _, v := range w.VolumesByOrdinal {
		if v.ClusterID == w.ClusterID {
			return
		}
		recorded = recorded || v.ClusterID != 0
	}
	if recorded {
		w.ClusterIDMismatchDetected = true
		w.MembershipKnown = false
		w.Members = nil
		w.Alarms = nil
	}
}
