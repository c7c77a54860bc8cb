package install

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// codeBlock is a fenced code block of a documentation page.
type codeBlock struct{ page, text string }

// documents returns the documentation pages, keyed by name.
func documents(t *testing.T) map[string]string {
	t.Helper()
	out := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		names, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		for _, name := range names {
			out[name] = readFile(t, name)
		}
	}
	return out
}

// fence matches a fenced code block, which is indented if it is part of a list.
var fence = regexp.MustCompile("(?ms)^ *```([a-z ]*)\n(.*?)^ *```$")

// dedent removes the indentation of a block's first line from all of its lines.
func dedent(block string) string {
	indent := block[:len(block)-len(strings.TrimLeft(block, " "))]
	return strings.ReplaceAll("\n"+block, "\n"+indent, "\n")[1:]
}

// codeBlocks returns the code blocks with the given info string: "yaml" (manifests), "yaml values" (values of
// the metastore chart) or "sh".
func codeBlocks(t *testing.T, mark string) []codeBlock {
	t.Helper()
	var out []codeBlock
	for page, content := range documents(t) {
		for _, m := range fence.FindAllStringSubmatch(content, -1) {
			if m[1] == mark {
				out = append(out, codeBlock{page, dedent(m[2])})
			}
		}
	}
	if len(out) == 0 {
		t.Fatalf("no page has a block of %s", mark)
	}
	return out
}

// TestDocumentedManifestsAreValid validates every manifest in the documentation with an API server.
func TestDocumentedManifestsAreValid(t *testing.T) {
	c := startAPI(t)
	all := codeBlocks(t, "yaml")
	for _, b := range codeBlocks(t, "sh") {
		if _, after, ok := strings.Cut(b.text, "<<EOF\n"); ok {
			here, _, _ := strings.Cut(after, "\nEOF\n")
			all = append(all, codeBlock{b.page, here})
		}
	}
	for _, b := range all {
		for key, o := range parse(t, b.text) {
			if err := dryRun(t.Context(), c, o); err != nil {
				t.Errorf("%s: %s: %v", b.page, key, err)
			}
		}
	}
}

func TestDocumentedValuesRender(t *testing.T) {
	for _, b := range codeBlocks(t, "yaml values") {
		file := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(file, []byte(b.text), 0o600); err != nil {
			t.Fatal(err)
		}
		template(t, "metastore", "--values", file)
	}
}

// TestDocumentedCommandsExist checks that the make targets and repository files in documented commands exist.
// TestDocumentedCommandsAreRun checks that other tests run them.
func TestDocumentedCommandsExist(t *testing.T) {
	makefile := readMakefiles(t)
	for _, b := range codeBlocks(t, "sh") {
		if b.page == "docs/install/kubeadm.md" {
			continue // has shell functions and loops, and make test-kubeadm runs every block
		}
		script, _, _ := strings.Cut(b.text, "<<EOF\n")
		for _, line := range splitCommands(script) {
			words := strings.Fields(strings.TrimSuffix(strings.TrimPrefix(line, "VERSION=$("), ")"))
			switch words[0] {
			case "make":
				if !strings.Contains(makefile, "\n"+words[1]+":") {
					t.Errorf("%s: there is no target of %q", b.page, line)
				}
			case "kubectl", "helm", "sed":
				wantPathsExist(t, b.page, words)
			default:
				if !slices.Contains(programs, words[0]) {
					t.Errorf("%s: unknown command %q", b.page, line)
				}
			}
		}
	}
}

// readMakefiles returns the text of the Makefile and of the files that it includes.
func readMakefiles(t *testing.T) string {
	t.Helper()
	texts := []string{readFile(t, "Makefile")}
	for line := range strings.Lines(texts[0]) {
		if file, ok := strings.CutPrefix(line, "include "); ok {
			texts = append(texts, readFile(t, strings.TrimSpace(file)))
		}
	}
	return strings.Join(texts, "\n")
}

// wantPathsExist checks that the paths in a command exist in the repository.
func wantPathsExist(t *testing.T, page string, words []string) {
	t.Helper()
	for _, w := range words {
		if !strings.HasPrefix(w, "config/") && !strings.HasPrefix(w, "charts/") {
			continue
		}
		if _, err := os.Stat(filepath.Join(root, w)); err != nil {
			t.Errorf("%s: %v", page, err)
		}
	}
}

