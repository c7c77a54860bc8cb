package disk

import (
	"errors"
	"fmt"
	"io"
	"path"
)

// WriteFileAtomic atomically replaces the content of a small file: after a crash, the file has either the old
// or the new content. The new content is durable when WriteFileAtomic returns.
func WriteFileAtomic(f FS, dir, name string, content []byte) error {
	target := path.Join(dir, name)
	if err := createAndSyncFile(f, target+".new", content); err != nil {
		return fmt.Errorf("write %s: %w", target, err)
	}
	if err := f.Rename(target+".new", target); err != nil {
		return fmt.Errorf("write %s: %w", target, err)
	}
	if err := f.SyncDir(dir); err != nil {
		return fmt.Errorf("write %s: %w", target, err)
	}
	return nil
}

func createAndSyncFile(f FS, name string, content []byte) error {
	file, err := f.Create(name)
	if err != nil {
		return err
	}
	if _, err := file.WriteAt(content, 0); err != nil {
		return errors.Join(err, file.Close())
	}
	return errors.Join(file.Sync(), file.Close())
}

// ReadFile reads a file. It returns an error if the file is larger than maxBytes.
func ReadFile(f FS, name string, maxBytes int64) ([]byte, error) {
	file, err := f.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the file was only read, so a failed Close loses nothing
	size, err := file.SizeBytes()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if size > maxBytes {
		return nil, fmt.Errorf("read %s: the file has %d bytes, but at most %d are expected", name, size, maxBytes)
	}
	b := make([]byte, size)
	if _, err := file.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}
