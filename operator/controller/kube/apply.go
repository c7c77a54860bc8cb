package kube

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"

	appsv1 "k8s.io/api/apps/v1"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/resources"
)

// annotationAppliedHash holds the hash of the desired object that the operator last applied. Comparing hashes
// detects a change in the desired state; comparing the objects would also report the fields that the API
// server has defaulted.
const annotationAppliedHash = "metastore.io/applied-hash"

// WithContentHashAnnotation adds the hash of an object to its annotations, as ApplyBackoff.NeedsApply and
// ServerSideApply require. The hash excludes a StatefulSet's replicas, which change with every scaling step,
// and its volume claim templates, which are immutable.
func WithContentHashAnnotation[T client.Object](o T) T {
	hashed := o.DeepCopyObject()
	if set, ok := hashed.(*appsv1.StatefulSet); ok {
		set.Spec.Replicas = nil
		set.Spec.VolumeClaimTemplates = nil
	}
	data, err := json.Marshal(hashed)
	if err != nil {
		panic(fmt.Sprintf("marshal %T: %v", o, err)) // marshaling a typed Kubernetes object cannot fail
	}
	sum := sha256.Sum256(data)
	annotations := o.GetAnnotations()
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[annotationAppliedHash] = hex.EncodeToString(sum[:8])
	o.SetAnnotations(annotations)
	return o
}

// differsFromLive reports whether a desired object has to be applied: the live object is missing, was applied
// with a different hash, or has a field that another field manager changed or removed. Fields that others
// have added are ignored.
//
// Changes are detected from field ownership in managedFields, not from values. If the operator still owns a
// field whose value differs, the API server or an admission policy changed the value, and would do so again
// after another apply.
func differsFromLive(desired, live client.Object) bool {
	if isNilObject(live) {
		return true
	}
	return live.GetAnnotations()[annotationAppliedHash] != desired.GetAnnotations()[annotationAppliedHash] ||
		FirstUnownedFieldPath(desired, live) != ""
}

// WasAppliedByOperator reports whether the operator has applied an object with server-side apply.
func WasAppliedByOperator(live client.Object) bool { return operatorOwnedFields(live) != nil }

// isNilObject reports whether o is nil or holds a nil pointer.
func isNilObject(o client.Object) bool { return o == nil || reflect.ValueOf(o).IsNil() }

// ServerSideApply applies an object, which must have been prepared with WithContentHashAnnotation. If resourceVersion
// is set, the API server rejects the request if the object has changed since it was observed.
func ServerSideApply(ctx context.Context, c client.Client, live client.Reader, o client.Object, resourceVersion string) error {
	body, err := serverSideApplyBody(o, resourceVersion)
	if err != nil {
		return fmt.Errorf("marshal %s: %w", o.GetName(), err)
	}
	// Decode the response into a new object, so that o is not modified.
	into := &unstructured.Unstructured{}
	into.SetGroupVersionKind(o.GetObjectKind().GroupVersionKind())
	into.SetNamespace(o.GetNamespace())
	into.SetName(o.GetName())
	err = c.Patch(ctx, into, client.RawPatch(types.ApplyPatchType, body),
		client.FieldOwner(resources.FieldManager), client.ForceOwnership)
	if err != nil {
		err = fmt.Errorf("apply %s %s: %w", o.GetObjectKind().GroupVersionKind().Kind, o.GetName(), err)
	}
	if apierrors.IsInvalid(err) {
		return takeOverFieldOwnership(ctx, c, live, o, err)
	}
	return err
}

// serverSideApplyBody returns the request body for a server-side apply.
func serverSideApplyBody(o client.Object, resourceVersion string) ([]byte, error) {
	fields := toUnstructuredForApply(o)
	if resourceVersion != "" {
		fields["metadata"].(map[string]any)["resourceVersion"] = resourceVersion
	}
	return json.Marshal(fields)
}

// toUnstructuredForApply converts an object to unstructured form. It removes status and creationTimestamp,
// which typed objects always serialize, so that server-side apply does not make the operator their owner.
func toUnstructuredForApply(o client.Object) map[string]any {
	if u, ok := o.(*unstructured.Unstructured); ok {
		o = u.DeepCopy() // copy the object, because the converter returns its underlying map, which is modified below
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		panic(fmt.Sprintf("convert %T: %v", o, err)) // converting a typed Kubernetes object cannot fail
	}
	unstructured.RemoveNestedField(fields, "status")
	unstructured.RemoveNestedField(fields, "metadata", "creationTimestamp")
	unstructured.RemoveNestedField(fields, "spec", "template", "metadata", "creationTimestamp")
	claims, _, _ := unstructured.NestedSlice(fields, "spec", "volumeClaimTemplates")
	for _, c := range claims {
		unstructured.RemoveNestedField(c.(map[string]any), "status")
		unstructured.RemoveNestedField(c.(map[string]any), "metadata", "creationTimestamp")
	}
	if len(claims) > 0 {
		// Setting the slice cannot fail, because it was just read from the same path.
		_ = unstructured.SetNestedSlice(fields, claims, "spec", "volumeClaimTemplates")
	}
	return fields
}
