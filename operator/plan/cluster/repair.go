package cluster

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// dataFailureReason returns the reason why a member can never serve again with its current data, or "" if
// there is no evidence of that.
func dataFailureReason(p Pod, v Volume) string {
	if v.PersistentVolumeLost || v.NodeDeleted {
		return v1alpha1.ReasonVolumeLost
	}
	switch p.ExitCode {
	case exitCodeDataDirEmpty:
		return v1alpha1.ReasonDataDirEmpty
	case exitCodeDataDirMismatch, exitCodeMemberRemoved:
		return v1alpha1.ReasonDataDirMismatch
	case exitCodeDataCorrupt:
		return v1alpha1.ReasonDataCorrupt
	}
	return ""
}

// startFailureReason returns the reason why a member cannot start although its data is intact (a newer data
// format, a locked data directory or a full volume), or "" if there is none. Such a member must not be
// replaced.
func startFailureReason(p Pod) string {
	switch p.ExitCode {
	case exitCodeDataFormatTooNew:
		return v1alpha1.ReasonDataFormatTooNew
	case exitCodeDataDirLocked:
		return v1alpha1.ReasonDataDirLocked
	case ExitCodeVolumeFull:
		return v1alpha1.ReasonVolumeFull
	}
	return ""
}

func describeMemberFailure(ordinal int, reason string) string {
	if cause := causeByMigrationReason[reason]; cause != "" {
		return fmt.Sprintf("the PVC of member %d was deleted because %s", ordinal, cause)
	}
	format := map[string]string{
		v1alpha1.ReasonVolumeLost:       "the volume of member %d is lost",
		v1alpha1.ReasonDataDirEmpty:     "member %d found its data directory empty although it had started before",
		v1alpha1.ReasonDataDirMismatch:  "member %d found data that does not belong to it",
		v1alpha1.ReasonDataCorrupt:      "member %d found its data to be corrupt",
		v1alpha1.ReasonDataFormatTooNew: "member %d found data written by a newer version; set the version back to the newer one",
		v1alpha1.ReasonDataDirLocked:    "the data directory of member %d is locked by another process",
		v1alpha1.ReasonMemberStarting:   "member %d is starting",
		v1alpha1.ReasonVolumeFull:       "the volume of member %d is full; increase spec.storage.size",
		v1alpha1.ReasonNodeLost:         "the node of member %d is unreachable",
		v1alpha1.ReasonVolumeDeleted:    "the PVC of member %d was deleted",
	}[reason]
	return fmt.Sprintf(format, ordinal)
}

// planVoterReplacement starts replacing a voter that has lost its data by removing it from the membership.
// Later reconciles find an ordinal without a member, delete its PVC and add a learner (see
// planVacantOrdinals). If only a pod or a node is gone, the StatefulSet controller brings the member
// back.
func planVoterReplacement(w *State) *Decision {
	for _, m := range w.Members {
		p := w.PodsByOrdinal[m.Ordinal]
		v := w.VolumesByOrdinal[m.Ordinal]
		if m.Ordinal < 0 || m.IsLearner || m.Responsive || p.Ready {
			continue
		}
		if reason := dataFailureReason(p, v); reason != "" {
			return w.replaceVoter(m, reason)
		}
		if reason := startFailureReason(p); reason != "" {
			return waitDecision(opAwaitMemberRecovery, m.Ordinal, p.ReadyChangedAt.Add(w.Limits.MemberStartTimeout),
				reason, "%s", describeMemberFailure(m.Ordinal, reason))
		}
		if p.NodeUnreachable && w.Spec.Repair.ReplaceOnLostNode {
			return w.replaceVoter(m, v1alpha1.ReasonNodeLost)
		}
		if p.Terminating && p.NodeUnreachable {
			return waitDecision(opAwaitMemberRecovery, m.Ordinal, p.TerminatingSince.Add(w.Limits.MemberStartTimeout),
				v1alpha1.ReasonNodeLost,
				"pod %d cannot terminate because its node is unreachable; bring the node back, "+
					"or delete its Node object if it is permanently gone", m.Ordinal)
		}
	}
	return nil
}

// replaceVoter removes a voter if it has been failing for long enough.
func (w *State) replaceVoter(m Member, reason string) *Decision {
	p := w.PodsByOrdinal[m.Ordinal]
	v := w.VolumesByOrdinal[m.Ordinal]
	cause := describeMemberFailure(m.Ordinal, reason)
	if other, ok := w.joiningLearner(); ok {
		if w.isRefused(w.applyStatefulSetStep(other.Ordinal + 1)) {
			return stepDecision(opScaleOut, other.Ordinal, removeMemberStep(other), v1alpha1.ReasonLearnerNotNeeded,
				"%s; removing learner %d first, because its pod cannot be added", cause, other.Ordinal)
		}
		return w.waitWithTimeout(opReplaceMember, m.Ordinal, w.Limits.LearnerJoinTimeout, reason,
			"%s; the member will be replaced after learner %d has joined", cause, other.Ordinal)
	}
	if w.Spec.Repair.ManualOnly {
		return w.waitWithTimeout(opReplaceMember, m.Ordinal, 0, reason, "%s; %s", cause, w.manualRepairAdvice(m))
	}
	if until := p.ReadyChangedAt.Add(w.repairGracePeriodForReason(reason)); w.Now.Before(until) {
		return waitDecision(opReplaceMember, m.Ordinal, until, reason, "%s; the member will be replaced if this persists", cause)
	}
	// Do not replace a volume that is younger than MinRepairInterval, so that repairs cannot loop. A PVC
	// without this member's ID is exempt: it is new because someone deleted the old PVC, not because of a
	// repair.
	if until := v.CreatedAt.Add(w.Limits.MinRepairInterval); v.MemberID == m.ID && w.Now.Before(until) {
		return waitDecision(opReplaceMember, m.Ordinal, until, reason,
			"%s; its volume was created too recently to be replaced again", cause)
	}
	return stepDecision(opReplaceMember, m.Ordinal, removeMemberStep(m), reason, "%s; replacing the member", cause)
}

// manualRepairAdvice tells the user what to do if spec.repair.mode is Manual.
func (w *State) manualRepairAdvice(m Member) string {
	return "spec.repair.mode is Manual, so remove the member yourself, and the operator will add a replacement: " + w.removeCommand(m)
}

// removeCommand returns the command that removes m. It names the ID, so repeating it cannot remove a replacement.
func (w *State) removeCommand(m Member) string {
	return fmt.Sprintf("%s member remove %x", w.CtlCommand, m.ID)
}

func (w *State) repairGracePeriodForReason(reason string) time.Duration {
	if reason == v1alpha1.ReasonNodeLost {
		return w.repairGracePeriodOrDefault(w.Limits.NodeOrQuorumLossGracePeriod)
	}
	return w.repairGracePeriodOrDefault(w.Limits.RepairGracePeriod)
}

// joiningLearner returns the learner that is joining, if there is one.
func (w *State) joiningLearner() (Member, bool) {
	for _, m := range w.Members {
		if m.IsLearner {
			return m, true
		}
	}
	return Member{}, false
}
