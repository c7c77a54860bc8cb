package main

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The output of a stage that fails ends with its failures, and the exit code is kept.
func TestLastLinesOfAFailedStage(t *testing.T) {
	run := func(events string) (lines []string) {
		cmd := exec.Command("../report.sh", "../stage.sh", "a stage", "bash", "-c", `printf '%s' "$1" >"$GOTESTSUM_JSONFILE"; echo "much output"; exit 3`, "bash", events)
		cmd.Env = append(os.Environ(), "FAILED_TESTS=")
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 3 {
			t.Fatalf("it ends with %v, want exit code 3; it says:\n%s", err, out)
		}
		return strings.Split(strings.TrimSpace(string(out)), "\n")
	}
	if lines := run(""); lines[len(lines)-1] != "FAILED: a stage" {
		t.Errorf("without tests, the last line is %q", lines[len(lines)-1])
	}
	const command = "  to run it alone: make test-one PACKAGE=./server TEST='TestX'"
	if lines := run(`{"Action":"fail","Package":"metastore.io/metastore/server","Test":"TestX"}`); lines[len(lines)-1] != command {
		t.Errorf("the last line is %q, want %q", lines[len(lines)-1], command)
	}
}

// Each failure of a real run is printed with its name, what it saw, and how to run it
// alone.
func TestFailuresOfARun(t *testing.T) {
	// With the build tags of `make test`, the dependencies are in the build cache already.
	goTest := []string{"test", "-json", "-count=1", "-vet=off", "-tags=netgo,osusergo"}
	var events []byte
	for _, args := range [][]string{{"./testdata/broken", "./testdata/fails", "./testdata/specs"}, {"-timeout=2s", "./testdata/hangs"}} {
		of, err := exec.Command("go", slices.Concat(goTest, args)...).Output()
		if err == nil {
			t.Fatalf("%s pass", args)
		}
		events = append(events, of...)
	}
	file := filepath.Join(t.TempDir(), "events")
	if err := os.WriteFile(file, events, 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := run(file, &out); err != nil {
		t.Fatal(err)
	}
	got := out.String()
	const here = "./hack/failures/testdata/"
	for _, want := range []string{
		"FAILED: " + here + "broken\n", "cannot use \"text\"",
		"FAILED: " + here + "fails TestWhole\n    fails_test.go:8: saw 1, want 2\n  to run it alone: make test-one PACKAGE=" + here + "fails TEST='TestWhole'\n",
		"FAILED: " + here + "fails TestTable/the_bad_one's_$HOME\n",
		"    not even a second line\n  to run it alone: make test-one PACKAGE=" + here + "fails TEST='TestTable/the_bad_one.s_.HOME'\n",
		": the last one was wrong\n  to run it alone: make test-one PACKAGE=" + here + "fails TEST='TestTalks'\n",
		"FAILED: " + here + "fails TestPanics\n    panic: no such thing",
		"FAILED: " + here + "hangs TestFailsBefore\n    hangs_test.go",
		"FAILED: " + here + "hangs TestHangs/here\n    panic: test timed out after 2s\n",
		"FAILED: " + here + "specs, a cluster grows (today's way)\n", "to equal\n    <int>: 2\n",
		"PACKAGE=" + here + "specs TEST=TestSpecs SPEC='a cluster grows .today.s way.'\n",
		"    \"one of many events, none of which is a warning\",\n    (", "<string>: the warning\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if n := strings.Count(got, "FAILED: "); n != 9 {
		t.Errorf("%d failures are told, want 9", n)
	}
	if t.Failed() {
		t.Log(got)
	}
}