var (
	span        = regexp.MustCompile("`([^`\n]+)`")
	specField   = regexp.MustCompile(`^(spec|status)(\.[a-zA-Z]+)+`)
	ourFlag     = regexp.MustCompile(`^--[a-z][a-z0-9-]+`)
	makeTarget  = regexp.MustCompile(`^make ([a-z0-9-]+)`)
	inTree      = regexp.MustCompile(`^(api|server|operator|hack|config|charts|e2e)/[a-zA-Z0-9_./-]+$`)
	variable    = regexp.MustCompile(`(?m)^ETCD_([A-Z_]+)=`)
	link        = regexp.MustCompile(`\]\(([^)#:]+)?(#[^)]+)?\)`)
	headingLine = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// TestDocumentedNamesExist checks that the names in code spans exist: fields, flags, make targets, files and
// directories. It also checks the environment variables.
func TestDocumentedNamesExist(t *testing.T) {
	makefile := readMakefiles(t)
	flags := readFile(t, "docs", "reference", "commands.md") + // generated from the binaries
		"--server-side --force-conflicts --take-ownership --etcd-servers " + // flags of kubectl, Helm and kube-apiserver
		"--reuse-values --reset-then-reuse-values"
	schemas := crdSchemas(t)
	for page, content := range documents(t) {
		for _, m := range span.FindAllStringSubmatch(fence.ReplaceAllString(content, ""), -1) {
			field, flag, target := specField.FindString(m[1]), ourFlag.FindString(m[1]), makeTarget.FindStringSubmatch(m[1])
			if field != "" && !slices.ContainsFunc(schemas, func(s map[string]any) bool { return hasField(s, strings.Split(field, ".")) }) {
				t.Errorf("%s: no kind has the field %s", page, field)
			}
			if flag != "" && !strings.Contains(flags, flag) {
				t.Errorf("%s: there is no flag %s", page, flag)
			}
			if _, err := os.Stat(filepath.Join(root, m[1])); inTree.MatchString(m[1]) && err != nil {
				t.Errorf("%s: %v", page, err)
			}
			if target != nil && !strings.Contains(makefile, "\n"+target[1]+":") {
				t.Errorf("%s: there is no target %s", page, m[1])
			}
		}
		for _, m := range variable.FindAllStringSubmatch(content, -1) {
			flag := "--" + strings.ReplaceAll(strings.ToLower(m[1]), "_", "-")
			if !regexp.MustCompile(flag + "[^a-z-]").MatchString(flags) {
				t.Errorf("%s: there is no flag %s for the variable %s", page, flag, m[0])
			}
		}
	}
}

func crdSchemas(t *testing.T) []map[string]any {
	t.Helper()
	var out []map[string]any
	for _, crd := range kustomize(t, "config/crd").ofKind("CustomResourceDefinition") {
		versions, _, _ := unstructured.NestedSlice(crd.Object, "spec", "versions")
		schema, _, _ := unstructured.NestedMap(versions[0].(map[string]any), "schema", "openAPIV3Schema")
		out = append(out, schema)
	}
	return out
}

// hasField reports whether a schema has a field at the given path.
func hasField(schema map[string]any, path []string) bool {
	for _, name := range path {
		if items, ok := schema["items"].(map[string]any); ok {
			schema = items
		}
		properties, _ := schema["properties"].(map[string]any)
		next, ok := properties[name].(map[string]any)
		if !ok {
			return false
		}
		schema = next
	}
	return true
}

func TestDocumentationLinksResolve(t *testing.T) {
	all := documents(t)
	for page, content := range all {
		for _, m := range link.FindAllStringSubmatch(content, -1) {
			file, anchor := m[1], strings.TrimPrefix(m[2], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
				if _, err := os.Stat(filepath.Join(root, target)); err != nil {
					t.Errorf("%s: %v", page, err)
					continue
				}
			}
			if anchor != "" && !slices.Contains(anchors(all[target]), anchor) {
				t.Errorf("%s: %s has no section %s", page, target, anchor)
			}
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	all := documents(t)
	for page := range all {
		name, inManual := strings.CutPrefix(page, "docs/")
		if inManual && name != "README.md" && !strings.Contains(all["docs/README.md"], "]("+name+")") {
			t.Errorf("docs/README.md has no link to %s", name)
		}
	}
}

// anchors returns the anchors that GitHub generates from a page's headings.
func anchors(content string) []string {
	var out []string
	for _, m := range headingLine.FindAllStringSubmatch(content, -1) {
		out = append(out, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return out
}

// Deployed alerts link to docs/monitoring.md, so the page cannot move.
func TestEveryAlertHasItsRunbook(t *testing.T) {
	sections := anchors(documents(t)["docs/monitoring.md"])
	for _, r := range alerts(t) {
		want := "https://metastore.io/docs/monitoring.md#" + strings.ToLower(r.Alert)
		if r.Annotations["runbook_url"] != want || r.Annotations["summary"] == "" {
			t.Errorf("alert %s: runbook %q, summary %q; want the runbook %s", r.Alert, r.Annotations["runbook_url"],
				r.Annotations["summary"], want)
		}
		if !slices.Contains(sections, strings.ToLower(r.Alert)) {
			t.Errorf("docs/monitoring.md has no section about %s", r.Alert)
		}
	}
	for _, section := range sections {
		known := slices.ContainsFunc(alerts(t), func(r rule) bool { return strings.ToLower(r.Alert) == section })
		if strings.HasPrefix(section, "metastore") && !known {
			t.Errorf("docs/monitoring.md has a section about %s, which is no alert", section)
		}
	}
}
