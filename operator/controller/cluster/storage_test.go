package cluster

import (
	"strings"
	"testing"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

func TestStorageHealthyNamesIndexMemory(t *testing.T) {
	o := &observedCluster{plannerState: plan.State{
		Alarms:  []plan.Alarm{{Type: v1alpha1.AlarmNoSpace}},
		Members: []plan.Member{{IndexMemory: plan.IndexMemory{LacksHeadroom: true}}},
	}}
	c := o.storageHealthyCondition()
	if c.Reason != v1alpha1.ReasonNoSpaceAlarm || !strings.Contains(c.Message, "spec.resources.limits.memory") {
		t.Errorf("got %+v", c)
	}
}
