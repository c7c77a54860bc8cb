package cluster

import (
	"fmt"
	"time"
)

// dataFailureReason returns the reason why a member can never serve again with its current data, or "" if
// there is no evidence of that.
func dataFailure(p Pod, v Volume) string {
	if v.Lost || v.NodeGone {
		return ReasonVolumeLost
	}
	switch p.ExitCode {
	case exitDataGone:
		return ReasonDataGone
	case exitDataForeign, exitDataRemoved:
		return ReasonDataForeign
	case exitDataCorrupt:
		return ReasonDataCorrupt
	}
	return ""
}

// startupBlockerReason returns the reason why a member with intact data cannot start, or "". Such a member
// must not be replaced: it needs time or manual intervention.
func startupBlocker(p Pod) string {
	switch p.ExitCode {
	case exitFormatNewer:
		return ReasonFormatTooNew
	case exitDataLocked:
		return ReasonDataLocked
	case ExitVolumeFull:
		return ReasonVolumeFull
	}
	return ""
}

func describeFailure(ordinal int, reason string) string {
	format := map[string]string{
		ReasonVolumeLost:          "the volume of member %d is lost",
		ReasonDataGone:            "member %d found its data directory empty although it had started before",
		ReasonDataForeign:         "member %d found data that does not belong to it",
		ReasonDataCorrupt:         "member %d found its data to be corrupt",
		ReasonFormatTooNew:        "member %d found data written by a newer version; set the version back to the newer one",
		ReasonDataLocked:          "the data directory of member %d is locked by another process",
		ReasonMemberStarting:      "member %d is starting",
		ReasonVolumeFull:          "the volume of member %d is full; increase spec.storage.size",
		ReasonNodeLost:            "the node of member %d is unreachable",
		ReasonStorageClassDiffers: "the PVC of member %d was deleted because its storage class differs from the spec",
		ReasonVolumeDeleted:       "the PVC of member %d was deleted",
	}[reason]
	return fmt.Sprintf(format, ordinal)
}

// planVoterReplacement starts replacing a voter that has lost its data by removing it from the membership.
// Later reconciles find an ordinal without a member, delete its PVC and add a learner (see
// planOrdinalsWithoutMember). If only a pod or a node is gone, the StatefulSet controller brings the member
// back.
func repair(w *State) *Decision {
	for _, m := range w.Members {
		p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
		if m.Ordinal < 0 || m.Learner || m.Responsive || p.Ready {
			continue
		}
		if reason := dataFailure(p, v); reason != "" {
			return w.replaceVoter(m, reason)
		}
		if reason := startupBlocker(p); reason != "" {
			return wait(opHeal, m.Ordinal, p.ReadyChangedAt.Add(w.Limits.StartTimeout), reason, "%s", describeFailure(m.Ordinal, reason))
		}
		if p.NodeDown && w.Spec.Repair.ReplaceOnLostNode {
			return w.replaceVoter(m, ReasonNodeLost)
		}
		if p.Terminating && p.NodeDown {
			return wait(opHeal, m.Ordinal, p.TerminatingAt.Add(w.Limits.StartTimeout), ReasonNodeLost,
				"pod %d cannot terminate because its node is unreachable; bring the node back, or delete its Node object if it is permanently gone", m.Ordinal)
		}
	}
	return nil
}

// replaceVoter removes a voter if it has been failing for long enough.
func (w *State) replaceVoter(m Member, reason string) *Decision {
	p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
	cause := describeFailure(m.Ordinal, reason)
	if other, ok := w.joiningLearner(); ok {
		return w.waitWithTimeout(opReplace, m.Ordinal, w.Limits.JoinTimeout, reason,
			"%s; the member will be replaced after learner %d has joined", cause, other.Ordinal)
	}
	if w.Spec.Repair.Manual {
		return w.waitWithTimeout(opReplace, m.Ordinal, 0, reason, "%s; %s", cause, manualRepairAdvice)
	}
	if until := p.ReadyChangedAt.Add(w.repairGrace(reason)); w.Now.Before(until) {
		return wait(opReplace, m.Ordinal, until, reason, "%s; the member will be replaced if this persists", cause)
	}
	// If the PVC does not record this member, the StatefulSet controller created it because someone deleted
	// the old one. That was not a repair, so the minimum interval between repairs does not apply.
	if until := v.CreatedAt.Add(w.Limits.RepairInterval); v.Member == m.ID && w.Now.Before(until) {
		return wait(opReplace, m.Ordinal, until, reason, "%s; its volume was created too recently to be replaced again", cause)
	}
	return act(opReplace, m.Ordinal, removeMemberStep(m), reason, "%s; replacing the member", cause)
}

// manualRepairAdvice tells the user what to do if spec.repair.mode is Manual.
const manualRepairAdvice = "spec.repair.mode is Manual, so remove the member yourself (etcdctl member remove) and the operator will add a replacement"

func (w *State) repairGrace(reason string) time.Duration {
	if reason == ReasonNodeLost {
		return w.gracePeriod(w.Limits.LostGrace)
	}
	return w.gracePeriod(w.Limits.RepairGrace)
}

// joiningLearner returns the learner that is joining, if there is one.
func (w *State) joiningLearner() (Member, bool) {
	for _, m := range w.Members {
		if m.Learner {
			return m, true
		}
	}
	return Member{}, false
}
