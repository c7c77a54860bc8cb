package keyspace

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/keyspace"
)

// The members are neither queried nor written to while their cluster is unavailable, being restored or being
// deleted.
func TestBusyClustersAreNotQueried(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	available := func(status metav1.ConditionStatus) []metav1.Condition {
		return []metav1.Condition{{Type: v1alpha1.ConditionAvailable, Status: status, Message: "says why"}}
	}
	now := metav1.NewTime(time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC))
	for want, change := range map[string]func(*v1alpha1.MetaStoreCluster){
		"": func(*v1alpha1.MetaStoreCluster) {},
		"ClusterDeleting": func(c *v1alpha1.MetaStoreCluster) {
			c.DeletionTimestamp, c.Finalizers = &now, []string{"metastore.io/test"}
		},
		"ClusterRestoring": func(c *v1alpha1.MetaStoreCluster) {
			c.Status.Operation = &v1alpha1.OperationStatus{Type: v1alpha1.OperationRestore}
		},
		"ClusterUnavailable": func(c *v1alpha1.MetaStoreCluster) { c.Status.Conditions = available(metav1.ConditionUnknown) },
		"ClusterMissing":     func(c *v1alpha1.MetaStoreCluster) { c.Name = "other" },
		"ClusterNotWatched":  nil,
	} {
		c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "stores", Name: "x"}}
		c.Status.Conditions = available(metav1.ConditionTrue)
		r := &Reconciler{}
		if change == nil {
			r.WatchNamespace = "tenants"
		} else {
			change(c)
		}
		r.Client = fake.NewClientBuilder().WithScheme(scheme).WithObjects(c).Build()
		r.APIReader = r.Client
		o := &observedKeyspace{
			keyspaceObject: &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Namespace: "tenants", Name: "blue"}},
		}
		o.keyspaceObject.Spec.ClusterRef = v1alpha1.KeyspaceClusterRef{Namespace: "stores", Name: "x"}
		if err := r.observeCluster(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		silent := o.plannerState.ClusterUnreachableReason
		if silent == nil {
			silent = &keyspace.WaitReason{}
		}
		if silent.Reason != want || o.plannerState.ClusterGone != (want == "ClusterMissing") {
			t.Errorf("%q: got %+v, gone %t", want, silent, o.plannerState.ClusterGone)
		}
	}
}
