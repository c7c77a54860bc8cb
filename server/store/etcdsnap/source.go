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

// DecompressingReader reads a user-supplied snapshot file, and decompresses it if it is gzip, zip or zstd. Only CLI
// commands use it. A server must not decompress client uploads, because a small upload could fill its volume.
type DecompressingReader struct {
	// CompressionFormat is the name of the file's compression format, or empty if it is uncompressed.
	CompressionFormat string

	path         string
	file         *os.File
	uncompressed io.ReadCloser
}

// OpenDecompressingReader opens a snapshot file, which may be a pipe unless it is a zip archive. If path is
// the database in an etcd data directory and etcd's WAL has newer writes, it returns ErrDatabaseBehindWAL.
func OpenDecompressingReader(path string) (*DecompressingReader, error) {
	if err := checkDatabaseNotBehindWAL(path); err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, errorWithoutPath{err})
	}
	s := &DecompressingReader{path: path, file: file}
	if err := s.detectCompression(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, errors.Join(err, file.Close()))
	}
	return s, nil
}

// Read reads the uncompressed snapshot.
func (s *DecompressingReader) Read(b []byte) (int, error) {
	n, err := s.uncompressed.Read(b)
	// Replace io.ErrUnexpectedEOF, because callers of io.ReadFull would mistake it for a normal end of file.
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return n, fmt.Errorf("%s: the %s stream is truncated", s.path, s.CompressionFormat)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return n, fmt.Errorf("%s: %w", s.path, err)
	}
	return n, err
}

// Close closes the file.
func (s *DecompressingReader) Close() error {
	return errors.Join(s.uncompressed.Close(), s.file.Close())
}

func (s *DecompressingReader) detectCompression() error {
	r := bufio.NewReader(s.file)
	header, err := r.Peek(formatDetectionBytes)
	if errors.Is(err, syscall.EISDIR) {
		return errNotAFile
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return errorWithoutPath{err}
	}
	f := detectFormat(header)
	switch {
	case f.unsupportedMessage != "":
		return errors.New(f.unsupportedMessage)
	case f.name == formatGzip:
		s.uncompressed, err = gzip.NewReader(r)
	case f.name == formatZip:
		s.uncompressed, err = openSnapshotInZip(s.file)
	case f.name == formatZstd:
		var d *zstd.Decoder
		if d, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1)); err == nil {
			s.uncompressed = d.IOReadCloser()
		}
	default:
		s.uncompressed = io.NopCloser(r)
		return nil
	}
	if s.CompressionFormat = f.name; err != nil {
		return fmt.Errorf("decompress %s: %w", f.name, err)
	}
	return nil
}

// openSnapshotInZip opens the bbolt database in a zip archive, which must contain exactly one. Other files
// are ignored, because the snapshot archives of Rancher's RKE contain some.
func openSnapshotInZip(file *os.File) (io.ReadCloser, error) {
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
		header, err := io.ReadAll(io.LimitReader(r, formatDetectionBytes))
		if err := errors.Join(err, r.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w", entry.Name, err)
		}
		if detectFormat(header) == formatBolt {
			snapshot = entry
			names = append(names, entry.Name)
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

// OpenMaybeCompressed is like Open, but also accepts the compressed files that OpenDecompressingReader
// supports. It decompresses such a file into the first of tempDirs that is writable and has enough free
// space.
func OpenMaybeCompressed(ctx context.Context, path string, check HashCheck, tempDirs ...string) (*File, error) {
	var errs []error
	for _, dir := range tempDirs {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return Open(path, check) // not a regular file, so let Open return the error
		}
		s, err := OpenDecompressingReader(path)
		if err != nil {
			return nil, err
		}
		if s.CompressionFormat == "" {
			_ = s.Close() // a read-only file loses no data on close
			return Open(path, check)
		}
		temp, err := s.copyToTempFile(ctx, dir)
		_ = s.Close() // a read-only file loses no data on close
		if err == nil {
			return openFile(&File{path: path, file: temp}, check)
		}
		if !errors.Is(err, errTempDirNotWritable) {
			return nil, err
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("%s: set TMPDIR to a writable directory with enough free space, or decompress the file first: %w",
		path, errors.Join(errs...))
}

var errTempDirNotWritable = errors.New("cannot write a temporary file")

// copyToTempFile copies the snapshot to a file in dir. The file is unlinked immediately, so a killed process leaves
// nothing behind.
func (s *DecompressingReader) copyToTempFile(ctx context.Context, dir string) (_ *os.File, err error) {
	temp, err := os.CreateTemp(dir, ".metastore-decompress-*")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errTempDirNotWritable, err)
	}
	defer func() {
		if err != nil {
			_ = temp.Close() // the file is discarded, so an error does not matter
		}
	}()
	if err := os.Remove(temp.Name()); err != nil {
		return nil, fmt.Errorf("%w: %w", errTempDirNotWritable, err)
	}
	buffer := make([]byte, maxReadAheadBytes)
	for ctx.Err() == nil {
		n, readErr := s.Read(buffer)
		if _, err := temp.Write(buffer[:n]); err != nil {
			return nil, fmt.Errorf("%w: %w", errTempDirNotWritable, err)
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
