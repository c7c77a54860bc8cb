package member

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Tool returns the path of a helper binary in the tool cache, which make populates. If the binary is missing,
// Tool builds pkg from the Go module in moduleDir.
func Tool(t *testing.T, folder, pkg string) string {
	t.Helper()
	cache := os.Getenv("METASTORE_CACHE")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			t.Fatal(err)
		}
		cache = filepath.Join(home, ".cache", "metastore")
	}
	program := filepath.Join(cache, "tools", filepath.Base(pkg))
	if _, err := os.Stat(program); err == nil {
		return program
	}
	cmd := exec.Command("go", "build", "-o", program, pkg)
	cmd.Dir = folder
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return program
}
