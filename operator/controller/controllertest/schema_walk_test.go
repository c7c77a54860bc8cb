package controllertest

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/yaml"
)

type crdSchema = apiextensionsv1.JSONSchemaProps

// Path elements that stand for an item of a list and for a value of a map.
const anyItem, anyKey = "[]", "{}"

// schemaOf reads the schema of a kind from its CRD.
func schemaOf(kind string) *crdSchema {
	GinkgoHelper()
	text, err := os.ReadFile(filepath.Join(crdDir, "metastore.io_"+strings.ToLower(kind)+"s.yaml"))
	Expect(err).NotTo(HaveOccurred())
	crd := &apiextensionsv1.CustomResourceDefinition{}
	Expect(yaml.Unmarshal(text, crd)).To(Succeed())
	return crd.Spec.Versions[0].Schema.OpenAPIV3Schema
}

func childrenOf(s *crdSchema) map[string]crdSchema {
	switch {
	case s.Items != nil:
		return map[string]crdSchema{anyItem: *s.Items.Schema}
	case s.AdditionalProperties != nil:
		return map[string]crdSchema{anyKey: *s.AdditionalProperties.Schema}
	}
	return s.Properties
}

// walkSchema visits every scalar field below s.
func walkSchema(s crdSchema, path []string, visit func(path []string, field *crdSchema)) {
	children := childrenOf(&s)
	if children == nil && s.Type != "object" {
		visit(path, &s)
	}
	for _, name := range slices.Sorted(maps.Keys(children)) {
		walkSchema(children[name], append(slices.Clip(path), name), visit)
	}
}

// extremeValues returns values at and beyond the limits of a field's type.
func extremeValues(s *crdSchema) []any {
	switch {
	case s.XIntOrString:
		return []any{"1e0.5", "1e999", "1e-999", "10000000000G", "-10000000000G", int64(math.MaxInt64), 0}
	case s.Format == "int32":
		return []any{math.MaxInt32, math.MinInt32, int64(math.MaxInt32) + 1}
	case s.Type == "integer":
		return []any{int64(math.MaxInt64), int64(math.MinInt64), 1e19}
	case s.Type == "boolean":
		return []any{true}
	case s.Format == "date-time":
		return []any{"0001-01-01T00:00:01Z", "9999-12-31T23:59:59-23:59", "2026-01-01t00:00:00z"}
	case len(s.Enum) > 0:
		return []any{""}
	}
	longest := strings.Repeat("9", int(min(ptr.Deref(s.MaxLength, 1<<10), 1<<10))-1) + "h"
	return []any{"", longest, "\x00/../%s é"}
}

// withValue sets the field at path, and returns the modified node. Missing parents are created with
// what the validation rules require of the field's siblings.
func withValue(node any, s *crdSchema, path []string, value any) any {
	if len(path) == 0 {
		return value
	}
	name, child := path[0], childrenOf(s)[path[0]]
	if name == anyItem {
		var item any
		if items, _ := node.([]any); len(items) > 0 {
			item = items[0]
		}
		return []any{withValue(item, &child, path[1:], value)}
	}
	object, ok := node.(map[string]any)
	if !ok {
		object = map[string]any{}
	}
	for _, required := range s.Required {
		if _, ok := object[required]; !ok {
			object[required] = validValue(required, ptr.To(s.Properties[required]))
		}
	}
	if name == anyKey {
		name = "cpu"
	} else if _, ok := object[name]; !ok && len(path) > 1 {
		object[name] = validValue(name, &child)
	}
	for sibling, wanted := range parseYAML(siblings[name]) {
		if _, exists := s.Properties[sibling]; exists && wanted == nil {
			delete(object, sibling)
		} else if exists {
			object[sibling] = wanted
		}
	}
	object[name] = withValue(object[name], &child, path[1:], value)
	return object
}

// validValue returns an ordinary value for a field.
func validValue(name string, s *crdSchema) any {
	switch text, ok := examples[name]; {
	case ok && s.Type == "object":
		return parseYAML(text)
	case ok && s.Type == "array":
		return []any{parseYAML(text)}
	case s.Type == "object":
		object := map[string]any{}
		for _, required := range s.Required {
			object[required] = validValue(required, ptr.To(s.Properties[required]))
		}
		return object
	case s.Type == "array":
		return []any{}
	case s.XIntOrString:
		return "2Gi"
	case s.Type == "integer":
		return 1
	case s.Type == "boolean":
		return false
	case s.Format == "date-time":
		return "2026-01-01T00:00:00Z"
	case len(s.Enum) > 0:
		return strings.Trim(string(s.Enum[0].Raw), `"`)
	}
	return "x"
}

func parseYAML(text string) (object map[string]any) {
	GinkgoHelper()
	Expect(yaml.Unmarshal([]byte(text), &object)).To(Succeed())
	return object
}

// examples holds valid values for the schema objects that are invalid if only their required fields are set. For
// a list, the value is its item.
var examples = map[string]string{
	"destination":      "{pvc: {claimName: backups}}",
	"preRestoreBackup": "{pvc: {claimName: backups}}",
	"objectStore":      "{endpoint: 'https://s3.test', bucket: backups, credentialsSecretRef: {name: s3}}",
	"azureBlob":        "{account: acme, container: backups, credentialsSecretRef: {name: s3}}",
	"gcs":              "{bucket: backups, credentialsSecretRef: {name: s3}}",
	"proxy":            "{url: 'http://proxy.test'}",
	"rocksdb":          "{profile: Custom}",
	"retention":        "{keepLast: 1}",
	"autoCompaction":   "{mode: Periodic, retention: 1h}",
	"httpGet":          "{port: 80}",
	"volumes":          "{name: x, emptyDir: {}}",
	"volumeMounts":     "{name: x, mountPath: /x}",
	"until":            "{time: latest}",
	"replicaOf":        "{endpoints: ['http://etcd.test:2379']}",
}

// siblings maps a field to the other fields of the same object that it requires. A null value marks a field
// that it excludes.
var siblings = map[string]string{
	"objectStore":        "{pvc: null}",
	"azureBlob":          "{pvc: null}",
	"gcs":                "{pvc: null}",
	"workloadIdentity":   "{credentialsSecretRef: null}",
	"serviceAccountName": "{credentialsSecretRef: null}",
	"operatorSecretRef":  "{source: {secretRef: {name: tls}}}",
	"urlSecretRef":       "{url: null}",
	"kmsKeyID":           "{serverSideEncryption: 'aws:kms'}",
	"sidecars":           "{volumes: [{name: x, emptyDir: {}}]}",
	"volumeMounts":       "{volumes: [{name: x, emptyDir: {}}]}",
	"secret":             "{emptyDir: null}",
	"configMap":          "{emptyDir: null}",
	"csi":                "{emptyDir: null}",
	"keyspaceRef":        "{clusterRef: null}",
	"rocksdb":            "{engine: RocksDB}",
	"selector":           "{from: Selector}",
	"backupRef":          "{artifact: null}",
	"scheduleRef":        "{artifact: null}",
	"etcdSnapshot":       "{artifact: null}",
	"replicaOf":          "{auth: {rootCredentialsSecretRef: {name: root}}}",
}
