package memdisk

import (
	"io"
	"io/fs"
	"syscall"
)

// file is an open file. It stays usable after a Rename or Remove, but not after a Crash.
type file struct {
	fs         *FS
	node       *inode
	name       string
	generation int
	closed     bool
}

func (f *file) usable() error {
	switch {
	case f.generation != f.fs.generation:
		return ErrCrashed
	case f.closed:
		return pathError("use", f.name, fs.ErrClosed)
	}
	return nil
}

// ReadAt implements disk.File.
func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return 0, err
	}
	if f.fs.crashed {
		return 0, ErrCrashed
	}
	if offset >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.data[offset:])
	for at, mask := range f.node.rot {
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
func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return 0, err
	}
	crashErr, err := f.fs.beginOp()
	if err != nil {
		return 0, err
	}
	fits := f.fs.writableBytes(f.node, offset, len(p))
	if fits > 0 {
		f.node.write(p[:fits], offset)
	}
	if fits < len(p) {
		return fits, pathError("write", f.name, syscall.ENOSPC)
	}
	return fits, crashErr
}

// Truncate implements disk.File.
func (f *file) Truncate(sizeBytes int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return err
	}
	crashErr, err := f.fs.beginOp()
	if err != nil {
		return err
	}
	f.node.resize(sizeBytes)
	return crashErr
}

// SizeBytes implements disk.File.
func (f *file) SizeBytes() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return 0, err
	}
	return int64(len(f.node.data)), nil
}

// Sync implements disk.File. If it fails, the written bytes are lost, as on Linux: they
// can be read until the next crash, but a second sync succeeds without saving them.
func (f *file) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.usable(); err != nil {
		return err
	}
	crashErr, err := f.fs.beginOp()
	if err != nil {
		return err
	}
	if crashErr != nil {
		return crashErr // Crash decides how much of the sync took effect
	}
	if f.fs.syncFails() {
		clear(f.node.dirty)
		return pathError("sync", f.name, ErrSync)
	}
	f.node.sync()
	return nil
}

// Close implements disk.File.
func (f *file) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.closed {
		return pathError("close", f.name, fs.ErrClosed)
	}
	f.closed = true
	return nil
}
