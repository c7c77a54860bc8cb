package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// A failed step must show in status.operation, because the next reconcile learns only from there whether a
// member was defragmented.
func TestOperationOfAFailedStep(t *testing.T) {
	announced := metav1.NewTime(time.Unix(1000, 0))
	d := plan.Decision{Operation: v1alpha1.OperationFreeSpace, MemberOrdinal: 0, Reason: "Done", ReasonIfStepFails: "Announced"}
	for _, c := range []struct {
		err  error
		step string
	}{
		{nil, "Done"},
		{errors.New("the connection was lost"), "Announced"},
		{fmt.Errorf("defragment: %w", member.ErrVolumeFull), "Done"},
	} {
		o := &observedCluster{cluster: testCluster(), now: announced.Add(time.Minute)}
		o.cluster.Status.Operation = &v1alpha1.OperationStatus{Type: d.Operation, Member: "x-0", Step: "Announced", StartedAt: &announced}
		s := o.operationStatus(d, c.err)
		if s.Step != c.step || s.StartedAt.Equal(&announced) != (c.step == "Announced") {
			t.Errorf("after %v the status has %s since %s", c.err, s.Step, s.StartedAt)
		}
	}
}
