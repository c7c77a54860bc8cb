package cluster

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

func TestAvailabilityMetrics(t *testing.T) {
	for name, c := range map[string]struct {
		change                   func(*plan.State)
		wantLost, wantHibernated float64
	}{
		"all pods are Pending": {func(*plan.State) {}, 1, 0},
		"a quorum serves":      {func(w *plan.State) { w.MembershipKnown = true }, 0, 0},
		"only the operator is cut off": {func(w *plan.State) {
			w.PodsByOrdinal[0], w.PodsByOrdinal[1] = plan.Pod{Ready: true}, plan.Pod{Ready: true}
		}, 0, 0},
		"the first start":    {func(w *plan.State) { w.Bootstrapped = false }, 0, 0},
		"a restore":          {func(w *plan.State) { w.ActiveRestore = &plan.ActiveRestore{} }, 0, 0},
		"a deletion":         {func(w *plan.State) { w.Deleting = true }, 0, 0},
		"hibernation begins": {func(w *plan.State) { w.Spec.Hibernated, w.StatefulSet.Replicas = true, 0 }, 0, 1},
		"hibernated": {func(w *plan.State) {
			w.Spec.Hibernated, w.StatefulSet.Replicas, w.PodsByOrdinal = true, 0, nil
		}, 0, 1},
		"paused before it hibernates": {func(w *plan.State) { w.Spec.Hibernated, w.Spec.Paused = true, true }, 1, 0},
	} {
		o := &observedCluster{cluster: testCluster(), plannerState: plan.State{
			Bootstrapped: true, StatefulSet: &plan.StatefulSet{Replicas: 3}, PodsByOrdinal: map[int]plan.Pod{0: {}, 1: {}, 2: {}},
		}}
		c.change(&o.plannerState)
		o.setMetrics(&v1alpha1.MetaStoreClusterStatus{})
		gotLost, gotHibernated := testutil.ToFloat64(quorumLostGauge.WithLabelValues("ns", "x")),
			testutil.ToFloat64(hibernatedGauge.WithLabelValues("ns", "x"))
		if gotLost != c.wantLost || gotHibernated != c.wantHibernated {
			t.Errorf("%s: quorum_lost is %v, hibernated is %v", name, gotLost, gotHibernated)
		}
	}
}
