package cluster

import (
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Each reconcile learns only from the status how long the members have been rejecting a step.
func TestPersistentRejectionStalls(t *testing.T) {
	limits, began := plan.DefaultLimits(), time.Unix(1000, 0)
	for action, limit := range map[plan.Action]time.Duration{plan.AddLearner: limits.StartTimeout, plan.Promote: limits.JoinTimeout} {
		o := &observation{cluster: testCluster()}
		for _, elapsed := range []time.Duration{0, limit - time.Second, limit} {
			o.now = began.Add(elapsed)
			o.state = plan.State{Now: o.now, Limits: limits, Operation: o.lastOperation()}
			d := o.state.Postpone(plan.Decision{Step: plan.Step{Action: action}, Operation: v1alpha1.OperationScaleOut, Ordinal: 2}, "unhealthy cluster")
			o.cluster.Status.Operation = o.operationStatus(d, nil)
			if _, message, stalled := o.stalledReason(d, nil); stalled != (elapsed == limit) {
				t.Errorf("%s after %s: stalled is %v: %s", action, elapsed, stalled, message)
			}
		}
	}
}

func TestCertificateThatIsNeverIssuedStalls(t *testing.T) {
	deadline := time.Unix(1000, 0)
	for _, now := range []time.Time{deadline.Add(-time.Second), deadline} {
		o := &observation{now: now, state: plan.State{Now: now, Limits: plan.DefaultLimits(), Spec: plan.Spec{Replicas: 1}, TLS: plan.TLS{
			Desired: v1alpha1.TLSModes{Client: v1alpha1.TLSRequired}, Problem: "not issued yet", IssuingUntil: deadline,
		}}}
		d := plan.Next(o.state)
		if _, _, stalled := o.stalledReason(d, nil); d.Reason != plan.ReasonCertificatesMissing || stalled != now.Equal(deadline) {
			t.Errorf("%s before the deadline: stalled is %v: %+v", deadline.Sub(now), stalled, d)
		}
	}
}
