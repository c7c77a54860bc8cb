// Command apireference generates the reference page that lists every field of the custom resources. Its input
// is the CRDs that controller-gen generates from the Go types and their comments.
package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"
)

const pageHeader = "# Custom resources (CRDs)\n\n" +
	"This page lists every field of the custom resources; `make generate` generates it from the Go types in `api/v1alpha1`. " +
	"A field is optional unless it is marked as required. Sizes are Kubernetes quantities, such as `10Gi`.\n"

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: apireference OUTPUT CRD_FILE...")
		os.Exit(2)
	}
	if err := write(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "apireference:", err)
		os.Exit(1)
	}
}

func write(page string, files []string) error {
	var out bytes.Buffer
	out.WriteString(pageHeader)
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		crd := apiextensionsv1.CustomResourceDefinition{}
		if err := yaml.Unmarshal(data, &crd); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		for _, v := range crd.Spec.Versions {
			writeKind(&out, crd.Spec.Names.Kind, crd.Spec.Group+"/"+v.Name, v.Schema.OpenAPIV3Schema)
		}
	}
	return os.WriteFile(page, out.Bytes(), 0o644)
}

func writeKind(out *bytes.Buffer, name, version string, schema *apiextensionsv1.JSONSchemaProps) {
	fmt.Fprintf(out, "\n## %s\n\n`%s`. %s\n", name, version, tableText(schema.Description))
	writeRules(out, schema.XValidations)
	for _, part := range []string{"spec", "status"} {
		p := schema.Properties[part]
		fmt.Fprintf(out, "\n### %s.%s\n\n", name, part)
		if p.Description != "" {
			fmt.Fprintf(out, "%s\n\n", tableText(p.Description))
		}
		fmt.Fprintf(out, "| Field | Type | Description |\n| --- | --- | --- |\n")
		writeFields(out, "", &p)
	}
}

// writeFields writes a table row for each field of a schema, depth first. A field with a built-in Kubernetes
// type gets a single row, because Kubernetes documents its subfields.
func writeFields(out *bytes.Buffer, path string, schema *apiextensionsv1.JSONSchemaProps) {
	for _, name := range sortedFieldNames(schema.Properties) {
		p := schema.Properties[name]
		required := ""
		if slices.Contains(schema.Required, name) {
			required = ", required"
		}
		fmt.Fprintf(out, "| `%s` | %s%s | %s |\n", path+name, typeName(&p), required, describeField(&p))
		if isKubernetesType(path + name) {
			continue
		}
		switch {
		case p.Items != nil && p.Items.Schema != nil:
			writeFields(out, path+name+"[].", p.Items.Schema)
		case len(p.Properties) > 0:
			writeFields(out, path+name+".", &p)
		}
	}
}

// isKubernetesType reports whether the field at path has a built-in Kubernetes type.
func isKubernetesType(path string) bool {
	for _, suffix := range []string{
		"conditions", "affinity", "tolerations", "topologySpreadConstraints", "imagePullSecrets", "seLinuxOptions", "clientsFrom",
	} {
		if path == suffix || strings.HasSuffix(path, "."+suffix) {
			return true
		}
	}
	return false
}

func typeName(p *apiextensionsv1.JSONSchemaProps) string {
	switch {
	case p.XIntOrString:
		return "quantity"
	case p.Format == "date-time":
		return "time"
	case p.Items != nil && p.Items.Schema != nil:
		return "list of " + typeName(p.Items.Schema)
	case p.Type == "object" && p.AdditionalProperties != nil:
		return "map"
	}
	return p.Type
}

// describeField returns the field's description, allowed values and default.
func describeField(p *apiextensionsv1.JSONSchemaProps) string {
	parts := []string{tableText(p.Description)}
	if len(p.Enum) > 0 {
		var values []string
		for _, v := range p.Enum {
			values = append(values, "`"+strings.Trim(string(v.Raw), `"`)+"`")
		}
		parts = append(parts, "One of "+strings.Join(values, ", ")+".")
	}
	if p.Default != nil {
		parts = append(parts, "Default: `"+strings.Trim(string(p.Default.Raw), `"`)+"`.")
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}

// writeRules lists the static messages of the CEL rules that span several fields. Other rules build their
// messages from the offending values, and are omitted.
func writeRules(out *bytes.Buffer, all apiextensionsv1.ValidationRules) {
	for _, r := range all {
		if r.Message != "" {
			fmt.Fprintf(out, "\n- %s\n", r.Message)
		}
	}
}

// tableText collapses a description into one line and escapes it for a Markdown table.
func tableText(s string) string {
	return strings.ReplaceAll(strings.Join(strings.Fields(s), " "), "|", `\|`)
}

// sortedFieldNames returns the field names in alphabetical order, with objects and lists last.
func sortedFieldNames(properties map[string]apiextensionsv1.JSONSchemaProps) []string {
	var names []string
	for name := range properties {
		names = append(names, name)
	}
	rank := func(name string) int {
		p := properties[name]
		if len(p.Properties) > 0 || p.Items != nil {
			return 1
		}
		return 0
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(rank(a)-rank(b), strings.Compare(a, b)) })
	return names
}
