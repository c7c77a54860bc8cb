package etcdsnap

import (
	"archive/zip"
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/klauspost/compress/zstd"
)

// Source reads a user-supplied snapshot file, and decompresses it if it is gzip, zip or zstd. Only CLI
// commands use it. A server must not decompress client uploads, because a small upload could fill its volume.
type Source struct {
	// Compression is the name of the file's compression format, or empty if it is uncompressed.
	Compression string

	path  string
	file  *os.File
	plain io.ReadCloser
}

// OpenSource opens a snapshot file, which may be a pipe unless it is a zip archive. It rejects the database
// in an etcd data directory with ErrBehindWAL if the WAL has newer writes.
func OpenSource(path string) (*Source, error) {
	if err := checkWAL(path); err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, pathlessError{err})
	}
	s := &Source{path: path, file: file}
	if err := s.detect(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, errors.Join(err, file.Close()))
	}
	return s, nil
}

// Read reads the uncompressed snapshot.
func (s *Source) Read(b []byte) (int, error) {
	n, err := s.plain.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) { // callers of io.ReadFull would mistake this error for a normal end of file
		return n, fmt.Errorf("%s: the %s stream is truncated", s.path, s.Compression)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return n, fmt.Errorf("%s: %w", s.path, err)
	}
	return n, err
}

// Close closes the file.
func (s *Source) Close() error { return errors.Join(s.plain.Close(), s.file.Close()) }

func (s *Source) detect() error {
	r := bufio.NewReader(s.file)
	header, err := r.Peek(headerBytes)
	if errors.Is(err, syscall.EISDIR) {
		return errNotAFile
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return pathlessError{err}
	}
	f := detectFormat(header)
	switch {
	case f.advice != "":
		return errors.New(f.advice)
	case f.name == formatGzip:
		s.plain, err = gzip.NewReader(r)
	case f.name == formatZip:
		s.plain, err = openInZip(s.file)
	case f.name == formatZstd:
		var d *zstd.Decoder
		if d, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1)); err == nil {
			s.plain = d.IOReadCloser()
		}
	default:
		s.plain = io.NopCloser(r)
		return nil
	}
	if s.Compression = f.name; err != nil {
		return fmt.Errorf("decompress %s: %w", f.name, err)
	}
	return nil
}

// openInZip opens the only bbolt database in a zip archive. RKE's archives also contain other files.
func openInZip(file *os.File) (io.ReadCloser, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("an archive cannot be read from a pipe; pass the file, or extract the snapshot first")
	}
	archive, err := zip.NewReader(file, info.Size())
	if err != nil {
		return nil, err
	}
	var snapshot *zip.File
	var names []string
	for _, entry := range archive.File {
		r, err := entry.Open()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name, err)
		}
		header, err := io.ReadAll(io.LimitReader(r, headerBytes))
		if err := errors.Join(err, r.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name, err)
		}
		if detectFormat(header) == formatBolt {
			snapshot, names = entry, append(names, entry.Name)
		}
	}
	switch len(names) {
	case 0:
		return nil, errors.New("the archive holds no snapshot")
	case 1:
		return snapshot.Open()
	}
	return nil, fmt.Errorf("the archive holds several snapshots; extract one of %s", strings.Join(names, ", "))
}

// OpenInput is like Open, for a user-supplied file; see OpenSource. It decompresses into the first of
// tempDirs that is writable and has enough free space.
func OpenInput(ctx context.Context, path string, check HashCheck, tempDirs ...string) (*File, error) {
	var errs []error
	for _, dir := range tempDirs {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return Open(path, check) // reports the reason, and does not block on a pipe
		}
		s, err := OpenSource(path)
		if err != nil {
			return nil, err
		}
		if s.Compression == "" {
			_ = s.Close() // the file was only read
			return Open(path, check)
		}
		temp, err := s.spool(ctx, dir)
		_ = s.Close() // the file was only read
		if err == nil {
			return openFile(&File{path: path, file: temp}, check)
		}
		if !errors.Is(err, errTempDir) {
			return nil, err
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("%s: set TMPDIR to a writable directory with enough free space, or decompress the file first: %w", path, errors.Join(errs...))
}

var errTempDir = errors.New("cannot write a temporary file")

// spool copies the snapshot to a file in dir. The file is unlinked immediately, so a killed process leaves
// nothing behind.
func (s *Source) spool(ctx context.Context, dir string) (_ *os.File, err error) {
	temp, err := os.CreateTemp(dir, ".metastore-decompress-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errTempDir, err)
	}
	defer func() {
		if err != nil {
			_ = temp.Close() // its content is discarded
		}
	}()
	if err := os.Remove(temp.Name()); err != nil {
		return nil, fmt.Errorf("%w: %w", errTempDir, err)
	}
	buffer := make([]byte, leafReadBytes)
	for ctx.Err() == nil {
		n, readErr := s.Read(buffer)
		if _, err := temp.Write(buffer[:n]); err != nil {
			return nil, fmt.Errorf("%w: %w", errTempDir, err)
		}
		if errors.Is(readErr, io.EOF) {
			_, err := temp.Seek(0, io.SeekStart)
			return temp, err
		}
		if readErr != nil {
			return nil, readErr
		}
	}
	return nil, ctx.Err()
}
