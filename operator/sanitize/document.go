package sanitize

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"

	"metastore.io/metastore/api/v1alpha1"
)

// annotationInvalidValue is an annotation that describes the invalid values that were removed from an
// object's spec. It is added to the API server's response, and is never stored.
const annotationInvalidValue = "metastore.io/invalid-value"

// InvalidValuesError returns an error that describes the invalid values that this package removed from the
// spec of o, or nil if there were none.
func InvalidValuesError(o metav1.Object) error {
	if text := o.GetAnnotations()[annotationInvalidValue]; text != "" {
		return errors.New(text)
	}
	return nil
}

// goTypeByKind maps the name of each kind to its Go type.
var goTypeByKind = sync.OnceValue(func() map[string]reflect.Type {
	scheme := runtime.NewScheme()
	utilruntime.Must(v1alpha1.AddToScheme(scheme))
	return scheme.KnownTypes(v1alpha1.GroupVersion)
})

// sanitizeDocument removes or caps the invalid values in the JSON of a custom resource or a watch event. A
// document that needs no change is returned as it is.
func sanitizeDocument(raw json.RawMessage) (out json.RawMessage, changed bool, err error) {
	var doc struct {
		Kind         string
		Spec, Status any
		Object       json.RawMessage // Object is set only if the document is a watch event.
	}
	if err := decodePreservingNumbers(raw, &doc); err != nil {
		return nil, false, err
	}
	updates := map[string]any{}
	if doc.Object != nil {
		if doc.Object, changed, err = sanitizeDocument(doc.Object); err != nil {
			return nil, false, err
		} else if changed {
			updates["object"] = doc.Object
		}
	}
	var spec, status valueSanitizer
	if kind, ok := goTypeByKind()[doc.Kind]; ok {
		if value, _ := spec.sanitizeValue(doc.Spec, fieldTypesByJSONName(kind)["spec"], "spec"); spec.changedAnyValue {
			updates["spec"] = value
		}
		// Invalid values in the status are removed silently, because the operator overwrites the status
		// anyway.
		if value, _ := status.sanitizeValue(doc.Status, fieldTypesByJSONName(kind)["status"], "status"); status.changedAnyValue {
			updates["status"] = value
		}
	}
	if len(updates) == 0 {
		return raw, false, nil
	}
	out, err = replaceTopLevelFields(raw, updates, spec.removalMessages)
	return out, true, err
}

// replaceTopLevelFields returns the JSON object raw with the top-level fields in updates replaced. It also
// stores the removed messages, which describe invalid values that were dropped, in the annotation
// annotationInvalidValue.
func replaceTopLevelFields(raw json.RawMessage, updates map[string]any, removed []string) (json.RawMessage, error) {
	var doc map[string]any
	if err := decodePreservingNumbers(raw, &doc); err != nil {
		return nil, err
	}
	maps.Copy(doc, updates)
	if metadata, ok := doc["metadata"].(map[string]any); ok && len(removed) > 0 {
		annotations, ok := metadata["annotations"].(map[string]any)
		if !ok {
			annotations = map[string]any{}
			metadata["annotations"] = annotations
		}
		slices.Sort(removed)
		annotations[annotationInvalidValue] = strings.Join(removed, ". ")
	}
	return json.Marshal(doc)
}

// decodePreservingNumbers keeps numbers as text, because float64 cannot represent every int64.
func decodePreservingNumbers(raw json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	return d.Decode(into)
}
