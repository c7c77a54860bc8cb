package plugin

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestKeyspaceTableShowsReplicaLag(t *testing.T) {
	for _, c := range []struct {
		status     metav1.ConditionStatus
		reason     string
		lagSeconds *int64
		want       string
	}{
		{metav1.ConditionTrue, v1alpha1.ReasonReplicaFollowing, new(int64(0)), "Ready (Following, lag under 5s)"},
		{metav1.ConditionTrue, v1alpha1.ReasonReplicaFollowing, new(int64(90)), "Ready (Following, lag 1m30s)"},
		{metav1.ConditionFalse, v1alpha1.ReasonReplicaPromoted, nil, "Ready (Promoted)"},
		{metav1.ConditionUnknown, v1alpha1.ReasonReplicaStatusUnknown, new(int64(0)), "Ready (ReplicaStatusUnknown)"},
	} {
		var k v1alpha1.MetaStoreKeyspace
		k.Status.Replica = &v1alpha1.ReplicaStatus{LagSeconds: c.lagSeconds}
		k.Status.Conditions = []metav1.Condition{
			{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue},
			{Type: v1alpha1.ConditionReplicating, Status: c.status, Reason: c.reason},
		}
		row := buildKeyspaceTable([]v1alpha1.MetaStoreKeyspace{k}, nil)[1]
		if got := row[len(row)-1]; got != c.want {
			t.Errorf("got state %q, want %q", got, c.want)
		}
	}
}
