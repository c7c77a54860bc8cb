package plugin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func TestCommandsInsideFindingsNameTheirTarget(t *testing.T) {
	s := &cliSession{namespace: "team", connectionFlags: pflag.NewFlagSet("connection", pflag.ContinueOnError)}
	s.connectionFlags.String("context", "", "")
	s.connectionFlags.Set("context", "west")
	if got := fmt.Sprint(s.buildFindingTable([]advice.Finding{{Cause: "run: kubectl exec -n team"}})); !strings.Contains(got,
		"kubectl --context=west exec -n team") {
		t.Errorf("the operator's command lacks the context: %s", got)
	}
	for command, condition := range map[string]metav1.Condition{
		"recover": {Type: v1alpha1.ConditionStalled, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonQuorumLost},
		"top":     {Type: v1alpha1.ConditionQuotaPressure, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonPrefixRestricted},
	} {
		c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: "store"}}
		c.Status.Conditions = []metav1.Condition{condition}
		got := fmt.Sprint(s.buildFindingTable(advice.Diagnose(&advice.ObservedCluster{Cluster: c})))
		if want := "`kubectl metastore " + command + " store -n team --context=west`"; !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
