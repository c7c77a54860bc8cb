package cluster

import (
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// A step that the members keep rejecting must eventually stall the cluster. Each reconcile learns only from
// the status how long the rejections have lasted.
func TestPersistentRejectionStalls(t *testing.T) {
	limits, began := plan.DefaultLimits(), time.Unix(1000, 0)
	for action, limit := range map[plan.Action]time.Duration{
		plan.AddLearner: limits.MemberStartTimeout, plan.PromoteLearner: limits.LearnerJoinTimeout,
	} {
		o := &observedCluster{cluster: testCluster()}
		for _, elapsed := range []time.Duration{0, limit - time.Second, limit} {
			o.now = began.Add(elapsed)
			o.plannerState = plan.State{Now: o.now, Limits: limits, CurrentOperation: o.lastOperation()}
			d := o.plannerState.PostponeRejectedStep(plan.Decision{
				Step: plan.Step{Action: action}, Operation: v1alpha1.OperationScaleOut, MemberOrdinal: 2,
			}, "unhealthy cluster")
			o.cluster.Status.Operation = o.operationStatus(d, nil)
			if _, message, stalled := o.stalledConditionReason(d); stalled != (elapsed == limit) {
				t.Errorf("%s after %s: stalled is %v: %s", action, elapsed, stalled, message)
			}
		}
	}
}

func TestCertificateThatIsNeverIssuedStalls(t *testing.T) {
	deadline := time.Unix(1000, 0)
	for _, now := range []time.Time{deadline.Add(-time.Second), deadline} {
		o := &observedCluster{now: now,
			plannerState: plan.State{Now: now, Limits: plan.DefaultLimits(), Spec: plan.Spec{Replicas: 1}, TLS: plan.TLSState{
				DesiredModes: v1alpha1.TLSModes{Client: v1alpha1.TLSRequired}, CertificateProblem: "not issued yet",
				CertIssuanceDeadline: deadline,
			}}}
		d := plan.Next(o.plannerState)
		if _, _, stalled := o.stalledConditionReason(d); d.Reason != v1alpha1.ReasonCertificatesMissing ||
			stalled != now.Equal(deadline) {
			t.Errorf("%s before the deadline: stalled is %v: %+v", deadline.Sub(now), stalled, d)
		}
	}
}
