package controllertest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/testseed"
)

const (
	// envSpecProcesses names the variable with the number of parallel Ginkgo processes.
	envSpecProcesses = "SPEC_PROCESSES"
	// envSpecDir names the variable with the working directory for those processes. Ginkgo starts them in the
	// directory of the test binary, which go test builds elsewhere.
	envSpecDir = "SPEC_FOLDER"
)

// runProcesses runs this test binary in parallel processes through the ginkgo CLI.
func runProcesses(t *testing.T, count, labelFilter string) {
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	// go test caches a result until a file that this process opened changes. It does not track the files of
	// child processes, so this process opens them too.
	for _, dir := range []string{crdDir, filepath.Dir(roleFile)} {
		if _, err := os.ReadDir(dir); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "run", "-tags", "netgo,osusergo", "github.com/onsi/ginkgo/v2/ginkgo",
		"--no-color", fmt.Sprint("--seed=", testseed.For(t)>>1), // the seed determines the order of the specs
		"--timeout="+suiteTimeout(t, 24*time.Hour).String(), "--procs="+count, "--label-filter="+labelFilter,
		os.Args[0], "--", "-test.run=^Test(Soak)?Controller$")
	// The API server spends much of its time in garbage collection, and memory is plentiful. With several
	// processes, additional threads in each only spin while idle.
	cmd.Env = append(os.Environ(), envSpecDir+"="+here, "GOGC=400", "GOMAXPROCS=1")
	var output strings.Builder
	cmd.Stdout = io.MultiWriter(os.Stdout, &output)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatalf("ginkgo: %v\n%s", err, failures(output.String()))
	}
}

// failureReport matches the start of a failed assertion or a panic in Ginkgo's output, and its final summary.
var failureReport = regexp.MustCompile(`(?m)^(  \[(FAILED|PANICKED|TIMEDOUT)\] |Summarizing ).*(\n.+){0,12}`)

// failures returns the parts of Ginkgo's output that say what failed. A summary of failed tests shows only what they
// log, and not the output of their child processes.
func failures(output string) string {
	return strings.Join(failureReport.FindAllString(output, 10), "\n")
}

// suiteTimeout returns slightly less than the time left until go test's -timeout, so that Ginkgo can still
// report a hanging spec and stop the API server. It returns fallback if there is no -timeout.
func suiteTimeout(t *testing.T, fallback time.Duration) time.Duration {
	end, limited := t.Deadline()
	if !limited {
		return fallback
	}
	return time.Until(end) * 19 / 20
}
