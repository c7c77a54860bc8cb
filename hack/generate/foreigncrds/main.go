// Command foreigncrds writes the third-party CRDs that the charts, config and samples depend on, so that
// tests can validate those manifests with an API server. It also lists the fields of kubeadm's configuration,
// which has no CRD.
//
//	foreigncrds DIRECTORY
//
// The sources are Go modules, all under the Apache License 2.0. The command strips everything that validation
// does not need: descriptions, and the fields that only controllers write (status, operation).
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"

	"sigs.k8s.io/yaml"
)

// source identifies the files to read from a Go module.
type source struct {
	module, version string
	files           []string
}

var sources = []source{
	{"github.com/prometheus-operator/prometheus-operator", "v0.85.0", []string{
		"example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml",
		"example/prometheus-operator-crd/monitoring.coreos.com_prometheusrules.yaml",
		"example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
	}},
	{"github.com/fluxcd/source-controller", "v1.9.6", []string{"config/crd/bases/source.toolkit.fluxcd.io_gitrepositories.yaml"}},
	{"github.com/fluxcd/kustomize-controller", "v1.9.6", []string{"config/crd/bases/kustomize.toolkit.fluxcd.io_kustomizations.yaml"}},
	{"github.com/argoproj/argo-cd/v3", "v3.5.7", []string{"manifests/crds/application-crd.yaml"}},
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: foreigncrds DIRECTORY")
		os.Exit(2)
	}
	for _, s := range sources {
		if err := s.write(os.Args[1]); err != nil {
			fmt.Fprintf(os.Stderr, "error: %s@%s: %v\n", s.module, s.version, err)
			os.Exit(1)
		}
	}
	if err := writeKubeadmFields(os.Args[1]); err != nil {
		fmt.Fprintf(os.Stderr, "error: %s@%s: %v\n", kubeadm.module, kubeadm.version, err)
		os.Exit(1)
	}
}

func (s source) write(dir string) error {
	module, err := s.download()
	if err != nil {
		return err
	}
	for _, name := range s.files {
		data, err := os.ReadFile(filepath.Join(module, name))
		if err != nil {
			return err
		}
		out, err := trimCRD(data)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		header := fmt.Sprintf(
			"# %s of %s@%s (Apache-2.0), without descriptions, status and operation.\n# Written by `make foreign-kinds`.\n",
			name, s.module, s.version)
		if err := os.WriteFile(filepath.Join(dir, path.Base(name)), append([]byte(header), out...), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// download fetches the module with the go command, which verifies its checksum, and returns its directory.
func (s source) download() (string, error) {
	var errs bytes.Buffer
	cmd := exec.Command("go", "mod", "download", "-json", s.module+"@"+s.version)
	cmd.Dir = os.TempDir() // run outside this module, so that its go.mod is not modified
	cmd.Stderr = &errs
	out, err := cmd.Output()
	var result struct{ Dir, Error string }
	if decodeErr := json.Unmarshal(out, &result); decodeErr != nil || result.Dir == "" {
		return "", fmt.Errorf("go mod download: %v: %s%s", err, result.Error, errs.String())
	}
	return result.Dir, nil
}

// trimCRD keeps only the parts of a CRD that are needed to validate manifests.
func trimCRD(data []byte) ([]byte, error) {
	var crd map[string]any
	if err := yaml.Unmarshal(data, &crd); err != nil {
		return nil, err
	}
	spec, _ := crd["spec"].(map[string]any)
	versions, _ := spec["versions"].([]any)
	if len(versions) == 0 {
		return nil, fmt.Errorf("not a CRD: spec.versions is missing")
	}
	for _, v := range versions {
		version, _ := v.(map[string]any)
		schema, _ := version["schema"].(map[string]any)
		rootSchema, _ := schema["openAPIV3Schema"].(map[string]any)
		properties, _ := rootSchema["properties"].(map[string]any)
		if properties["spec"] == nil {
			return nil, fmt.Errorf("version %v has no schema for spec", version["name"])
		}
		delete(properties, "status")
		delete(properties, "operation")
	}
	return yaml.Marshal(withoutDescriptions(crd))
}

// withoutDescriptions removes descriptions recursively. It keeps a property that is named "description",
// whose value is a schema rather than a string.
func withoutDescriptions(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if _, text := v["description"].(string); text {
			delete(v, "description")
		}
		for k, e := range v {
			v[k] = withoutDescriptions(e)
		}
	case []any:
		for i, e := range v {
			v[i] = withoutDescriptions(e)
		}
	}
	return v
}
