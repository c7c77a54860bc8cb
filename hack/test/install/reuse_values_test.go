package install

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"
)

// TestChartsRenderWithReusedValues covers `helm upgrade --reuse-values`, which replaces the new chart's values.yaml
// with that of the installed release. Every value that was added since is then missing, and must behave as its
// default. The released files are in testdata, because a shallow clone lacks their commits.
func TestChartsRenderWithReusedValues(t *testing.T) {
	t.Parallel()
	releases := regexp.MustCompile(`(?m)^RELEASES +:= (.+)$`).FindStringSubmatch(readFile(t, "Makefile"))
	if releases == nil {
		t.Fatal("the Makefile has no RELEASES")
	}
	for _, commit := range strings.Fields(releases[1]) {
		for _, chart := range []string{"metastore", "metastore-cluster"} {
			t.Run(commit+"/"+chart, func(t *testing.T) {
				t.Parallel()
				released := filepath.Join("testdata", "released-values", commit, chart+".yaml")
				values, err := os.ReadFile(released)
				if err != nil {
					t.Fatalf("%v; it is the output of: git show %s:charts/%s/values.yaml", err, commit, chart)
				}
				current := filepath.Join(root, "charts", chart)
				reusing := copyChartWithValues(t, current, values)
				for _, set := range valueVariants(t, chart) {
					want := renderText(t, current, "--values", released, "--set", set)
					got := renderText(t, reusing, "--set", set)
					if difference := cmp.Diff(want, got); difference != "" {
						t.Errorf("--set %s: with the new defaults (-), and without them (+):\n%s", set, difference)
					}
				}
			})
		}
	}
}

func copyChartWithValues(t *testing.T, chartDir string, values []byte) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(chartDir)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "values.yaml"), values, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func renderText(t *testing.T, chartDir string, arguments ...string) string {
	t.Helper()
	out, err := helm(t, append([]string{"template", "metastore", chartDir}, arguments...)...)
	if err != nil {
		t.Fatalf("helm template %v: %v\n%s", arguments, err, out)
	}
	return out
}

// valueVariants returns arguments for --set that together reach the optional parts of a chart's templates.
func valueVariants(t *testing.T, chart string) []string {
	t.Helper()
	var values map[string]any
	if err := yaml.Unmarshal([]byte(readFile(t, "charts/"+chart+"/values.yaml")), &values); err != nil {
		t.Fatal(err)
	}
	enableAll := strings.Join(enableOptions("", values), ",")
	variants := slices.Compact([]string{"", enableAll})
	if _, ok := values["watchNamespace"]; ok {
		variants = append(variants, enableAll+",watchNamespace=team")
	}
	return variants
}

// enableOptions returns PATH=true for each value that is false.
func enableOptions(prefix string, values map[string]any) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if nested, ok := values[name].(map[string]any); ok {
			all = append(all, enableOptions(prefix+name+".", nested)...)
		} else if enabled, ok := values[name].(bool); ok && !enabled {
			all = append(all, prefix+name+"=true")
		}
	}
	return all
}
