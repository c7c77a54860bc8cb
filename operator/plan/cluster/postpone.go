package cluster

// ReasonChangePostponed is the condition reason while the members temporarily reject a change, such as adding
// a member, and the operator keeps retrying it.
const ReasonChangePostponed = "ChangePostponed"

// PostponeRejectedStep turns a step that the members have temporarily rejected into a wait. Such rejections
// are routine: like etcd, the cluster rejects a new member for a few seconds after another one has joined.
// Every reconcile retries the step, and the deadline makes a persistent rejection visible.
func (w *State) PostponeRejectedStep(d Decision, rejection string) Decision {
	limit := w.Limits.MemberStartTimeout
	if d.Step.Action == PromoteLearner { // the learner may still be catching up in another Raft group
		limit = w.Limits.LearnerJoinTimeout
	}
	postponed := w.waitWithTimeout(d.Operation, d.MemberOrdinal, limit, ReasonChangePostponed,
		"%s; waiting for the members to accept the change (%s)", d.Message, rejection)
	postponed.BlockingProblems = d.BlockingProblems
	return *postponed
}
