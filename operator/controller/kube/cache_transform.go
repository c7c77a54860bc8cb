package kube

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// StripUnusedMetadata is the transform function of every informer cache. It drops the annotations and
// managedFields that the operator does not read. They can be larger than the rest of an object, and kubectl's
// last-applied-configuration annotation on a Secret contains the Secret's data.
//
// A cached object is therefore incomplete. Write it with a patch that names single annotations: an update, or
// a patch that removes the whole map, would delete the annotations of users.
func StripUnusedMetadata(in any) (any, error) {
	if o, ok := in.(metav1.Object); ok {
		o.SetAnnotations(filterAnnotationsForCache(o))
		o.SetManagedFields(trimManagedFieldsForCache(o))
	}
	return in, nil
}

func filterAnnotationsForCache(o metav1.Object) map[string]string {
	if _, ok := o.(*corev1.PersistentVolumeClaim); ok {
		// Keep all annotations of a PVC, because the operator merges its Argo CD sync options with those that
		// the user has set.
		return o.GetAnnotations()
	}
	var kept map[string]string // copy to a new map, because deleting entries from a Go map does not free its memory
	for name, value := range o.GetAnnotations() {
		if strings.HasPrefix(name, v1alpha1.GroupVersion.Group+"/") {
			if kept == nil {
				kept = map[string]string{}
			}
			kept[name] = value
		}
	}
	return kept
}

// trimManagedFieldsForCache returns the managedFields to keep in the informer cache. The entry of the operator's
// server-side apply is kept whole, because it reveals changes by other clients. The other entries keep their
// manager and time, but lose their field sets.
func trimManagedFieldsForCache(o metav1.Object) []metav1.ManagedFieldsEntry {
	switch o.(type) {
	case *v1alpha1.MetaStoreBackup, *v1alpha1.MetaStoreBackupSchedule, *corev1.Pod, *corev1.Namespace, *metav1.PartialObjectMetadata:
		return nil // there may be thousands of objects of these kinds, and the operator never reads their managedFields
	}
	entries := o.GetManagedFields()
	for i := range entries {
		if !isOperatorApplyEntry(entries[i]) {
			entries[i].FieldsV1 = nil
		}
	}
	return entries
}
