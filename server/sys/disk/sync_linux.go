package disk

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func syncData(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if errors.Is(err, syscall.EINTR) {
			continue // interrupted by a signal; safe to retry
		}
		if err != nil {
			return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
		return nil
	}
}

func (f osFile) DropCache(offset int64) {
	_ = unix.Fadvise(int(f.Fd()), offset, 0, unix.FADV_DONTNEED) // it is only advice
}
