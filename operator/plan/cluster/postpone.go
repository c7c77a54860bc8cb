package cluster

// ReasonPostponed is the reason of a wait for the members to accept a step.
const ReasonPostponed = "ChangePostponed"

// Postpone turns a step that the members have refused for now into a wait. Such refusals are
// routine: like etcd, the members accept no new member for some seconds after one has joined.
// Every pass tries the step again, and the deadline makes a refusal that lasts visible.
func (w *World) Postpone(d Decision, refusal string) Decision {
	limit := w.Limits.StartTimeout
	if d.Step.Action == Promote { // the learner may still be catching up in another Raft group
		limit = w.Limits.JoinTimeout
	}
	postponed := w.waitSinceReported(d.Operation, d.Ordinal, limit, ReasonPostponed,
		"%s once the members accept the change (%s)", d.Message, refusal)
	postponed.Blocked = d.Blocked
	return *postponed
}
