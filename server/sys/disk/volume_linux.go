package disk

import (
	"cmp"
	"errors"
	"os"
	"syscall"
)

// VolumeOf returns the capacity of the file system that contains dir.
func VolumeOf(dir string) (VolumeCapacity, error) {
	var s syscall.Statfs_t
	err := syscall.Statfs(dir, &s)
	for errors.Is(err, syscall.EINTR) {
		err = syscall.Statfs(dir, &s)
	}
	if err != nil {
		return VolumeCapacity{}, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	block := cmp.Or(s.Frsize, s.Bsize) // old file systems report only Bsize
	reserved := s.Bfree - s.Bavail     // these blocks are reserved for the root user
	return VolumeCapacity{SizeBytes: int64(s.Blocks-reserved) * block, FreeBytes: int64(s.Bavail) * block}, nil
}
