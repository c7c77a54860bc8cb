package resources

import (
	"encoding/json"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// annotationInheritedKeys lists, as inheritedKeys in JSON, what an object has from spec.inheritedMetadata. The
// operator needs it to remove a key from an object that it patches instead of applies, such as a PVC.
const annotationInheritedKeys = "metastore.io/inherited-keys"

type inheritedKeys struct {
	Labels      []string `json:"labels,omitempty"`
	Annotations []string `json:"annotations,omitempty"`
}

// Inherit adds a cluster's spec.inheritedMetadata, which may be nil, to a new object and to the template of its
// pods. The values that the object already has take precedence.
func Inherit(o metav1.Object, m *v1alpha1.InheritedMetadata) {
	labels, annotations := inheritedMaps(m)
	if annotations == nil {
		return
	}
	o.SetLabels(mergeMaps(labels, o.GetLabels()))
	o.SetAnnotations(mergeMaps(annotations, o.GetAnnotations()))
	switch o := o.(type) {
	case *batchv1.Job:
		Inherit(&o.Spec.Template, m)
	case *appsv1.Deployment:
		Inherit(&o.Spec.Template, m)
	}
}

// UpdateInheritedMetadata makes an existing object match m, and reports whether that changed the object. It replaces
// the object's maps instead of modifying them.
func UpdateInheritedMetadata(o metav1.Object, m *v1alpha1.InheritedMetadata) (changed bool) {
	var previous inheritedKeys
	_ = json.Unmarshal([]byte(o.GetAnnotations()[annotationInheritedKeys]), &previous) // if unreadable, remove nothing
	wantedLabels, wantedAnnotations := inheritedMaps(m)
	labels := replaceKeys(o.GetLabels(), previous.Labels, wantedLabels)
	annotations := replaceKeys(o.GetAnnotations(), append(previous.Annotations, annotationInheritedKeys), wantedAnnotations)
	if maps.Equal(labels, o.GetLabels()) && maps.Equal(annotations, o.GetAnnotations()) {
		return false
	}
	o.SetLabels(labels)
	o.SetAnnotations(annotations)
	return true
}

// InheritedMetadataDiffers reports whether UpdateInheritedMetadata would change o.
func InheritedMetadataDiffers(o metav1.Object, m *v1alpha1.InheritedMetadata) bool {
	return UpdateInheritedMetadata(&metav1.ObjectMeta{Labels: o.GetLabels(), Annotations: o.GetAnnotations()}, m)
}

// inheritedMaps returns the labels and annotations for an object, or nil if m adds none.
func inheritedMaps(m *v1alpha1.InheritedMetadata) (labels, annotations map[string]string) {
	if m == nil || len(m.Labels)+len(m.Annotations) == 0 {
		return nil, nil
	}
	keys, _ := json.Marshal(inheritedKeys{ // encoding strings cannot fail
		Labels:      slices.Sorted(maps.Keys(m.Labels)),
		Annotations: slices.Sorted(maps.Keys(m.Annotations)),
	})
	annotations = toStringMap(m.Annotations)
	annotations[annotationInheritedKeys] = string(keys)
	return toStringMap(m.Labels), annotations
}

func replaceKeys(existing map[string]string, obsolete []string, wanted map[string]string) map[string]string {
	kept := maps.Clone(existing)
	for _, key := range obsolete {
		delete(kept, key)
	}
	return mergeMaps(kept, wanted)
}

func toStringMap[V ~string](in map[string]V) map[string]string {
	out := make(map[string]string, len(in))
	for key, value := range in {
		out[key] = string(value)
	}
	return out
}
