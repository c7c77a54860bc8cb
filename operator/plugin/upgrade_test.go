package plugin

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func TestStatusShowsUnfinishedUpgrade(t *testing.T) {
	for status, want := range map[metav1.ConditionStatus]bool{metav1.ConditionTrue: false, metav1.ConditionFalse: true} {
		c := &v1alpha1.MetaStoreCluster{}
		c.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionUpgradeFinished, Status: status, Message: "set the field"}}
		if got := fmt.Sprint(buildStatusSummaryTable(&advice.ObservedCluster{Cluster: c})); strings.Contains(got,
			"not finished: set the field") != want {
			t.Errorf("UpgradeFinished is %s, and the summary is %s", status, got)
		}
	}
}
