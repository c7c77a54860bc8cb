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
const maxAttempts = 2

// timeoutGrace lets the test binary's own -test.timeout fire first, because it prints stack traces that show
// where the test hangs.
const timeoutGrace = 20 * time.Second

// runner runs individual tests of a suite.
type runner struct {
	suite  suite
	binary string
	// root is the directory of the patched copy of the suite's module.
	root string
	// tempDir holds the tests' private directories, and logDir their output.
	tempDir, logDir string
	// mountPoint is the path at which a test sees its private directory.
	mountPoint string
	// hosts is the content of the tests' /etc/hosts. If it is empty, they use the host's file.
	hosts string
	env   []string
	flags []string
}

// result describes a finished test.
type result struct {
	name     string
	outcome  outcome
	attempts int
	seconds  float64
	log      string
}

// run runs one test, and retries it if it fails.
func (r *runner) run(ctx context.Context, name string) (result, error) {
	res := result{name: name, outcome: failed}
	begin := time.Now()
	for res.attempts < maxAttempts && res.outcome == failed && ctx.Err() == nil {
		res.attempts++
		res.log = filepath.Join(r.logDir, name+".log")
		if res.attempts > 1 {
			res.log = filepath.Join(r.logDir, fmt.Sprintf("%s.%d.log", name, res.attempts))
		}
		if err := r.runOnce(ctx, name, res.log); err != nil {
			return res, fmt.Errorf("run %s: %w", name, err)
		}
		text, err := os.ReadFile(res.log)
		if err != nil {
			return res, err
		}
		res.outcome = parseOutcome(name, string(text))
	}
	res.seconds = time.Since(begin).Seconds()
	return res, ctx.Err()
}

// runOnce runs the test in a private directory. The caller reads the outcome from the log. The exit code is
// unreliable, because the test binary also checks for leaks on exit, and some suites report their own leaks
// when a single test runs.
func (r *runner) runOnce(ctx context.Context, name, logName string) (err error) {
	privateDir, err := os.MkdirTemp(r.tempDir, "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(privateDir)) }()
	dir, err := r.createWorkDir(privateDir)
	if err != nil {
		return err
	}
	if r.hosts != "" {
		if err := os.WriteFile(filepath.Join(privateDir, hostsName), []byte(r.hosts), 0o644); err != nil {
			return err
		}
	}
	log, err := os.Create(logName)
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, r.suite.timeout+timeoutGrace)
	defer cancel()
	argv := append([]string{r.binary, "-test.v", "-test.run=^" + name + "$", "-test.timeout=" + r.suite.timeout.String()}, r.flags...)
	tempDir := filepath.Join(r.mountPoint, "t")
	var tmpfsDir string
	if r.suite.needsTmpfs {
		tmpfsDir = tempDir
	}
	cmd := isolatedCommand(ctx, privateDir, r.mountPoint, tmpfsDir, filepath.Join(r.mountPoint, dir), argv)
	cmd.Env = append(append(os.Environ(), r.env...), "TMPDIR="+tempDir)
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
func (r *runner) createWorkDir(privateDir string) (string, error) {
	if err := os.Mkdir(filepath.Join(privateDir, "t"), 0o755); err != nil {
		return "", err
	}
	at := filepath.Join("w", "m")
	from := r.root
	if err := os.MkdirAll(filepath.Join(privateDir, at), 0o755); err != nil {
		return "", err
	}
	sample := filepath.Join(filepath.Dir(r.root), exampleConfigName)
	if err := os.Symlink(sample, filepath.Join(privateDir, "w", exampleConfigName)); err != nil {
		return "", err
	}
	for _, step := range strings.Split(r.suite.dir, "/") {
		if err := linkAll(from, filepath.Join(privateDir, at), step); err != nil {
			return "", err
		}
		at = filepath.Join(at, step)
		from = filepath.Join(from, step)
		if err := os.Mkdir(filepath.Join(privateDir, at), 0o755); err != nil {
			return "", err
		}
	}
	return at, linkAll(from, filepath.Join(privateDir, at), "")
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
