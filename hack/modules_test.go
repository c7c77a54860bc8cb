package hack

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/mod/modfile"
)

// builtTogether lists the modules that a single make invocation builds. A shared package is compiled only
// once if they all use the same versions of it and of its dependencies.
var builtTogether = []string{
	".", "hack/cluster/kubernetes/src/kube", "hack/cluster/kubernetes/src/addons", "hack/test/s3server",
	"hack/test/gcsserver", "hack/tools",
}

func TestModulesAgreeOnVersions(t *testing.T) {
	type use struct{ folder, version string }
	first := map[string]use{}
	for _, folder := range builtTogether {
		name := filepath.Join("..", folder, "go.mod")
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		file, err := modfile.Parse(name, data, nil)
		if err != nil {
			t.Fatal(err)
		}
		versions := map[string]string{}
		for _, r := range file.Require {
			versions[r.Mod.Path] = r.Mod.Version
		}
		for _, r := range file.Replace {
			if _, ok := versions[r.Old.Path]; ok {
				versions[r.Old.Path] = r.New.Version
			}
		}
		for path, version := range versions {
			if was, ok := first[path]; !ok {
				first[path] = use{folder, version}
			} else if was.version != version {
				t.Errorf("%s: %s has %s and %s has %s; run `go get %s@VERSION` with the newer one where the older one is",
					path, was.folder, was.version, folder, version, path)
			}
		}
	}
}
