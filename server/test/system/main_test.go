package system

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/userenv"
	"metastore.io/metastore/server/test/system/member"
)

// TestMain builds the server binary once, so that the members run the same binary as users do.
func TestMain(m *testing.M) {
	userenv.Clear()
	_ = flag.Set("test.parallel", "4") // The command line can override this.
	if prereq.SkipPackage("test-system") {
		return
	}
	dir, err := os.MkdirTemp("", "metastore")
	if err == nil {
		member.Binary = filepath.Join(dir, "metastore")
		err = build(member.Binary)
	}
	code := 1
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir) // Best effort: this is a temporary directory.
	os.Exit(code)
}

// build builds the server with the same build tags and race detector setting as this test binary.
func build(file string) error {
	args := append([]string{"build", "-o", file}, prereq.BuildFlags()...)
	cmd := exec.Command("go", append(args, "metastore.io/metastore/server/cmd/metastore")...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", cmd.Args, err, out)
	}
	return nil
}

// builtWithRaceDetector reports whether the members are several times slower and larger than users' are.
func builtWithRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
