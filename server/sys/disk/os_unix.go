//go:build unix && !solaris && !aix

package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// lockFile uses flock. The kernel releases the lock when the process ends, in whatever
// way.
func lockFile(f *os.File) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

func syncFolder(f *os.File) error { return f.Sync() }

// ownerOf returns the IDs of a file's user and group, as text.
func ownerOf(info fs.FileInfo) string {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return fmt.Sprintf("user %d and group %d", s.Uid, s.Gid)
	}
	return "another user"
}
