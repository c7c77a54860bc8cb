package plugin

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func TestSummaryWarnsOfAMajorityOnOneNode(t *testing.T) {
	for status, want := range map[metav1.ConditionStatus]bool{
		metav1.ConditionFalse: true, metav1.ConditionTrue: false, metav1.ConditionUnknown: false,
	} {
		c := &v1alpha1.MetaStoreCluster{}
		c.Status.Conditions = []metav1.Condition{
			{Type: v1alpha1.ConditionMembersSpread, Status: status, Message: "node a runs 2 of 3 members"},
		}
		var out strings.Builder
		if err := buildStatusSummaryTable(&advice.ObservedCluster{Cluster: c}).print(&out); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "AT RISK: node a runs 2 of 3 members") != want {
			t.Errorf("with MembersSpread %s:\n%s", status, &out)
		}
	}
}
