package kube

import (
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func TestStripMetadata(t *testing.T) {
	const argoCD = "argocd.argoproj.io/sync-options"
	for _, c := range []struct {
		object             client.Object
		annotations        []string
		entries, fieldSets int
	}{
		{&v1alpha1.MetaStoreBackup{}, []string{annotationAppliedHash}, 0, 0},
		{&metav1.PartialObjectMetadata{}, []string{annotationAppliedHash}, 0, 0},
		{&v1alpha1.MetaStoreKeyspace{}, []string{annotationAppliedHash}, 3, 1},
		{&corev1.Service{}, []string{annotationAppliedHash}, 3, 1},
		{&corev1.PersistentVolumeClaim{}, []string{argoCD, corev1.LastAppliedConfigAnnotation, annotationAppliedHash}, 3, 1},
	} {
		o, at, fields := c.object, &metav1.Time{Time: time.Unix(1000, 0)}, metav1.NewFieldsV1(`{"f:spec":{}}`)
		o.SetAnnotations(map[string]string{annotationAppliedHash: "1", argoCD: "Replace=true", corev1.LastAppliedConfigAnnotation: "{}"})
		o.SetManagedFields([]metav1.ManagedFieldsEntry{
			{Manager: resources.FieldManager, Operation: metav1.ManagedFieldsOperationApply, Time: at, FieldsV1: fields},
			{
				Manager: resources.FieldManager, Operation: metav1.ManagedFieldsOperationUpdate, Subresource: "status",
				Time: at, FieldsV1: fields,
			},
			{Manager: "kubectl", Operation: metav1.ManagedFieldsOperationApply, Time: at, FieldsV1: fields},
		})
		if out, err := StripUnusedMetadata(o); out != o || err != nil {
			t.Fatalf("%T: got %v, %v", o, out, err)
		}
		if got := slices.Sorted(maps.Keys(o.GetAnnotations())); !slices.Equal(got, c.annotations) {
			t.Errorf("%T keeps the annotations %v, want %v", o, got, c.annotations)
		}
		entries := o.GetManagedFields()
		withFields := slices.DeleteFunc(slices.Clone(entries), func(e metav1.ManagedFieldsEntry) bool { return e.FieldsV1 == nil })
		if len(entries) != c.entries || len(withFields) != c.fieldSets {
			t.Errorf("%T keeps %v, want %d entries with %d field sets", o, entries, c.entries, c.fieldSets)
		}
		if c.entries > 0 && (!WasAppliedByOperator(o) || latestNonOperatorFieldManager(o) != "kubectl") {
			t.Errorf("%T: applied %v, last writer %q", o, WasAppliedByOperator(o), latestNonOperatorFieldManager(o))
		}
	}
}
