package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/resources"
)

// takeOverFieldOwnership resolves conflicts between the operator's fields and fields that others have added
// to the same object, such as a second source for an environment variable, a duplicate port name, or a
// parameter of another update strategy. The API server rejects the merged object as invalid, and an apply
// removes only fields that its manager already owns. So the operator takes ownership of the whole spec, and
// its next apply removes the unwanted fields.
//
// If the API server rejects the desired object even on its own, there is no conflict to resolve, and the live
// object is left unchanged.
func takeOverFieldOwnership(ctx context.Context, c client.Client, reader client.Reader, desired client.Object, applyErr error) error {
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(desired.GetObjectKind().GroupVersionKind())
	if err := reader.Get(ctx, client.ObjectKeyFromObject(desired), live); err != nil {
		return applyErr
	}
	// Someone made the ConfigMap immutable, so delete it and let the next reconcile recreate it.
	if live.Object["immutable"] == true {
		if err := DeleteIfUIDMatches(ctx, c, live); err != nil {
			return err
		}
		return fmt.Errorf("%w: %w", ErrStaleObservation, applyErr)
	}
	_, hasSpec := live.Object["spec"]
	if _, applied := live.GetAnnotations()[annotationAppliedHash]; !hasSpec || !applied {
		// Return the apply error if taking over field ownership cannot help: either the object has no spec,
		// or an earlier takeover has already been tried, as the missing applied-hash annotation shows.
		return applyErr
	}
	alone := desired.DeepCopyObject().(client.Object)
	alone.SetGenerateName(desired.GetName() + "-")
	alone.SetName("")
	alone.SetResourceVersion("")
	if err := c.Create(ctx, alone, client.DryRunAll); err != nil {
		return applyErr
	}
	body, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"resourceVersion": live.GetResourceVersion(),
		"managedFields":   managedFieldsWithOperatorOwningSpec(live),
		// Remove the annotation with the hash of the last applied object, so that the next reconcile applies
		// the object again.
		"annotations": map[string]any{annotationAppliedHash: nil},
	}})
	if err != nil {
		return fmt.Errorf("take over %s: %w", desired.GetName(), err)
	}
	if err := c.Patch(ctx, live, client.RawPatch(types.MergePatchType, body), client.FieldOwner(resources.FieldManager)); err != nil {
		return fmt.Errorf("take over %s: %w", desired.GetName(), err)
	}
	ctrl.LoggerFrom(ctx).Info("removing fields that other managers added, because they conflict with the operator's fields",
		"kind", live.GetKind(), "name", live.GetName(), "refusal", applyErr.Error())
	return fmt.Errorf("%w: %w", ErrStaleObservation, applyErr)
}

// managedFieldsWithOperatorOwningSpec returns a version of the object's managedFields in which the operator owns every
// field of the spec.
func managedFieldsWithOperatorOwningSpec(live *unstructured.Unstructured) []metav1.ManagedFieldsEntry {
	var others []metav1.ManagedFieldsEntry
	var specs []managedFieldSet
	own := managedFieldSet{}
	for _, entry := range live.GetManagedFields() {
		fields := parseManagedFieldsEntry(entry)
		if entry.Subresource != "" || fields == nil {
			others = append(others, entry)
			continue
		}
		if spec, ok := fields.childSet("f:spec"); ok {
			specs = append(specs, spec)
			delete(fields, "f:spec")
		}
		if entry.Manager == resources.FieldManager && entry.Operation == metav1.ManagedFieldsOperationApply {
			own = fields
		} else if len(fields) > 0 {
			entry.FieldsV1 = metav1.NewFieldsV1(mustMarshalJSON(fields))
			others = append(others, entry)
		}
	}
	own["f:spec"] = buildManagedFieldSet(live.Object["spec"], specs)
	return append(others, metav1.ManagedFieldsEntry{
		Manager: resources.FieldManager, Operation: metav1.ManagedFieldsOperationApply, APIVersion: live.GetAPIVersion(),
		FieldsType: "FieldsV1", FieldsV1: metav1.NewFieldsV1(mustMarshalJSON(own)),
	})
}

// buildManagedFieldSet lists all fields of value in the managedFields format, including defaulted fields that no
// manager owns. owners holds the field sets of the current managers, and is used to tell atomic lists from
// lists that are merged per item.
func buildManagedFieldSet(value any, owners []managedFieldSet) map[string]any {
	out := map[string]any{}
	if !slices.ContainsFunc(owners, func(s managedFieldSet) bool { return !s.isAtomic() }) {
		return out
	}
	switch v := value.(type) {
	case map[string]any:
		for name, field := range v {
			out["f:"+name] = buildManagedFieldSet(field, childFieldSets(owners, "f:"+name))
		}
	case []any:
		for _, item := range v {
			for _, owner := range owners {
				if element := owner.pathElementForListItem(item); element != "" {
					fields := buildManagedFieldSet(item, childFieldSets(owners, element))
					fields["."] = map[string]any{}
					out[element] = fields
				}
			}
		}
	}
	return out
}

func childFieldSets(sets []managedFieldSet, element string) []managedFieldSet {
	var out []managedFieldSet
	for _, s := range sets {
		if child, ok := s.childSet(element); ok {
			out = append(out, child)
		}
	}
	return out
}

// latestNonOperatorFieldManager returns the field manager, other than the operator, that most recently wrote to an
// object.
func latestNonOperatorFieldManager(live client.Object) string {
	name := ""
	at := metav1.Time{}
	for _, entry := range live.GetManagedFields() {
		if entry.Manager != resources.FieldManager && entry.Subresource == "" && entry.Time != nil && !entry.Time.Before(&at) {
			name = entry.Manager
			at = *entry.Time
		}
	}
	return strings.TrimSpace(name)
}
