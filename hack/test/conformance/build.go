package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// builder compiles test binaries into the scratch directory, and reuses each binary until one of its inputs
// changes.
type builder struct {
	scratch string
	logf    func(format string, args ...any)
}

func (b builder) binary(s suite) string { return filepath.Join(b.scratch, "bin", s.name+".test") }

// build compiles the test binaries of the suites that are out of date.
func (b builder) build(ctx context.Context, selected []suite) error {
	for _, s := range selected {
		if b.isUpToDate(s) {
			continue
		}
		dir, err := b.prepareCopy(ctx, s.module)
		if err != nil {
			return fmt.Errorf("suite %s: %w", s.name, err)
		}
		begin := time.Now()
		b.logf("compiling suite %s", s.name)
		if err := b.compile(ctx, s, dir); err != nil {
			return fmt.Errorf("suite %s: %w", s.name, err)
		}
		b.logf("compiled suite %s in %d s", s.name, int(time.Since(begin).Seconds()))
	}
	return nil
}

// stamp returns a hash of all inputs of the module's patched copy.
func (m module) stamp() string {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(m.path + m.version + m.sum), editSource, serverProcess, clientHost, exampleConfig} {
		fmt.Fprintf(h, "%d\n%s", len(part), part)
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

func stampMatches(file, stamp string) bool {
	b, err := os.ReadFile(file)
	return err == nil && string(b) == stamp
}

func (b builder) isUpToDate(s suite) bool {
	_, err := os.Stat(b.binary(s))
	return err == nil && stampMatches(b.binary(s)+".stamp", s.module.stamp()) &&
		stampMatches(s.module.copyDir(b.scratch)+".stamp", s.module.stamp())
}

// prepareCopy creates the module's patched copy if it is out of date, and returns its directory.
func (b builder) prepareCopy(ctx context.Context, m module) (string, error) {
	dir := m.copyDir(b.scratch)
	if stampMatches(dir+".stamp", m.stamp()) {
		return dir, nil
	}
	b.logf("fetching %s %s", m.path, m.version)
	from, err := m.download(ctx, b.scratch)
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.RemoveAll(dir), copyTree(from, dir)); err != nil {
		return "", fmt.Errorf("copy %s: %w", m.path, err)
	}
	if err := m.edit(ctx, dir); err != nil {
		return "", err
	}
	return dir, os.WriteFile(dir+".stamp", []byte(m.stamp()), 0o644)
}

func (b builder) compile(ctx context.Context, s suite, dir string) error {
	if err := os.MkdirAll(filepath.Dir(b.binary(s)), 0o755); err != nil {
		return err
	}
	if _, err := goCommand(ctx, dir, "test", "-c", "-vet=off", "-tags=netgo,osusergo,"+s.tags, "-o", b.binary(s), "./"+s.dir); err != nil {
		return err
	}
	return os.WriteFile(b.binary(s)+".stamp", []byte(s.module.stamp()), 0o644)
}
