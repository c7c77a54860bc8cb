// Package install tests what users install: the charts, the config directory, the release packages and the
// documentation. The tests run helm and kubectl as users do, and validate the rendered manifests with an API
// server.
package install

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/hack/test/prereq"
)

const (
	root      = "../../.."
	namespace = "metastore-system"
)

// cachePath returns the path of a file that make builds into the cache.
func cachePath(t *testing.T, path ...string) string {
	t.Helper()
	return prereq.Tool(t, "test-install", path...)
}

func helm(t *testing.T, arguments ...string) (string, error) {
	t.Helper()
	cmd := exec.Command(cachePath(t, "kubernetes", "bin", "helm"), arguments...)
	// Ignore the helm repositories, plugins and settings of the user who runs the test.
	home := t.TempDir()
	cmd.Env = append(os.Environ(), "HELM_CACHE_HOME="+home, "HELM_CONFIG_HOME="+home, "HELM_DATA_HOME="+home, "KUBECONFIG=/dev/null")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if err != nil {
		return errs.String() + out.String(), err
	}
	return out.String(), nil
}

// template renders a chart with the release name "metastore".
func template(t *testing.T, chart string, arguments ...string) objects {
	t.Helper()
	out, err := helm(t,
		append([]string{"template", "metastore", filepath.Join(root, "charts", chart), "--namespace", namespace}, arguments...)...)
	if err != nil {
		t.Fatalf("helm template %s %v: %v\n%s", chart, arguments, err, out)
	}
	return parse(t, out)
}

func kustomize(t *testing.T, dir string) objects {
	t.Helper()
	return kustomizeAt(t, filepath.Join(root, dir))
}

func kustomizeAt(t *testing.T, dir string) objects {
	t.Helper()
	out, err := exec.Command(cachePath(t, "kubernetes", "assets", "kubectl"), "kustomize", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("kubectl kustomize %s: %v\n%s", dir, err, out)
	}
	return parse(t, string(out))
}

// objects holds Kubernetes objects, keyed by "Kind namespace/name".
type objects map[string]*unstructured.Unstructured

func parse(t *testing.T, text string) objects {
	t.Helper()
	out := objects{}
	for _, document := range strings.Split("\n"+text, "\n---") {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(document), &o.Object); err != nil {
			t.Fatalf("%v\n%s", err, document)
		}
		if len(o.Object) == 0 {
			continue
		}
		key := o.GetKind() + " " + o.GetNamespace() + "/" + o.GetName()
		if out[key] != nil {
			t.Fatalf("%s is there twice", key)
		}
		out[key] = o
	}
	if len(out) == 0 {
		t.Fatal("nothing was rendered")
	}
	return out
}

func (o objects) keys() []string { return slices.Sorted(maps.Keys(o)) }

// ofKind returns the objects of a kind.
func (o objects) ofKind(kind string) []*unstructured.Unstructured {
	var out []*unstructured.Unstructured
	for _, key := range o.keys() {
		if o[key].GetKind() == kind {
			out = append(out, o[key])
		}
	}
	return out
}

func text(t *testing.T, o *unstructured.Unstructured) string {
	t.Helper()
	out, err := yaml.Marshal(o.Object)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// command returns a command that runs a script with additional environment variables.
func command(script, argument string, environment ...string) *exec.Cmd {
	cmd := exec.Command(script, argument)
	cmd.Env = append(os.Environ(), environment...)
	return cmd
}
