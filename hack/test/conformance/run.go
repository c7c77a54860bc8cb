package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// maxAttempts is the number of times that a failing test is run.
const tries = 2

// timeoutGrace lets the test binary's own -test.timeout fire first, because it prints stack traces that show
// where the test hangs.
const graceOverTimeout = 20 * time.Second

// runner runs individual tests of a suite.
type runner struct {
	suite  suite
	binary string
	// root is the directory of the patched copy of the suite's module.
	root string
	// tempDir holds the tests' private directories, and logDir their output.
	temp, out string
	// mountPoint is the path at which a test sees its private directory.
	shown string
	// hosts is the content of the tests' /etc/hosts. If it is empty, they use the host's file.
	hosts string
	env   []string
	flags []string
}

// result describes a finished test.
type result struct {
	name    string
	outcome outcome
	tries   int
	seconds float64
	log     string
}

// run runs one test, and retries it if it fails.
func (r *runner) run(ctx context.Context, name string) (result, error) {
	res := result{name: name, outcome: failed}
	begin := time.Now()
	for res.tries < tries && res.outcome == failed && ctx.Err() == nil {
		res.tries++
		res.log = filepath.Join(r.out, name+".log")
		if res.tries > 1 {
			res.log = filepath.Join(r.out, fmt.Sprintf("%s.%d.log", name, res.tries))
		}
		if err := r.try(ctx, name, res.log); err != nil {
			return res, fmt.Errorf("run %s: %w", name, err)
		}
		text, err := os.ReadFile(res.log)
		if err != nil {
			return res, err
		}
		res.outcome = outcomeOf(name, string(text))
	}
	res.seconds = time.Since(begin).Seconds()
	return res, ctx.Err()
}

// runOnce runs the test in a private directory. The caller reads the outcome from the log. The exit code is
// unreliable, because the test binary also checks for leaks on exit, and some suites report their own leaks
// when a single test runs.
func (r *runner) try(ctx context.Context, name, logName string) (err error) {
	private, err := os.MkdirTemp(r.temp, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(private)) }()
	dir, err := r.workFolder(private)
	if err != nil {
		return err
	}
	if r.hosts != "" {
		if err := os.WriteFile(filepath.Join(private, hostsName), []byte(r.hosts), 0o644); err != nil {
			return err
		}
	}
	log, err := os.Create(logName)
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, r.suite.timeout+graceOverTimeout)
	defer cancel()
	argv := append([]string{r.binary, "-test.v", "-test.run=^" + name + "$", "-test.timeout=" + r.suite.timeout.String()}, r.flags...)
	cmd := isolated(ctx, private, r.shown, filepath.Join(r.shown, dir), argv)
	cmd.Env = append(append(os.Environ(), r.env...), "TMPDIR="+filepath.Join(r.shown, "t"))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = cmd.Wait() // the outcome is read from the log
	return nil
}

// createWorkDir creates the directory layout that a test expects, and returns the test's working directory
// relative to privateDir. The directories from the module root down to the package are real, because tests
// write files to them. Everything else is a symlink.
//
//	hosts                 the test's /etc/hosts, if it has its own
//	t/                    temporary files
//	w/                    the module's parent, with the sample config file
//	w/m/DIR               the package
func (r *runner) workFolder(private string) (string, error) {
	if err := os.Mkdir(filepath.Join(private, "t"), 0o755); err != nil {
		return "", err
	}
	at, from := filepath.Join("w", "m"), r.root
	if err := os.MkdirAll(filepath.Join(private, at), 0o755); err != nil {
		return "", err
	}
	sample := filepath.Join(filepath.Dir(r.root), exampleConfigName)
	if err := os.Symlink(sample, filepath.Join(private, "w", exampleConfigName)); err != nil {
		return "", err
	}
	for _, step := range strings.Split(r.suite.dir, "/") {
		if err := linkAll(from, filepath.Join(private, at), step); err != nil {
			return "", err
		}
		at, from = filepath.Join(at, step), filepath.Join(from, step)
		if err := os.Mkdir(filepath.Join(private, at), 0o755); err != nil {
			return "", err
		}
	}
	return at, linkAll(from, filepath.Join(private, at), "")
}

// linkAll symlinks every entry of the directory from into to, except Go files and the name except.
func linkAll(from, to, except string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == except || filepath.Ext(e.Name()) == ".go" {
			continue
		}
		if err := os.Symlink(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return nil
}
