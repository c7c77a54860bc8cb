//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"metastore.io/metastore/server/store/engine"
)

// Open verifies and opens the database in dir without modifying it.
func (i NonModifyingOpener) Open(dir string) (engine.Engine, error) {
	o, err := i.withDefaults()
	if err != nil {
		return nil, err
	}
	workDir := filepath.Join(i.ScratchDir, filepath.Base(dir))
	if err := linkOrCopyDatabaseFiles(dir, workDir); err != nil {
		return nil, fmt.Errorf("read the database in %s: %w", dir, err)
	}
	e, err := o.openEngine(workDir, false)
	if err != nil {
		return nil, fmt.Errorf("open RocksDB in %s: %w", dir, err)
	}
	if err := e.native.verifyChecksums(); err != nil {
		return nil, errors.Join(fmt.Errorf("verify the table files in %s: %w", dir, err), e.Close())
	}
	return e, nil
}

// linkOrCopyDatabaseFiles fills workDir with symlinks to the SST files in dir and copies of its other files.
// A missing dir is treated as an empty database, as it is when a member starts.
func linkOrCopyDatabaseFiles(dir, workDir string) error {
	if err := os.MkdirAll(workDir, 0o700); err != nil {
		return err
	}
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	for _, f := range files {
		from := filepath.Join(dir, f.Name())
		to := filepath.Join(workDir, f.Name())
		if filepath.Ext(f.Name()) == ".sst" {
			err = os.Symlink(from, to)
		} else if f.Type().IsRegular() {
			err = copyFile(from, to)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyFile(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // a read-only file loses no data on close
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close())
}
