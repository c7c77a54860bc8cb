package member

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// HelperBinaryPath returns the path of a helper binary in the tool cache, which make populates. If the binary
// is missing, it is built from the package pkg of the Go module in moduleDir.
func HelperBinaryPath(t *testing.T, moduleDir, pkg string) string {
	t.Helper()
	binary := filepath.Join(ToolsDir(t), filepath.Base(pkg))
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	cmd := exec.Command("go", "build", "-o", binary, pkg)
	cmd.Dir = moduleDir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return binary
}

// ToolsDir returns the directory in which make caches the tools of tests.
func ToolsDir(t *testing.T) string {
	t.Helper()
	cache := os.Getenv("METASTORE_CACHE")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			t.Fatal(err)
		}
		cache = filepath.Join(home, ".cache", "metastore")
	}
	return filepath.Join(cache, "tools")
}
