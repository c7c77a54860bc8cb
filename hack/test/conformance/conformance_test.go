package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func parse(t *testing.T, text string) []exception {
	t.Helper()
	list, err := parseExceptions(text)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// The checked-in exception lists are well formed, and name only suites that exist.
func TestExceptionListsAreValid(t *testing.T) {
	list := parse(t, exceptionsText)
	if len(list) == 0 {
		t.Fatal("nothing was read")
	}
	if err := validateSuiteNames(list); err != nil {
		t.Fatal(err)
	}
	more := parse(t, keyspaceExceptionsText)
	if err := validateSuiteNames(more); err != nil || len(more) == 0 {
		t.Errorf("%d lines for keyspaces were read, %v", len(more), err)
	}
}

func TestInvalidExceptionsAreRejected(t *testing.T) {
	for _, text := range []string{"e2e out TestA", "e2e sometimes TestA because", "e2e out Test( because", "e2e may TestA/sub because"} {
		if list, err := parseExceptions(text); err == nil {
			t.Errorf("%q was read as %+v", text, list)
		}
	}
	if err := validateSuiteNames(parse(t, "e3e out TestA because")); err == nil {
		t.Error("a suite that does not exist was taken")
	}
}

func TestPlanTests(t *testing.T) {
	tests := []string{"TestA", "TestAB", "TestC", "TestD"}
	subtests := func(name string) bool { return name == "one_case" }
	got, err := planTests("e2e", tests, parse(t, `# why
		e2e out TestA because
		common out TestC because
		e2e may TestA.+ it is slow
		e2e out TestC/one_case because
		e2e out TestD/one_case because`), subtests)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]expectation{"TestA": excluded, "TestAB": mayFail, "TestC": mustPass} {
		if got.expectations[name] != want {
			t.Errorf("%s is %v, want %v", name, got.expectations[name], want)
		}
	}
	if want := "^TestC$/^one_case$|^TestD$/^one_case$"; got.skip != want {
		t.Errorf("skipped is %s, want %s", got.skip, want)
	}
	for label, text := range map[string]string{
		"a name without a test":    "e2e out TestB because",
		"a subtest without a test": "e2e out TestB/one_case because",
		"a subtest that is none":   "e2e out TestA/another because",
		"a test listed twice":      "e2e out TestA because\ne2e may TestA.* because",
	} {
		if got, err := planTests("e2e", tests, parse(t, text), subtests); err == nil {
			t.Errorf("%s: %v", label, got)
		}
	}
}

func TestParseOutcome(t *testing.T) {
	for log, want := range map[string]outcome{
		"=== RUN   TestA\n--- PASS: TestA (0.10s)\nPASS\n":                 passed,
		"=== RUN   TestA\nno end of line--- PASS: TestA (0.10s)\nPASS\n":   passed,
		"--- SKIP: TestA (0.10s)\n":                                        skipped,
		"--- FAIL: TestA (0.10s)\n    --- PASS: TestA/sub (0.10s)\nFAIL\n": failed,
		"    --- PASS: TestA (0.10s)\n":                                    failed, // a subtest of another test
		"--- PASS: TestAB (0.10s)\n":                                       failed,
		"panic: test timed out after 5m0s\n":                               failed,
		"--- PASS: TestA (0.10s)\nleaked goroutines\nexit status 1\n":      passed,
	} {
		if got := parseOutcome("TestA", log); got != want {
			t.Errorf("%q: %v, want %v", log, got, want)
		}
	}
}

