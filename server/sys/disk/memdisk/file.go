package memdisk

import (
	"io"
	"io/fs"
	"syscall"
)

// fileHandle is an open file. It stays usable after a Rename or Remove, but not after a Crash.
type fileHandle struct {
	fs               *FS
	inode            *inode
	name             string
	crashCountAtOpen int
	closed           bool
}

func (f *fileHandle) checkUsable() error {
	switch {
	case f.crashCountAtOpen != f.fs.crashCount:
		return ErrCrashed
	case f.closed:
		return newPathError("use", f.name, fs.ErrClosed)
	}
	return nil
}

// ReadAt implements disk.File.
func (f *fileHandle) ReadAt(p []byte, offset int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	if f.fs.crashPointReached {
		return 0, ErrCrashed
	}
	if offset >= int64(len(f.inode.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.inode.data[offset:])
	for at, mask := range f.inode.bitRotMaskByOffset {
		if i := at - offset; i >= 0 && i < int64(n) {
			p[i] ^= mask
		}
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements disk.File. On a full disk it writes what fits.
func (f *fileHandle) WriteAt(p []byte, offset int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	crashErr, err := f.fs.beginMutatingOp()
	if err != nil {
		return 0, err
	}
	fits := f.fs.writableBytes(f.inode, offset, len(p))
	if fits > 0 {
		f.inode.write(p[:fits], offset)
	}
	if fits < len(p) {
		return fits, newPathError("write", f.name, syscall.ENOSPC)
	}
	return fits, crashErr
}

// Truncate implements disk.File.
func (f *fileHandle) Truncate(sizeBytes int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return err
	}
	crashErr, err := f.fs.beginMutatingOp()
	if err != nil {
		return err
	}
	f.inode.resize(sizeBytes)
	return crashErr
}

// SizeBytes implements disk.File.
func (f *fileHandle) SizeBytes() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return 0, err
	}
	return int64(len(f.inode.data)), nil
}

// Sync implements disk.File. A failed sync behaves as on Linux: the unsynced bytes remain readable until the
// next crash, but never become durable, even if a later sync succeeds.
func (f *fileHandle) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkUsable(); err != nil {
		return err
	}
	crashErr, err := f.fs.beginMutatingOp()
	if err != nil {
		return err
	}
	if crashErr != nil {
		return crashErr // the sync was interrupted, and FS.Crash later picks which of the changes survive
	}
	if f.fs.shouldFailSync() {
		clear(f.inode.dirtySectors)
		return newPathError("sync", f.name, ErrInjectedSyncFailure)
	}
	f.inode.sync()
	return nil
}

// Close implements disk.File.
func (f *fileHandle) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.closed {
		return newPathError("close", f.name, fs.ErrClosed)
	}
	f.closed = true
	return nil
}

func (*fileHandle) DropCache(int64) {}
