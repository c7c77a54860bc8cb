package destination

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/sys/disk"
)

// copyBufferBytes is the size of the buffer used to write a file.
const copyBufferBytes = 256 << 10

// TempFileInfix appears in the names of temporary files that Put has not renamed yet. If the process is killed
// during Put, the file remains until the owner of the object deletes it.
const TempFileInfix = ".part-"

// directoryStore is a Store in a local file system.
type directoryStore struct{ rootDir string }

func (f *directoryStore) String() string { return f.rootDir }

func (f *directoryStore) filePath(name string) string {
	return filepath.Join(f.rootDir, filepath.FromSlash(name))
}

func (f *directoryStore) LocalPath(name string) (string, bool) { return f.filePath(name), true }

func (f *directoryStore) CheckAccess(_ context.Context, write bool) error {
	info, err := os.Stat(f.rootDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return failure.Errorf(failure.DestinationMissing, "directory %s does not exist", f.rootDir)
	case err != nil:
		return wrapDirectoryError("check the destination directory", err)
	case !info.IsDir():
		return failure.Errorf(failure.InvalidArgument, "%s is not a directory", f.rootDir)
	case !write:
		return nil
	}
	if err := unix.Access(f.rootDir, unix.W_OK|unix.X_OK); err != nil {
		return wrapDirectoryError("check the destination directory", &fs.PathError{Op: "write to", Path: f.rootDir, Err: err})
	}
	return nil
}

func (f *directoryStore) Put(ctx context.Context, name string, r io.Reader, _ int64) (err error) {
	target := f.filePath(name)
	part, err := createTempFile(target)
	if err != nil {
		return wrapDirectoryError("create temporary file", err)
	}
	err = errors.Join(f.writeTempFile(ctx, part, r), part.Close())
	if err == nil {
		err = os.Rename(part.Name(), target)
	}
	if err != nil {
		return wrapDirectoryError("write "+target, errors.Join(err, os.Remove(part.Name())))
	}
	return f.syncParentDirs(filepath.Dir(target))
}

// writeTempFile copies r to the temporary file and syncs the file. It attaches a failure reason to an error
// from reading r, so that the caller does not classify that error as a fault of the destination.
func (f *directoryStore) writeTempFile(ctx context.Context, part *os.File, r io.Reader) error {
	source := NewErrorCapturingReader(ctx, r)
	_, err := io.CopyBuffer(&disk.SyncingWriter{File: part}, source, make([]byte, copyBufferBytes))
	if err == nil {
		err = part.Sync()
	}
	if source.Err != nil {
		return failure.WithReason(failure.Failed, source.Err)
	}
	return err
}

// maxCreateDirAttempts limits how often createTempFile recreates a directory that was removed concurrently.
const maxCreateDirAttempts = 100

// createTempFile creates the temporary file for an object, along with its parent directories. It retries because
// a concurrent Delete can remove those directories while they are empty.
func createTempFile(target string) (part *os.File, err error) {
	for range maxCreateDirAttempts {
		if err = os.MkdirAll(filepath.Dir(target), 0o750); err == nil {
			part, err = os.CreateTemp(filepath.Dir(target), filepath.Base(target)+TempFileInfix+"*")
		}
		// MkdirAll returns ErrExist if another goroutine creates and removes a directory during the call.
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return part, err
}

// syncParentDirs syncs dir and its parents, up to the root of the destination.
func (f *directoryStore) syncParentDirs(dir string) error {
	for {
		// The directory may be gone if the object was deleted concurrently.
		if err := syncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return wrapDirectoryError("sync "+dir, err)
		}
		if dir == f.rootDir || len(dir) <= len(f.rootDir) {
			return nil
		}
		dir = filepath.Dir(dir)
	}
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (f *directoryStore) Open(_ context.Context, name string) (io.ReadCloser, int64, error) {
	file, err := os.Open(f.filePath(name))
	if err != nil {
		return nil, 0, wrapDirectoryError("open", err)
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", file.Name())
	}
	if err != nil {
		return nil, 0, errors.Join(wrapDirectoryError("open", err), file.Close())
	}
	return file, info.Size(), nil
}

// Delete implements Store. It also removes parent directories that become empty. It uses rmdir for those,
// because os.Remove would also delete a symbolic link to a non-empty directory.
func (f *directoryStore) Delete(_ context.Context, name string) error {
	if err := os.Remove(f.filePath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wrapDirectoryError("remove", err)
	}
	for dir := filepath.Dir(f.filePath(name)); dir != f.rootDir && unix.Rmdir(dir) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}

func (f *directoryStore) ListBackupFiles(ctx context.Context, name string) ([]string, error) {
	return ListFiles(ctx, f, name)
}

// readDirBatchSize is the number of directory entries that List reads at a time.
const readDirBatchSize = 1024

func (f *directoryStore) List(ctx context.Context, dir, after string, visit func(name string, isDir bool) error) error {
	d, err := os.Open(f.filePath(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return wrapDirectoryError("list", err)
	}
	defer func() { _ = d.Close() }() // a close error is harmless after only reading
	for {
		entries, err := d.ReadDir(readDirBatchSize)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // the directory may have been removed concurrently
			return nil
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return wrapDirectoryError("list", err)
		}
		for _, e := range entries {
			if e.Name() <= after {
				continue
			}
			if err := visit(e.Name(), e.IsDir()); err != nil {
				return err
			}
		}
	}
}

// AbortUploads implements Store. There is nothing to abort, because interrupted uploads are ordinary files
// that ListBackupFiles returns.
func (f *directoryStore) AbortUploads(context.Context, string, func(string) bool) error { return nil }

func (f *directoryStore) ListBackups(ctx context.Context, dir string, visit func(name string) error) error {
	err := filepath.WalkDir(f.filePath(dir), func(p string, d fs.DirEntry, err error) error {
		if dir != "" && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || d.IsDir() || d.Name() != ManifestFile {
			return errors.Join(err, ctx.Err())
		}
		rel, err := filepath.Rel(f.rootDir, filepath.Dir(p))
		if err != nil {
			return err
		}
		name := path.Clean(filepath.ToSlash(rel))
		if name == "." || strings.HasPrefix(name, "..") {
			return nil
		}
		return visit(name)
	})
	if err != nil {
		return wrapDirectoryError("list", err)
	}
	return nil
}

// wrapDirectoryError adds the failed operation and a failure reason to a file system error at the destination.
func wrapDirectoryError(operation string, err error) error {
	r := failure.Failed
	switch {
	case disk.IsDiskFullError(err):
		r = failure.DestinationFull
	case errors.Is(err, syscall.EROFS):
		r = failure.DestinationReadOnly
	case errors.Is(err, fs.ErrPermission):
		r = failure.AccessDenied
	case errors.Is(err, fs.ErrNotExist):
		r = failure.NotFound
	}
	return failure.WithReason(r, fmt.Errorf("%s: %w", operation, err))
}
