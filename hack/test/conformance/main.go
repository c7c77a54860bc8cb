package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// settings holds the command-line options.
type settings struct {
	server, engine      string
	etcdctl, etcdutl    string
	scratch             string
	suite, group, match string
	fast, keyspace      bool
	parallel            int
}

// testsPerCore is the default parallelism per CPU. Tests spend most of their time waiting for processes and
// timers.
const testsPerCore = 2

func main() {
	if len(os.Args) > 1 && os.Args[1] == initSubcommand {
		os.Exit(runInit(os.Args[2:]))
	}
	if filepath.Base(os.Args[0]) == serverName {
		exit(runServer(os.Args))
	}
	if len(os.Args) == 5 && os.Args[1] == neighborsSubcommand {
		exit(neighbors{binary: os.Args[2], socket: os.Args[3], quota: os.Args[4]}.run(os.Stdin))
	}
	var s settings
	flag.StringVar(&s.server, "server", "", "path to the server binary")
	flag.StringVar(&s.engine, "engine", "", "comma-separated storage engines to test; empty for a server without that option")
	flag.StringVar(&s.etcdctl, "etcdctl", "", "path to the upstream etcdctl binary")
	flag.StringVar(&s.etcdutl, "etcdutl", "", "path to the upstream etcdutl binary")
	flag.StringVar(&s.scratch, "scratch", "", "directory for module copies, test binaries and logs")
	flag.StringVar(&s.suite, "suite", "", "run only this suite: common, e2e, etcd3 or factory")
	flag.StringVar(&s.group, "group", "", "run only this group of tests (see suites.go)")
	flag.StringVar(&s.match, "run", "", "run only the tests that match this regular expression")
	flag.BoolVar(&s.fast, "fast", false, "run only the fast subset that CI runs for every change")
	flag.BoolVar(&s.keyspace, "keyspace", false,
		"run the suites in a keyspace, selected by host name, while other keyspaces are under load")
	flag.IntVar(&s.parallel, "parallel", 0, "number of tests to run in parallel; 0 derives it from the number of CPUs")
	flag.Parse()
	if s.parallel == 0 {
		s.parallel = runtime.NumCPU()
		if !s.keyspace { // with -keyspace, the background clients also need CPU time
			s.parallel *= testsPerCore
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, s)
	stop()
	exit(err)
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "conformance:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

var errTestsFailed = errors.New("required tests failed")

func run(ctx context.Context, s settings) error {
	if s.server == "" || s.etcdctl == "" || s.etcdutl == "" || s.scratch == "" || s.parallel < 1 {
		return errors.New("-server, -etcdctl, -etcdutl and -scratch are required; `make conformance` sets them")
	}
	text := exceptionsText
	if s.keyspace {
		text += keyspaceExceptionsText
	}
	exceptions, err := parseExceptions(text)
	if err != nil {
		return fmt.Errorf("left-out.txt: %w", err)
	}
	if err := validateSuiteNames(exceptions); err != nil {
		return err
	}
	selected := slices.DeleteFunc(slices.Clone(suites), func(t suite) bool {
		isOtherSuite := s.suite != "" && s.suite != t.name
		tooSlow := s.fast && t.fast == ""
		return isOtherSuite || tooSlow
	})
	if len(selected) == 0 {
		return fmt.Errorf("no such suite: %s", s.suite)
	}
	return runAll(ctx, s, selected, exceptions)
}

// runAll runs the suites on each engine, and prints a summary last, so that it is visible in truncated logs.
func runAll(ctx context.Context, s settings, selected []suite, exceptions []exception) error {
	begin := time.Now()
	ok := true
	var summary []string
	for _, engine := range strings.Split(s.engine, ",") {
		engineSettings := s
		engineSettings.engine = engine
		label, tallies, err := runOnEngine(ctx, engineSettings, selected, exceptions)
		if err != nil {
			return err
		}
		for _, t := range tallies {
			summary = append(summary, fmt.Sprintf("%s, %s", label, t))
			ok = ok && len(t.unexpected) == 0
		}
	}
	if len(summary) == 0 {
		return errors.New("no tests match the selection")
	}
	reasons := "hack/test/conformance/left-out.txt"
	if s.keyspace {
		reasons += " and left-out-keyspace.txt"
	}
	fmt.Printf("\nfinished in %d s; the reasons for skipped tests are in %s:\n", int(time.Since(begin).Seconds()), reasons)
	for _, line := range summary {
		fmt.Println("  " + line)
	}
	if !ok {
		return errTestsFailed
	}
	return nil
}

// runOnEngine runs the suites on one storage engine.
func runOnEngine(ctx context.Context, s settings, selected []suite, exceptions []exception) (label string, tallies []*tally, err error) {
	e, err := newEnvironment(s)
	if err != nil {
		return "", nil, err
	}
	defer e.close()
	if err := e.builder.build(ctx, selected); err != nil {
		return "", nil, err
	}
	tallies, err = e.runSuites(ctx, selected, exceptions)
	return e.label, tallies, err
}

func validateSuiteNames(exceptions []exception) error {
	for _, x := range exceptions {
		if !slices.ContainsFunc(suites, func(s suite) bool { return s.name == x.suite }) {
			return fmt.Errorf("left-out.txt: unknown suite %s", x.suite)
		}
	}
	return nil
}

// runSuites runs the suites, and lists the tests that failed or needed a retry.
func (e *environment) runSuites(ctx context.Context, selected []suite, exceptions []exception) (tallies []*tally, err error) {
	for _, s := range selected {
		t, err := e.runSuite(ctx, s, exceptions)
		if err != nil {
			return nil, fmt.Errorf("suite %s: %w", s.name, err)
		}
		if t != nil {
			tallies = append(tallies, t)
		}
	}
	fmt.Println()
	for _, t := range tallies {
		for _, name := range t.retried {
			fmt.Printf("%s: test passed only on retry: %s\n", t.suite, name)
		}
		for _, name := range t.unexpected {
			fmt.Printf("%s: required test did not pass: %s\n", t.suite, name)
		}
	}
	fmt.Printf("%s: logs in %s\n", e.label, e.logDir)
	return tallies, nil
}

// runSuite runs the selected tests of a suite. It returns nil if none are selected.
func (e *environment) runSuite(ctx context.Context, s suite, exceptions []exception) (*tally, error) {
	all, err := e.listTests(ctx, s)
	if err != nil {
		return nil, err
	}
	if len(all) != s.testCount {
		return nil, fmt.Errorf("found %d tests, but suites.go expects %d", len(all), s.testCount)
	}
	v, err := planTests(s.name, all, exceptions, e.subtestFinder(s))
	if err != nil {
		return nil, err
	}
	selected, err := e.testFilter(s)
	if err != nil {
		return nil, err
	}
	t := &tally{suite: s.name}
	var names []string
	for _, name := range all {
		switch {
		case !selected(name):
		case v.expectations[name] == excluded:
			t.addExcluded()
		default:
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	fmt.Printf("==> suite %s: %d tests on %s\n", s.name, len(names), e.label)
	begin := time.Now()
	done := 0
	err = e.runTests(ctx, s, names, v.skip, func(r result) {
		done++
		t.add(r, v.expectations[r.name])
		e.printResult(r, fmt.Sprintf("%d/%d", done, len(names)), v.expectations[r.name])
	})
	fmt.Printf("    suite %s took %d s\n", s.name, int(time.Since(begin).Seconds()))
	return t, err
}

// testFilter returns a function that reports whether a test of the suite is selected.
func (e *environment) testFilter(s suite) (func(name string) bool, error) {
	if e.settings.fast {
		return s.fastFilter(e.settings.keyspace)
	}
	return selectionFilter(e.settings.group, e.settings.match)
}

// subtestFinder returns a function that reports whether the suite has a subtest. The function searches the
// source code, because excluded subtests never run and -test.list shows only top-level tests.
func (e *environment) subtestFinder(s suite) func(name string) bool {
	return func(name string) bool {
		files, err := filepath.Glob(filepath.Join(s.module.copyDir(e.settings.scratch), s.dir, "*_test.go"))
		if err != nil {
			return false
		}
		quoted := []byte(`"` + strings.ReplaceAll(name, "_", " ") + `"`)
		return slices.ContainsFunc(files, func(file string) bool {
			text, err := os.ReadFile(file)
			return err == nil && bytes.Contains(text, quoted)
		})
	}
}

// listTests returns the sorted names of the suite's top-level tests.
func (e *environment) listTests(ctx context.Context, s suite) ([]string, error) {
	cmd := exec.CommandContext(ctx, e.builder.binary(s), "-test.list=.")
	cmd.Dir = filepath.Join(s.module.copyDir(e.settings.scratch), s.dir)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list tests: %w", err)
	}
	var names []string
	for _, l := range strings.Split(string(out), "\n") {
		if strings.HasPrefix(l, "Test") {
			names = append(names, strings.TrimSpace(l))
		}
	}
	slices.Sort(names)
	return names, nil
}
