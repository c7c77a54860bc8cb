package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// environment holds the directories and settings that all suites of a run share.
type environment struct {
	settings settings
	builder  builder
	// label identifies the server and its engine in output and in directory names.
	label string
	// logDir holds the tests' output, and tempDir their temporary files. binDir holds the binaries that
	// etcd's tests start: the server under the name etcd, etcdctl and etcdutl.
	logDir, tempDir, binDir string
	mountPoint              string
	lock                    *os.File
}

func newEnvironment(s settings) (e *environment, err error) {
	for _, p := range []*string{&s.server, &s.etcdctl, &s.etcdutl, &s.scratch} {
		if *p, err = filepath.Abs(*p); err != nil {
			return nil, err
		}
	}
	e = &environment{settings: s, label: filepath.Base(s.server)}
	if s.engine != "" {
		e.label += "-" + s.engine
	}
	if s.keyspace {
		e.label += "-keyspace"
	}
	e.builder = builder{scratch: s.scratch, logf: func(format string, args ...any) { fmt.Printf("    "+format+"\n", args...) }}
	e.logDir = filepath.Join(s.scratch, "out", e.label)
	e.tempDir = filepath.Join(s.scratch, "t")
	e.binDir = filepath.Join(s.scratch, "run-"+e.label)
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if e.mountPoint, err = findMountPoint(self, s.scratch, s.server, s.etcdctl, s.etcdutl); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(s.scratch, 0o755); err != nil {
		return nil, err
	}
	if err := e.acquireLock(); err != nil {
		return nil, err
	}
	return e, errors.Join(os.RemoveAll(e.tempDir), os.MkdirAll(e.tempDir, 0o755), os.MkdirAll(e.logDir, 0o755), e.linkBins())
}

// acquireLock locks the scratch directory, so that a concurrent run waits until this one has finished.
func (e *environment) acquireLock() (err error) {
	if e.lock, err = os.OpenFile(filepath.Join(e.settings.scratch, "lock"), os.O_CREATE|os.O_RDWR, 0o644); err != nil {
		return err
	}
	if syscall.Flock(int(e.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		return nil
	}
	fmt.Println("    waiting for another run in", e.settings.scratch)
	return syscall.Flock(int(e.lock.Fd()), syscall.LOCK_EX)
}

func (e *environment) close() {
	_ = os.RemoveAll(e.tempDir) // best effort; the next run also removes it
	e.lock.Close()
}

func (e *environment) linkBins() error {
	if err := errors.Join(os.RemoveAll(e.binDir), os.MkdirAll(e.binDir, 0o755)); err != nil {
		return err
	}
	links := map[string]string{serverName: e.settings.server, "etcdctl": e.settings.etcdctl, "etcdutl": e.settings.etcdutl}
	if e.settings.keyspace {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		links[serverName] = self
		links[memberName] = e.settings.server
	}
	for name, target := range links {
		if info, err := os.Stat(target); err != nil || info.Mode()&0o111 == 0 {
			return fmt.Errorf("%s is not an executable: %w", target, err)
		}
		if err := os.Symlink(target, filepath.Join(e.binDir, name)); err != nil {
			return err
		}
	}
	return nil
}

func (e *environment) newRunner(s suite, skip string) (*runner, error) {
	r := &runner{
		suite: s, binary: e.builder.binary(s), root: s.module.copyDir(e.settings.scratch),
		tempDir: e.tempDir, logDir: filepath.Join(e.logDir, s.name), mountPoint: e.mountPoint,
		env: []string{"CONFORMANCE_SERVER=" + filepath.Join(e.binDir, serverName)},
	}
	if e.settings.keyspace {
		r.hosts = hostsFile
		r.env = append(r.env, hostVariable+"="+suiteHost)
	}
	if e.settings.fast {
		r.env = append(r.env, s.fastEnv...)
	}
	if e.settings.engine != "" {
		r.env = append(r.env, "ETCD_STORAGE_ENGINE="+e.settings.engine)
	}
	if s.needsBinDir {
		r.flags = append(r.flags, "-bin-dir="+e.binDir)
	}
	if skip != "" {
		r.flags = append(r.flags, "-test.skip="+skip)
	}
	return r, errors.Join(os.RemoveAll(r.logDir), os.MkdirAll(r.logDir, 0o755))
}

// runTests runs tests, and calls report as each one finishes. A returned error is an infrastructure error,
// not a test failure, and aborts the run.
func (e *environment) runTests(ctx context.Context, s suite, names []string, skip string, report func(result)) error {
	r, err := e.newRunner(s, skip)
	if err != nil {
		return err
	}
	parallel, serial, err := s.splitSerial(names)
	if err != nil {
		return err
	}
	if err := r.runAll(ctx, parallel, e.settings.parallel, report); err != nil {
		return err
	}
	return r.runAll(ctx, serial, 1, report)
}

// runAll runs the named tests, at most concurrency at a time.
func (r *runner) runAll(ctx context.Context, names []string, concurrency int, report func(result)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan string)
	done := make(chan result)
	var workers sync.WaitGroup
	for range concurrency {
		workers.Go(func() {
			for name := range next {
				res, err := r.run(ctx, name)
				if err != nil {
					cancel(err)
					return
				}
				done <- res
			}
		})
	}
	go func() {
		defer close(next)
		for _, name := range names {
			select {
			case next <- name:
			case <-ctx.Done():
				return
			}
		}
	}()
	go func() { workers.Wait(); close(done) }()
	for res := range done {
		report(res)
	}
	return context.Cause(ctx)
}

// failureLines is the number of trailing log lines that are printed for a failed test.
const failureLines = 25

func (e *environment) printResult(r result, count string, expect expectation) {
	note := ""
	if r.attempts > 1 {
		note = fmt.Sprintf(" (attempt %d)", r.attempts)
	}
	if r.outcome == failed && expect == mayFail {
		note += " (allowed to fail)"
	}
	fmt.Printf("%7s  %s %6.1f s  %s%s\n", count, r.outcome, r.seconds, r.name, note)
	if r.outcome != failed || expect == mayFail {
		return
	}
	if text, err := os.ReadFile(r.log); err == nil {
		fmt.Println(lastLines(string(text), failureLines))
	}
}
