package kube

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/resources"
)

// fieldSet is a set of fields in the form of managedFields: "f:name" is a field,
// `k:{"name":"x"}` the list item with that key, and "." the field or item itself, without
// its content. An empty set stands for a value that can have one owner only.
type fieldSet map[string]any

// ownedFields returns the fields that the operator has applied, except those that somebody
// else has changed or removed since. A changed field gets another owner, and a removed field
// has none.
func ownedFields(o client.Object) fieldSet {
	for _, entry := range o.GetManagedFields() {
		if isOwnApply(entry) {
			return fieldsOfEntry(entry)
		}
	}
	return nil
}

// isOwnApply reports whether an entry records the operator's server-side apply.
func isOwnApply(entry metav1.ManagedFieldsEntry) bool {
	return entry.Manager == resources.FieldManager && entry.Operation == metav1.ManagedFieldsOperationApply && entry.Subresource == ""
}

func fieldsOfEntry(entry metav1.ManagedFieldsEntry) fieldSet {
	set := fieldSet{}
	if entry.FieldsV1 == nil || json.Unmarshal(entry.FieldsV1.GetRawBytes(), (*map[string]any)(&set)) != nil {
		return nil
	}
	return set
}

// below is the part of the set inside a field or an item; ok is false when the set has
// nothing of it.
func (s fieldSet) below(element string) (below fieldSet, ok bool) {
	fields, ok := s[element].(map[string]any)
	return fields, ok
}

// whole says that the value cannot have several owners.
func (s fieldSet) whole() bool {
	_, itself := s["."]
	return len(s) == 0 || len(s) == 1 && itself
}

// missing names a field of wanted that is not in the set; empty: there is none.
func (s fieldSet) missing(wanted any) string {
	switch w := wanted.(type) {
	case map[string]any:
		if s.whole() {
			return ""
		}
		for _, name := range slices.Sorted(maps.Keys(w)) {
			if list, ok := w[name].([]any); w[name] == nil || ok && len(list) == 0 {
				continue // nothing that could have an owner
			}
			below, ok := s.below("f:" + name)
			if !ok {
				return name
			}
			if field := below.missing(w[name]); field != "" {
				return name + "." + field
			}
		}
	case []any:
		if s.whole() {
			return ""
		}
		for i, item := range w {
			below, ok := s.below(s.elementOf(item))
			if !ok {
				return fmt.Sprint(i)
			}
			if field := below.missing(item); field != "" {
				return fmt.Sprintf("%d.%s", i, field)
			}
		}
	}
	return ""
}

// elementOf finds the element of the set for an item of a list; empty when there is none.
func (s fieldSet) elementOf(item any) string {
	for element := range s {
		if text, keyed := strings.CutPrefix(element, "k:"); keyed && hasKey(item, text) {
			return element
		}
		if text, plain := strings.CutPrefix(element, "v:"); plain && asJSON(item) == text {
			return element
		}
	}
	return ""
}

// hasKey says that a list item has a key: the fields that tell the items apart. A field
// that the item leaves out has its default, and counts as equal.
func hasKey(item any, key string) bool {
	fields, ok := item.(map[string]any)
	var values map[string]json.RawMessage
	if !ok || json.Unmarshal([]byte(key), &values) != nil {
		return false
	}
	for name, value := range values {
		if has, set := fields[name]; set && asJSON(has) != string(value) {
			return false
		}
	}
	return true
}

func asJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("marshal %T: %v", value, err)) // plain values always marshal
	}
	return string(text)
}

// OwnedSecret are the data and annotations of a Secret that the operator still owns.
func OwnedSecret(s *corev1.Secret) (data map[string][]byte, annotations map[string]string) {
	owned := ownedFields(s)
	metadata, _ := owned.below("f:metadata")
	ownedAnnotations, _ := metadata.below("f:annotations")
	ownedData, _ := owned.below("f:data")
	return entriesIn(ownedData, s.Data), entriesIn(ownedAnnotations, s.Annotations)
}

// entriesIn are the entries of a map that are in a set.
func entriesIn[V any](set fieldSet, entries map[string]V) map[string]V {
	out := map[string]V{}
	for key, value := range entries {
		if _, ok := set.below("f:" + key); ok {
			out[key] = value
		}
	}
	return out
}

// LostField names a field of a wanted object that the operator no longer owns in the live
// one, by its path; empty when it owns all.
func LostField(wanted, live client.Object) string {
	owned := ownedFields(live)
	if owned == nil {
		return "metadata.managedFields"
	}
	if s, ok := wanted.(*discoveryv1.EndpointSlice); ok && len(s.Endpoints) > 1 {
		short := *s // the list has one owner, and may have hundreds of endpoints
		short.Endpoints = s.Endpoints[:1]
		wanted = &short
	}
	w := fieldsOf(wanted)
	for _, name := range []string{"apiVersion", "kind"} {
		delete(w, name) // nobody owns them
	}
	metadata, _ := w["metadata"].(map[string]any)
	for _, name := range []string{"name", "namespace", "resourceVersion"} {
		delete(metadata, name)
	}
	if spec, ok := w["spec"].(map[string]any); ok && wanted.GetObjectKind().GroupVersionKind().Kind == "StatefulSet" {
		// The controller of clusters compares their values.
		delete(spec, "replicas")
		delete(spec, "volumeClaimTemplates")
	}
	return owned.missing(w)
}
