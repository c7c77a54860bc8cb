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

// PartInfix appears in the names of temporary files that Put has not renamed yet. If the process is killed
// during Put, the file remains until the owner of the object deletes it.
const PartInfix = ".part-"

// directory is a Store in a local file system.
type directory struct{ root string }

func (f *directory) String() string { return f.root }

func (f *directory) path(name string) string { return filepath.Join(f.root, filepath.FromSlash(name)) }

func (f *directory) LocalPath(name string) (string, bool) { return f.path(name), true }

func (f *directory) Check(_ context.Context, write bool) error {
	info, err := os.Stat(f.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return failure.Errorf(failure.DestinationMissing, "directory %s does not exist", f.root)
	case err != nil:
		return directoryError("check the destination directory", err)
	case !info.IsDir():
		return failure.Errorf(failure.InvalidArgument, "%s is not a directory", f.root)
	case !write:
		return nil
	}
	if err := unix.Access(f.root, unix.W_OK|unix.X_OK); err != nil {
		return directoryError("check the destination directory", &fs.PathError{Op: "write to", Path: f.root, Err: err})
	}
	return nil
}

func (f *directory) Put(ctx context.Context, name string, r io.Reader, _ int64) (err error) {
	target := f.path(name)
	part, err := createPart(target)
	if err != nil {
		return directoryError("create temporary file", err)
	}
	err = errors.Join(f.writePart(ctx, part, r), part.Close())
	if err == nil {
		err = os.Rename(part.Name(), target)
	}
	if err != nil {
		return directoryError("write "+target, errors.Join(err, os.Remove(part.Name())))
	}
	return f.syncParents(filepath.Dir(target))
}

// writePart copies r to the temporary file and syncs the file. A read error gets its reason here, so that it
// is not attributed to the destination.
func (f *directory) writePart(ctx context.Context, part *os.File, r io.Reader) error {
	source := NewSourceReader(ctx, r)
	_, err := io.CopyBuffer(&disk.SyncingWriter{File: part}, source, make([]byte, copyBufferBytes))
	if err == nil {
		err = part.Sync()
	}
	if source.Err != nil {
		return failure.WithReason(failure.Failed, source.Err)
	}
	return err
}

// maxCreateAttempts limits how often createPart recreates a directory that was removed concurrently.
const maxCreateAttempts = 100

// createPart creates the temporary file for an object, along with its parent directories. It retries because
// a concurrent Delete can remove those directories while they are empty.
func createPart(target string) (part *os.File, err error) {
	for range maxCreateAttempts {
		if err = os.MkdirAll(filepath.Dir(target), 0o750); err == nil {
			part, err = os.CreateTemp(filepath.Dir(target), filepath.Base(target)+PartInfix+"*")
		}
		// MkdirAll returns ErrExist if another goroutine creates and removes a directory during the call.
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return part, err
}

// syncParents syncs dir and its parents, up to the root of the destination.
func (f *directory) syncParents(dir string) error {
	for {
		if err := syncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) { // the object may already have been deleted
			return directoryError("sync "+dir, err)
		}
		if dir == f.root || len(dir) <= len(f.root) {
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

func (f *directory) Open(_ context.Context, name string) (io.ReadCloser, int64, error) {
	file, err := os.Open(f.path(name))
	if err != nil {
		return nil, 0, directoryError("open", err)
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", file.Name())
	}
	if err != nil {
		return nil, 0, errors.Join(directoryError("open", err), file.Close())
	}
	return file, info.Size(), nil
}

// Delete implements Store. It also removes parent directories that become empty. It uses rmdir for those,
// because os.Remove would also delete a symbolic link to a non-empty directory.
func (f *directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(f.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return directoryError("remove", err)
	}
	for dir := filepath.Dir(f.path(name)); dir != f.root && unix.Rmdir(dir) == nil; {
		dir = filepath.Dir(dir)
	}
	return nil
}

func (f *directory) Files(ctx context.Context, name string) ([]string, error) {
	return ListFiles(ctx, f, name)
}

// readDirBatchSize is the number of directory entries that List reads at a time.
const readDirBatchSize = 1024

func (f *directory) List(ctx context.Context, dir, after string, visit func(name string, isDir bool) error) error {
	d, err := os.Open(f.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return directoryError("list", err)
	}
	defer func() { _ = d.Close() }() // read-only
	for {
		entries, err := d.ReadDir(readDirBatchSize)
		if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) { // the directory may have been removed concurrently
			return nil
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return directoryError("list", err)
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
func (f *directory) AbortUploads(context.Context, string, func(string) bool) error { return nil }

func (f *directory) ListBackups(ctx context.Context, dir string, visit func(name string) error) error {
	err := filepath.WalkDir(f.path(dir), func(p string, d fs.DirEntry, err error) error {
		if dir != "" && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || d.IsDir() || d.Name() != ManifestFile {
			return errors.Join(err, ctx.Err())
		}
		rel, err := filepath.Rel(f.root, filepath.Dir(p))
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
		return directoryError("list", err)
	}
	return nil
}

// directoryError adds the failed operation and a failure reason to a file system error at the destination.
func directoryError(operation string, err error) error {
	r := failure.Failed
	switch {
	case disk.IsFull(err):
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
