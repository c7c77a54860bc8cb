package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrLocked means that the file is already locked, by another process or by this one.
var ErrLocked = errors.New("locked by another process")

// OS returns the operating system's file system. New files have mode 0600, and new directories 0700. On
// Linux, File.Sync uses fdatasync, which makes the content and size durable but avoids a journal commit for
// the modification time.
func OS() FS { return osFS{} }

type osFS struct{}

func (osFS) Create(name string) (File, error) {
	return openOSFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (osFS) Open(name string) (File, error) { return openOSFile(name, os.O_RDWR) }

func openOSFile(name string, flags int) (File, error) {
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

func (osFS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // ReadDir returns the entries sorted by name
	if err != nil {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (osFS) Rename(oldName, newName string) error { return os.Rename(oldName, newName) }

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) RemoveAll(name string) error { return os.RemoveAll(name) }

func (osFS) SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(syncDirectory(f), f.Close())
}

func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return newFileLock(f)
}

// fileLock is an exclusive lock on an open file.
type fileLock struct{ file *os.File }

// newFileLock locks a file, and takes ownership of it.
func newFileLock(f *os.File) (io.Closer, error) {
	if err := lockFile(f); err != nil {
		_ = f.Close() // nothing was written, so a failed Close loses nothing
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return fileLock{f}, nil
}

// Close releases the lock. Closing the file is not enough, because a child process shares the file between
// its fork and its exec.
func (l fileLock) Close() error { return errors.Join(unlockFile(l.file), l.file.Close()) }

// osFile adapts os.File to the File interface.
type osFile struct{ *os.File }

func (f osFile) SizeBytes() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Sync() error { return syncData(f.File) }
