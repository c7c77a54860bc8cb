//go:build unix && !solaris && !aix

package disk

import (
	"path/filepath"
	"syscall"
	"testing"
)

// The duplicate stands for a child process between its fork and its exec.
func TestLockIsReleasedDespiteDuplicateDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	lock, err := OS().Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	duplicate, err := syscall.Dup(int(lock.(fileLock).file.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(duplicate) }()
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = OS().Lock(name); err != nil {
		t.Fatalf("lock again: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
}
