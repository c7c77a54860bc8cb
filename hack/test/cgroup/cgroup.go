// Package cgroup runs the servers of tests and benchmarks with a memory limit, as in a container.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Create creates a cgroup (v1 or v2) with a memory limit below parent, and returns its directory. The caller
// removes the directory once its processes have exited.
func Create(parent string, limitBytes int64) (string, error) {
	dir, err := os.MkdirTemp(parent, "metastore-")
	if err != nil {
		return "", fmt.Errorf("create a cgroup: %w", err)
	}
	for _, name := range []string{"memory.max", "memory.limit_in_bytes"} {
		file := filepath.Join(dir, name)
		if _, err := os.Stat(file); err != nil {
			continue
		}
		if err := os.WriteFile(file, fmt.Append(nil, limitBytes), 0o600); err != nil {
			return "", errors.Join(err, os.Remove(dir))
		}
		return dir, nil
	}
	return "", errors.Join(fmt.Errorf("%s is not a cgroup with the memory controller enabled for its children", parent), os.Remove(dir))
}

// Wrapper returns the arguments to put before a command so that it starts in the cgroup.
func Wrapper(dir string) []string {
	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}
