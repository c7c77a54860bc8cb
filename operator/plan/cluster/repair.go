package cluster

import (
	"fmt"
	"time"
)

// dataFailure returns the reason why a member can never serve again with its present
// data; empty if nothing shows that.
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

// startObstacle returns the reason why a member cannot serve although its data are
// whole. Replacing it would be wrong: it needs a person, or time.
func startObstacle(p Pod) string {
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

func explain(ordinal int, reason string) string {
	what := map[string]string{
		ReasonVolumeLost:     "the volume of member %d is lost",
		ReasonDataGone:       "member %d found its data directory empty although it had started before",
		ReasonDataForeign:    "member %d found data that is not its own",
		ReasonDataCorrupt:    "member %d found its data corrupt",
		ReasonFormatTooNew:   "member %d found data of a newer version than its own; set the version back to the newer one",
		ReasonDataLocked:     "member %d found its data in use by another process",
		ReasonMemberStarting: "member %d is starting",
		ReasonVolumeFull:     "the volume of member %d is full; raise spec.storage.size",
		ReasonNodeLost:       "the node of member %d does not respond",
		ReasonOtherClass:     "the volume of member %d is of another storage class than the spec's, and was given up",
		ReasonVolumeDeleted:  "somebody has deleted the claim of member %d",
	}[reason]
	return fmt.Sprintf(what, ordinal)
}

// repair begins to replace a voter whose data are lost: it removes the voter from
// the membership. Later passes then see an ordinal without a member, delete its
// volume and add a new learner (see ordinalsWithoutMember). If only a pod or a node
// is gone, the StatefulSet controller brings the member back.
func repair(w *World) *Decision {
	for _, m := range w.Members {
		p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
		if m.Ordinal < 0 || m.Learner || m.Answers || p.Ready {
			continue
		}
		if reason := dataFailure(p, v); reason != "" {
			return w.replaceVoter(m, reason)
		}
		if reason := startObstacle(p); reason != "" {
			return wait(heal, m.Ordinal, p.ReadyChangedAt.Add(w.Limits.StartTimeout), reason, "%s", explain(m.Ordinal, reason))
		}
		if p.NodeDown && w.Spec.Repair.ReplaceLost {
			return w.replaceVoter(m, ReasonNodeLost)
		}
		if p.Terminating && p.NodeDown {
			return wait(heal, m.Ordinal, p.TerminatingAt.Add(w.Limits.StartTimeout), ReasonNodeLost,
				"pod %d cannot end, since its node does not respond; bring the node back, or delete its Node object if it is gone for good", m.Ordinal)
		}
	}
	return nil
}

// replaceVoter removes a voter if it has been failing for long enough.
func (w *World) replaceVoter(m Member, reason string) *Decision {
	p, v := w.Pods[m.Ordinal], w.Volumes[m.Ordinal]
	why := explain(m.Ordinal, reason)
	if other, ok := w.joiningLearner(); ok {
		return w.waitSinceReported(replace, m.Ordinal, w.Limits.JoinTimeout, reason,
			"%s; it is replaced once learner %d has joined", why, other.Ordinal)
	}
	if w.Spec.Repair.Manual {
		return w.waitSinceReported(replace, m.Ordinal, 0, reason, "%s; %s", why, byHand)
	}
	if until := p.ReadyChangedAt.Add(w.repairGrace(reason)); w.Now.Before(until) {
		return wait(replace, m.Ordinal, until, reason, "%s; it is replaced if that does not change", why)
	}
	// If the claim does not record this member, the StatefulSet controller has made the
	// volume because somebody deleted the old one. That was no repair, so there is nothing
	// to wait for.
	if until := v.CreatedAt.Add(w.Limits.RepairInterval); v.Member == m.ID && w.Now.Before(until) {
		return wait(replace, m.Ordinal, until, reason, "%s; its volume is too new to be replaced again already", why)
	}
	return act(replace, m.Ordinal, removal(m), reason, "%s; it is replaced at the same ordinal", why)
}

// byHand is the advice for users of spec.repair.mode Manual.
const byHand = "spec.repair.mode is Manual, so remove the member yourself (etcdctl member remove), and a new one takes its place"

func (w *World) repairGrace(reason string) time.Duration {
	if reason == ReasonNodeLost {
		return w.grace(w.Limits.LostGrace)
	}
	return w.grace(w.Limits.RepairGrace)
}

// joiningLearner returns the learner that is joining, if there is one.
func (w *World) joiningLearner() (Member, bool) {
	for _, m := range w.Members {
		if m.Learner {
			return m, true
		}
	}
	return Member{}, false
}
