package cluster

import "metastore.io/metastore/api/v1alpha1"

// PostponeRejectedStep turns a step that the cluster has temporarily rejected into a decision to wait. Such
// rejections are routine: like etcd, the cluster rejects a new member for a few seconds after another one has
// joined. Each reconcile retries the step, and the cluster is reported as stalled if it is still rejected at
// the deadline.
func (w *State) PostponeRejectedStep(d Decision, rejection string) Decision {
	limit := w.Limits.MemberStartTimeout
	if d.Step.Action == PromoteLearner { // promotion fails until the learner has caught up in every Raft group, so wait longer
		limit = w.Limits.LearnerJoinTimeout
	}
	postponed := w.waitWithTimeout(d.Operation, d.MemberOrdinal, limit, v1alpha1.ReasonChangePostponed,
		"%s; waiting for the members to accept the change (%s)", d.Message, rejection)
	postponed.SpecProblems = d.SpecProblems
	return *postponed
}
