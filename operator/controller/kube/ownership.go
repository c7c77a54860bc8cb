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

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// managedFieldSet is a set of fields in the managedFields format: "f:name" is a field, `k:{"name":"x"}` is
// the list item with that key, and "." is the field or item itself without its content. An empty set stands
// for an atomic value, which can have only one owner.
type managedFieldSet map[string]any

// operatorOwnedFields returns the fields that the operator has applied and still owns according to
// managedFields. The operator loses ownership of a field when another client changes or removes it.
func operatorOwnedFields(o client.Object) managedFieldSet {
	for _, entry := range o.GetManagedFields() {
		if isOperatorApplyEntry(entry) {
			return parseManagedFieldsEntry(entry)
		}
	}
	return nil
}

// isOperatorApplyEntry reports whether an entry records the operator's server-side apply.
func isOperatorApplyEntry(entry metav1.ManagedFieldsEntry) bool {
	return entry.Manager == resources.FieldManager && entry.Operation == metav1.ManagedFieldsOperationApply && entry.Subresource == ""
}

func parseManagedFieldsEntry(entry metav1.ManagedFieldsEntry) managedFieldSet {
	set := managedFieldSet{}
	if entry.FieldsV1 == nil || json.Unmarshal(entry.FieldsV1.GetRawBytes(), (*map[string]any)(&set)) != nil {
		return nil
	}
	return set
}

// childSet returns the fields nested under a managedFields key such as "f:spec". ok is false if the set does
// not contain the key.
func (s managedFieldSet) childSet(element string) (child managedFieldSet, ok bool) {
	fields, ok := s[element].(map[string]any)
	return fields, ok
}

// isAtomic reports whether the set lists no nested fields, which means that one field manager owns the value
// as a whole.
func (s managedFieldSet) isAtomic() bool {
	_, itself := s["."]
	onlyItself := len(s) == 1 && itself
	return len(s) == 0 || onlyItself
}

// firstMissingFieldPath returns the path of a field of desired that is not in the set, or "" if there is
// none.
func (s managedFieldSet) firstMissingFieldPath(desired any) string {
	switch w := desired.(type) {
	case map[string]any:
		if s.isAtomic() {
			return ""
		}
		for _, name := range slices.Sorted(maps.Keys(w)) {
			list, isList := w[name].([]any)
			isEmptyList := isList && len(list) == 0
			if w[name] == nil || isEmptyList {
				continue // managedFields does not list null values or empty lists
			}
			child, ok := s.childSet("f:" + name)
			if !ok {
				return name
			}
			if field := child.firstMissingFieldPath(w[name]); field != "" {
				return name + "." + field
			}
		}
	case []any:
		if s.isAtomic() {
			return ""
		}
		for i, item := range w {
			child, ok := s.childSet(s.pathElementForListItem(item))
			if !ok {
				return fmt.Sprint(i)
			}
			if field := child.firstMissingFieldPath(item); field != "" {
				return fmt.Sprintf("%d.%s", i, field)
			}
		}
	}
	return ""
}

// pathElementForListItem returns the managedFields key ("k:..." or "v:...") under which the set lists a list
// item, or "" if it does not list the item.
func (s managedFieldSet) pathElementForListItem(item any) string {
	for element := range s {
		if text, keyed := strings.CutPrefix(element, "k:"); keyed && itemMatchesListMapKey(item, text) {
			return element
		}
		if text, plain := strings.CutPrefix(element, "v:"); plain && mustMarshalJSON(item) == text {
			return element
		}
	}
	return ""
}

// itemMatchesListMapKey reports whether a list item has the identifying fields in a managedFields key such as
// {"name":"x"}. A key field that the item omits counts as matching, because the API server fills in its
// default.
func itemMatchesListMapKey(item any, key string) bool {
	fields, ok := item.(map[string]any)
	var values map[string]json.RawMessage
	if !ok || json.Unmarshal([]byte(key), &values) != nil {
		return false
	}
	for name, value := range values {
		if has, set := fields[name]; set && mustMarshalJSON(has) != string(value) {
			return false
		}
	}
	return true
}

func mustMarshalJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		// Marshaling cannot fail, because callers pass only JSON-compatible values.
		panic(fmt.Sprintf("marshal %T: %v", value, err))
	}
	return string(text)
}

// OperatorOwnedSecretContent returns the data entries and annotations of a Secret that the operator has
// applied and no other client has changed since.
func OperatorOwnedSecretContent(s *corev1.Secret) (data map[string][]byte, annotations map[string]string) {
	owned := operatorOwnedFields(s)
	metadata, _ := owned.childSet("f:metadata")
	ownedAnnotations, _ := metadata.childSet("f:annotations")
	ownedData, _ := owned.childSet("f:data")
	return filterMapByFieldSet(ownedData, s.Data), filterMapByFieldSet(ownedAnnotations, s.Annotations)
}

// filterMapByFieldSet returns the entries of a map whose keys are in a field set.
func filterMapByFieldSet[V any](set managedFieldSet, entries map[string]V) map[string]V {
	out := map[string]V{}
	for key, value := range entries {
		if _, ok := set.childSet("f:" + key); ok {
			out[key] = value
		}
	}
	return out
}

// FirstUnownedFieldPath returns the path of a field that is set in desired, but that the operator does not
// own in the managedFields of live, typically because another client changed it. It returns "" if the
// operator owns all of them.
func FirstUnownedFieldPath(desired, live client.Object) string {
	owned := operatorOwnedFields(live)
	if owned == nil {
		return "metadata.managedFields"
	}
	if s, ok := desired.(*discoveryv1.EndpointSlice); ok && len(s.Endpoints) > 1 {
		// Check only the first of possibly hundreds of endpoints. The list is atomic in managedFields, so all
		// endpoints have the same owner.
		short := *s
		short.Endpoints = s.Endpoints[:1]
		desired = &short
	}
	w := toUnstructuredForApply(desired)
	for _, name := range []string{"apiVersion", "kind"} {
		delete(w, name) // managedFields never lists apiVersion and kind
	}
	metadata, _ := w["metadata"].(map[string]any)
	for _, name := range []string{"name", "namespace", "resourceVersion"} {
		delete(metadata, name)
	}
	if spec, ok := w["spec"].(map[string]any); ok && desired.GetObjectKind().GroupVersionKind().Kind == "StatefulSet" {
		// Skip the StatefulSet's replicas and volumeClaimTemplates, because the cluster controller compares
		// them by value.
		delete(spec, "replicas")
		delete(spec, "volumeClaimTemplates")
	}
	return owned.firstMissingFieldPath(w)
}

// IsOwnedByDeletedCluster reports whether an object is owned by a previous cluster with the same name as c.
func IsOwnedByDeletedCluster(object client.Object, c *v1alpha1.MetaStoreCluster) bool {
	return slices.ContainsFunc(object.GetOwnerReferences(), func(r metav1.OwnerReference) bool {
		return r.Kind == v1alpha1.KindMetaStoreCluster && r.Name == c.Name && r.UID != c.UID
	})
}
