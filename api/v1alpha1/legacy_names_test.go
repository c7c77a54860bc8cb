package v1alpha1_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// oldNames checks that a cluster can still be updated if its name was valid when it was created.
func oldNames(t *testing.T, c client.Client) {
	ctx := context.Background()
	forbidden := manifest(t, "metadata.name: old-keyspaces")
	changeNameRule(t, c, func(rules []any) []any {
		return slices.DeleteFunc(rules, func(r any) bool { return strings.Contains(r.(map[string]any)["rule"].(string), "-keyspaces") })
	})
	await(t, "the rule is gone", func() error { return c.Create(ctx, forbidden) }, true)
	whole := read(t, "../../config/crd/bases/metastore.io_metastoreclusters.yaml")[0]
	changeNameRule(t, c, func([]any) []any { return schemaOf(t, whole)["x-kubernetes-validations"].([]any) })
	await(t, "the rule is back", func() error {
		return c.Create(ctx, manifest(t, "metadata.name: new-keyspaces"), client.DryRunAll)
	}, false)

	overlay(t, forbidden, lines("replicas: 5"))
	if err := c.Update(ctx, forbidden); err != nil {
		t.Errorf("change the spec: %v", err)
	}
	if err := unstructured.SetNestedField(forbidden.Object, int64(2), "status", "observedGeneration"); err != nil {
		t.Fatal(err)
	}
	if err := c.Status().Update(ctx, forbidden); err != nil {
		t.Errorf("report the status: %v", err)
	}
}

// await retries call until it succeeds, or until it fails if succeeds is false. The API server needs a moment
// to pick up a changed CRD.
func await(t *testing.T, what string, call func() error, succeeds bool) {
	t.Helper()
	var err error
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if err = call(); (err == nil) == succeeds {
			return
		}
	}
	t.Fatalf("waited a minute until %s; the last answer is %v", what, err)
}

// changeNameRule modifies the top-level validation rules of the MetaStoreCluster CRD.
func changeNameRule(t *testing.T, c client.Client, change func([]any) []any) {
	t.Helper()
	crd := &unstructured.Unstructured{}
	crd.SetAPIVersion("apiextensions.k8s.io/v1")
	crd.SetKind("CustomResourceDefinition")
	if err := c.Get(context.Background(), client.ObjectKey{Name: "metastoreclusters.metastore.io"}, crd); err != nil {
		t.Fatal(err)
	}
	schema := schemaOf(t, crd)
	schema["x-kubernetes-validations"] = change(schema["x-kubernetes-validations"].([]any))
	if err := c.Update(context.Background(), crd); err != nil {
		t.Fatal(err)
	}
}

func schemaOf(t *testing.T, crd *unstructured.Unstructured) map[string]any {
	t.Helper()
	versions, _, err := unstructured.NestedSlice(crd.Object, "spec", "versions")
	if err != nil || len(versions) != 1 {
		t.Fatalf("the definition has %d versions (%v)", len(versions), err)
	}
	crd.Object["spec"].(map[string]any)["versions"] = versions // NestedSlice copies
	return versions[0].(map[string]any)["schema"].(map[string]any)["openAPIV3Schema"].(map[string]any)
}
