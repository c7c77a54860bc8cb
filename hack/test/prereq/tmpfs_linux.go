package prereq

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Tmpfs mounts a file system of the given size until the test ends, and returns its directory. Make cannot provide
// the privilege to mount, so without it the test is skipped even under make.
func Tmpfs(t testing.TB, sizeBytes int64) string {
	t.Helper()
	requireSelected(t, "test", "mounts a file system")
	if os.Geteuid() != 0 {
		t.Skip("only root can mount a file system")
	}
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("size=", sizeBytes)); err != nil {
		t.Skipf("mount a tmpfs: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return dir
}
