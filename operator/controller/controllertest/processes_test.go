package controllertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

const (
	// processesWanted says how many processes share the specs out among them.
	processesWanted = "SPEC_PROCESSES"
	// folderOfSpecs tells those processes where to run: ginkgo starts them in the
	// folder of the test's binary, which go test keeps elsewhere.
	folderOfSpecs = "SPEC_FOLDER"
)

// runProcesses has ginkgo's command run this binary several times at once.
func runProcesses(t *testing.T, count, labelFilter string) {
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	// go test reuses a result while the files that this process has opened stay the same. It
	// does not see the files of the other processes, so this one opens them, too.
	for _, folder := range []string{definitions, filepath.Dir(roleFile)} {
		if _, err := os.ReadDir(folder); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "run", "github.com/onsi/ginkgo/v2/ginkgo", "--no-color",
		"--timeout="+timeForSpecs(t, 24*time.Hour).String(), "--procs="+count, "--label-filter="+labelFilter,
		os.Args[0], "--", "-test.run=^Test(Soak)?Controller$")
	// The API server spends much of its time collecting garbage, and there is enough memory. With
	// several processes, further threads in each of them only spin while they wait for work.
	cmd.Env = append(os.Environ(), folderOfSpecs+"="+here, "GOGC=400", "GOMAXPROCS=1")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("ginkgo: %v", err)
	}
}

// timeForSpecs is a little less than what go test's -timeout leaves, so that ginkgo can still name
// a spec that hangs, and stop the API server. It returns fallback if there is no -timeout.
func timeForSpecs(t *testing.T, fallback time.Duration) time.Duration {
	end, limited := t.Deadline()
	if !limited {
		return fallback
	}
	return time.Until(end) * 19 / 20
}
