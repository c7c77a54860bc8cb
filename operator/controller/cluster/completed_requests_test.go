package cluster

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// A keyspace restore is executed only once, even after all volumes were replaced.
func TestNewPVCsInheritKeyspaceRestores(t *testing.T) {
	r := &v1alpha1.MetaStoreRestore{ObjectMeta: metav1.ObjectMeta{Name: "back"}}
	claimWith := func(patch map[string]any) *corev1.PersistentVolumeClaim {
		c := &corev1.PersistentVolumeClaim{}
		for name, value := range patch {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, name, fmt.Sprint(value))
		}
		return c
	}
	recorded := map[string]any{}
	completed.RecordKeyspaceRestored(recorded, r, nil)
	o := &observedCluster{
		cluster: &v1alpha1.MetaStoreCluster{}, pvcsByOrdinal: map[int]*corev1.PersistentVolumeClaim{0: claimWith(recorded), 1: {}},
	}
	replaced := claimWith(memberIdentityAnnotations(o, plan.Step{PodOrdinal: 1}, o.pvcsByOrdinal[1]))
	if !completed.IsKeyspaceRestoreRecorded(r, []*corev1.PersistentVolumeClaim{replaced}) {
		t.Errorf("the new claim has %v", replaced.Annotations)
	}
}
