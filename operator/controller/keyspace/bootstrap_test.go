package keyspace

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestBootstrapProgress(t *testing.T) {
	made := metav1.Unix(1_000_000, 0)
	ended := func(condition string, after time.Duration) *v1alpha1.MetaStoreRestore {
		at := metav1.NewTime(made.Add(after))
		return &v1alpha1.MetaStoreRestore{
			Spec: v1alpha1.MetaStoreRestoreSpec{KeyspaceName: "k"},
			Status: v1alpha1.MetaStoreRestoreStatus{CompletedAt: &at, Conditions: []metav1.Condition{
				{Type: condition, Status: metav1.ConditionTrue, Message: "the disk is full"},
				{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Message: "all is there"},
			}},
		}
	}
	for _, c := range []struct {
		name      string
		found     *v1alpha1.MetaStoreRestore
		needsUser bool
		want      string
	}{
		{"missing", nil, false, "does not exist yet"},
		{"of another keyspace", &v1alpha1.MetaStoreRestore{}, true, "the restore is not for this keyspace"},
		{"new", &v1alpha1.MetaStoreRestore{Spec: v1alpha1.MetaStoreRestoreSpec{KeyspaceName: "k"}}, false, "has not started"},
		{"failed", ended(v1alpha1.ConditionFailed, -time.Hour), true, "the disk is full"},
		{"complete", ended(v1alpha1.ConditionComplete, time.Hour), false, "all is there"},
		{
			"complete before the keyspace was made", ended(v1alpha1.ConditionComplete, -time.Hour), true,
			"the restore ran for a previous keyspace; delete and recreate it",
		},
	} {
		k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Name: "k", CreationTimestamp: made}}
		if h := explainPendingBootstrapRestore(k, "r", c.found); h.NeedsUserAction != c.needsUser || !strings.Contains(h.Message, c.want) {
			t.Errorf("%s: %+v, want %q", c.name, h, c.want)
		}
	}
}
