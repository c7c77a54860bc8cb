package keyspace

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestKeyspaceOfHibernatedClusterHasNoNotReadySeries(t *testing.T) {
	k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "waiting"}}
	k.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse}}
	for _, hibernated := range []bool{false, true} {
		setMetrics(k, &v1alpha1.MetaStoreCluster{Spec: v1alpha1.MetaStoreClusterSpec{Hibernated: hibernated}})
		if existed := notReadySinceGauge.DeleteLabelValues(k.Namespace, k.Name); existed == hibernated {
			t.Errorf("hibernated is %v, and the series exists: %v", hibernated, existed)
		}
	}
}