// An outcome is unexpected if a required test fails, or if an unlisted test skips itself. Failures of tests
// that are allowed to fail are only counted.
func TestTally(t *testing.T) {
	a := tally{suite: "e2e"}
	a.addExcluded()
	a.add(result{name: "A", outcome: passed, attempts: 2}, mustPass)
	a.add(result{name: "B", outcome: failed}, mustPass)
	a.add(result{name: "C", outcome: failed}, mayFail)
	a.add(result{name: "D", outcome: skipped}, mustPass)
	a.add(result{name: "E", outcome: skipped}, skipsSelf)
	if got, want := a.String(), "e2e: 1 passed, 2 failed, 3 skipped of 6"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := strings.Join(a.unexpected, ","); got != "B,D (skipped itself, but is not listed in left-out.txt)" {
		t.Errorf("bad are %s", got)
	}
	if len(a.retried) != 1 || a.retried[0] != "A" {
		t.Errorf("retried are %v", a.retried)
	}
}

// The rewritten flags are valid for the server, and make it serve the suite's host name.
func TestMemberArgs(t *testing.T) {
	got := strings.Join(memberArgs([]string{
		"--listen-client-urls=https://suite.etcd.local:1", "--advertise-client-urls=https://suite.etcd.local:1",
		"--cert-file", "/fixtures/server.crt", "--quota-backend-bytes=7",
	}, "/s"), " ")
	const want = "--listen-client-urls=https://localhost:1,unix:///s --advertise-client-urls=https://localhost:1 " +
		"--cert-file /fixtures/server-wildcard.crt --quota-backend-bytes=7 --keyspace-domain=etcd.local"
	if got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	if got := flagValue([]string{"--a=1", "--b=2"}, "b"); got != "2" {
		t.Errorf("the flag is %q", got)
	}
}

// A patch fails if its pattern does not match exactly once.
func TestReplaceIn(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	edit := []replacement{{`a(?s:.*?)z`, "$new"}}
	write("<a\nz>")
	if err := replaceIn(file, edit); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "<$new>" {
		t.Errorf("%q, %v", b, err)
	}
	for _, text := range []string{"nothing", "az az"} {
		write(text)
		if err := replaceIn(file, edit); err == nil {
			t.Errorf("%q was edited", text)
		}
	}
}

func TestSelections(t *testing.T) {
	for name := range groups {
		if in, err := selectionFilter(name, ""); err != nil || in("Test") {
			t.Errorf("group %s takes a name that is none, or %v", name, err)
		}
	}
	if _, err := selectionFilter("nosuch", ""); err == nil {
		t.Error("a group that does not exist was taken")
	}
	if _, err := selectionFilter("kv", "Test"); err == nil {
		t.Error("a group and a pattern were taken at once")
	}
	for pattern, want := range map[string]bool{"": true, "Put": true, "^Put": false} {
		if in, err := selectionFilter("", pattern); err != nil || in("TestPut") != want {
			t.Errorf("%q: %v, want %v", pattern, err, want)
		}
	}
}

func TestFastSubset(t *testing.T) {
	s := suite{fast: "TestA.*|TestB", slow: "TestAB"}
	in, err := s.fastFilter(false)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"TestA": true, "TestAB": false, "TestABC": true, "TestB": true, "TestBC": false} {
		if in(name) != want {
			t.Errorf("%s is fast: %v", name, !want)
		}
	}
	for _, s := range suites {
		for _, inKeyspace := range []bool{false, true} {
			if _, err := s.fastFilter(inKeyspace); err != nil || s.testCount == 0 {
				t.Errorf("suite %s: %d tests, %v", s.name, s.testCount, err)
			}
		}
	}
}

func TestSplitSerial(t *testing.T) {
	names := []string{"TestA", "TestB", "TestBC"}
	parallel, serial, err := suite{serial: "TestB"}.splitSerial(names)
	if err != nil || !slices.Equal(parallel, []string{"TestA", "TestBC"}) || !slices.Equal(serial, []string{"TestB"}) {
		t.Errorf("parallel %v, serial %v, error %v", parallel, serial, err)
	}
	parallel, serial, err = suite{}.splitSerial(names)
	if err != nil || !slices.Equal(parallel, names) || len(serial) > 0 {
		t.Errorf("without a pattern: parallel %v, serial %v, error %v", parallel, serial, err)
	}
}
