package sanitize

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/resource"
)

// valueSanitizer walks generically decoded JSON, and removes or caps the values that the corresponding Go
// type could not decode.
type valueSanitizer struct {
	changedAnyValue bool
	// removalMessages has a message for each value that was removed.
	removalMessages []string
}

var (
	quantityType    = reflect.TypeFor[resource.Quantity]()
	unmarshalerType = reflect.TypeFor[json.Unmarshaler]()
)

// sanitizeValue returns the sanitized value, or false if the value has to be removed. It modifies maps and
// slices in place. t is nil for a field that only a newer CRD has.
func (w *valueSanitizer) sanitizeValue(value any, t reflect.Type, path string) (_ any, keep bool) {
	if value == nil || t == nil {
		return value, true
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch v := value.(type) {
	case map[string]any:
		for name, child := range v {
			if v[name], keep = w.sanitizeValue(child, elementType(t, name), path+"."+name); !keep {
				delete(v, name)
			}
		}
		return v, true
	case []any:
		for i, child := range v {
			v[i], _ = w.sanitizeValue(child, elementType(t, ""), path+"["+strconv.Itoa(i)+"]")
		}
		return slices.DeleteFunc(v, func(child any) bool { return child == nil }), true
	}
	if t == quantityType {
		return w.sanitizeQuantity(value, path)
	}
	if _, isNumber := value.(json.Number); isNumber || reflect.PointerTo(t).Implements(unmarshalerType) {
		text, err := json.Marshal(value)
		if err != nil || json.Unmarshal(text, reflect.New(t).Interface()) != nil {
			return w.removeValue(value, path, "a value of type "+t.Name())
		}
	}
	return value, true
}

// quantityPattern matches the resource quantities that are safe to parse. It limits the number of digits and
// the exponent, because parsing and comparing take time that grows with both. `make generate` puts the same
// limits into the CRDs.
var quantityPattern = regexp.MustCompile(`^[+-]?[0-9]{0,64}(\.[0-9]{0,64})?([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$`)

// sanitizeQuantity caps a quantity at the largest int64. Kubernetes documents this cap, but applies it
// only to binary suffixes; Quantity.Value overflows on the others.
func (w *valueSanitizer) sanitizeQuantity(value any, path string) (_ any, keep bool) {
	if text := fmt.Sprint(value); quantityPattern.MatchString(text) {
		switch q, err := resource.ParseQuantity(text); {
		case err != nil:
		case q.CmpInt64(math.MaxInt64) > 0:
			w.changedAnyValue = true
			return strconv.FormatInt(math.MaxInt64, 10), true
		default:
			return value, true
		}
	}
	return w.removeValue(value, path, "a quantity such as 500m or 2Gi")
}

func (w *valueSanitizer) removeValue(value any, path, allowed string) (_ any, keep bool) {
	w.changedAnyValue = true
	w.removalMessages = append(w.removalMessages, fmt.Sprintf("%.200s is %.40q, but must be %s", path, fmt.Sprint(value), allowed))
	return nil, false
}

// elementType returns the type of a struct's field or of a container's elements, or nil.
func elementType(t reflect.Type, name string) reflect.Type {
	switch t.Kind() {
	case reflect.Struct:
		return fieldTypesByJSONName(t)[name]
	case reflect.Map, reflect.Slice:
		return t.Elem()
	default:
		return nil
	}
}

// fieldTypesCache maps a struct type to the result of fieldTypesByJSONName.
var fieldTypesCache sync.Map

// fieldTypesByJSONName returns the types of a struct's fields by their JSON names, including inlined fields.
func fieldTypesByJSONName(t reflect.Type) map[string]reflect.Type {
	if cached, ok := fieldTypesCache.Load(t); ok {
		return cached.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	for field := range t.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name == "" && field.Anonymous {
			maps.Copy(fields, fieldTypesByJSONName(field.Type))
		} else {
			fields[name] = field.Type
		}
	}
	fieldTypesCache.Store(t, fields)
	return fields
}
