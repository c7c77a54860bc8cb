package cluster

// ReasonChangePostponed is the reason while the operator waits for the members to accept a step.
const ReasonPostponed = "ChangePostponed"

// PostponeRejectedStep turns a step that the members have temporarily rejected into a wait. Such rejections
// are routine: like etcd, the cluster rejects a new member for a few seconds after another one has joined.
// Every reconcile retries the step, and the deadline makes a persistent rejection visible.
func (w *State) Postpone(d Decision, rejection string) Decision {
	limit := w.Limits.StartTimeout
	if d.Step.Action == Promote { // the learner may still be catching up in another Raft group
		limit = w.Limits.JoinTimeout
	}
	postponed := w.waitWithTimeout(d.Operation, d.Ordinal, limit, ReasonPostponed,
		"%s; waiting for the members to accept the change (%s)", d.Message, rejection)
	postponed.Blocked = d.Blocked
	return *postponed
}
