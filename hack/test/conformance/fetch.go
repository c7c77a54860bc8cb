package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// goCommand runs the go command in dir, for modules outside this repository. It uses the installed toolchain,
// and allows updates to the go.mod files of the copies.
func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod -buildvcs=false", "GOTOOLCHAIN=local",
		"GOWORK=off", "CGO_ENABLED=0")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s%s", strings.Join(args, " "), err, out, stderr.Bytes())
	}
	return out, nil
}

// download returns the module's directory in the Go module cache. The caller must not modify it.
func (m module) download(ctx context.Context, scratch string) (string, error) {
	dir := filepath.Join(scratch, "fetch")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module fetch\n"), 0o644); err != nil {
		return "", err
	}
	out, err := goCommand(ctx, dir, "mod", "download", "-json", m.path+"@"+m.version)
	if err != nil {
		return "", err
	}
	var info struct{ Dir, Sum string }
	if err := json.Unmarshal(out, &info); err != nil {
		return "", err
	}
	if info.Sum != m.sum {
		return "", fmt.Errorf("%s@%s has checksum %s, want %s", m.path, m.version, info.Sum, m.sum)
	}
	return info.Dir, nil
}

// copyDir returns the directory of the module's patched copy.
func (m module) copyDir(scratch string) string {
	return filepath.Join(scratch, "src", strings.ReplaceAll(strings.TrimSuffix(m.path, "/v3"), "/", "-"))
}

// copyTree copies a directory of read-only files, and makes the copies writable.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, p)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o755)
		}
		if !d.Type().IsRegular() {
			return errors.New("not a regular file: " + p)
		}
		b, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), b, info.Mode()|0o600)
	})
}
