// Package prereq skips the tests that a plain `go test ./...` cannot or should not run: those that need the tools
// which make installs, take minutes, or mount file systems. Each skip names the make target that runs the test.
//
// Under make, nothing is skipped for these reasons. A tool that is missing there fails the test, so that CI cannot
// pass without running it.
package prereq

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// envUnderMake names the variable that hack/make/settings.mk exports.
const envUnderMake = "METASTORE_UNDER_MAKE"

// UnderMake reports whether one of this project's make targets started the test.
func UnderMake() bool { return os.Getenv(envUnderMake) != "" }

// Soak skips a TestSoak... test, unless make or the flag -run has selected it.
func Soak(t testing.TB) {
	t.Helper()
	requireSelected(t, "test-soak", "is a soak test")
}

// SkipPackage reports whether a TestMain should return without running its tests, and then says which target runs
// them.
func SkipPackage(target string) bool {
	flag.Parse()
	if isSelected() {
		return false
	}
	fmt.Printf("SKIP: these tests take minutes and need tools that make installs; run `make %s`\n", target)
	return true
}

// Tool returns the path of a file that a make target installs in the cache directory.
func Tool(t testing.TB, target string, path ...string) string {
	t.Helper()
	requireSelected(t, target, "needs "+filepath.Join(path...))
	cache := os.Getenv("METASTORE_CACHE")
	if cache == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			t.Fatal(err)
		}
		cache = filepath.Join(home, ".cache", "metastore")
	}
	return requireFile(t, target, filepath.Join(cache, filepath.Join(path...)))
}

// KubeBinary returns the path of a binary in envtest's directory, $KUBEBUILDER_ASSETS.
func KubeBinary(t testing.TB, target, name string) string {
	t.Helper()
	dir := os.Getenv("KUBEBUILDER_ASSETS")
	if dir == "" {
		missing(t, target, name+" in $KUBEBUILDER_ASSETS")
	}
	return requireFile(t, target, filepath.Join(dir, name))
}

// Programs skips the test unless the programs are on PATH.
func Programs(t testing.TB, target string, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			missing(t, target, name+" on PATH")
		}
	}
}

// isSelected reports whether somebody asked for the test, rather than for all tests of its package.
func isSelected() bool { return UnderMake() || flag.Lookup("test.run").Value.String() != "" }

func requireSelected(t testing.TB, target, reason string) {
	t.Helper()
	if !isSelected() {
		t.Skipf("%s; run `make %s`", reason, target)
	}
}

func requireFile(t testing.TB, target, file string) string {
	t.Helper()
	if _, err := os.Stat(file); err != nil {
		missing(t, target, file)
	}
	return file
}

func missing(t testing.TB, target, what string) {
	t.Helper()
	if UnderMake() {
		t.Fatalf("needs %s, which this make target did not provide; `make %s` does", what, target)
	}
	t.Skipf("needs %s; run `make %s`", what, target)
}
