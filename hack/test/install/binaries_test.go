package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/go-logr/logr"
	ctrl "sigs.k8s.io/controller-runtime"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/userenv"
)

// binaryDir holds the built binaries. Each is built once per test run.
var binaryDir string

func TestMain(m *testing.M) {
	if prereq.SkipPackage("test-install") {
		return
	}
	userenv.Clear()
	ctrl.SetLogger(logr.Discard())
	var err error
	if binaryDir, err = os.MkdirTemp("", "metastore"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(binaryDir) // best effort; the system cleans up old temporary files
	os.Exit(code)
}

// building is held during a build, so that a parallel test does not run a partly written binary.
var building sync.Mutex

// binary is the path of a built MetaStore binary.
type binary string

// buildBinary builds a command, with the storage engines of this test run.
func buildBinary(t *testing.T, name string) binary {
	t.Helper()
	building.Lock()
	defer building.Unlock()
	file := filepath.Join(binaryDir, filepath.Base(name))
	if _, err := os.Stat(file); err == nil {
		return binary(file)
	}
	cmd := exec.Command("go", "build", "-tags", buildTags, "-o", file, name)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return binary(file)
}
