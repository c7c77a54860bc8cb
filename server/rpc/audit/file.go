package audit

import (
	"io"
	"os"
)

// openOutput opens the output that Config.Path names.
func openOutput(path string) (io.WriteCloser, error) {
	switch path {
	case "stdout":
		return unclosed{os.Stdout}, nil
	case "stderr":
		return unclosed{os.Stderr}, nil
	}
	f := &rotatedFile{path: path}
	return f, f.open()
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }

// rotatedFile appends to whichever file is at a path, so that a rotation tool may rename, delete or truncate the
// file without sending a signal.
type rotatedFile struct {
	path string
	file *os.File
	info os.FileInfo // describes file
}

func (f *rotatedFile) Write(p []byte) (int, error) {
	if info, err := os.Stat(f.path); err != nil || !os.SameFile(info, f.info) {
		if err := f.open(); err != nil {
			return 0, err
		}
	}
	return f.file.Write(p)
}

func (f *rotatedFile) Close() error { return f.file.Close() }

func (f *rotatedFile) open() error {
	flags := os.O_WRONLY | os.O_APPEND | os.O_CREATE
	if info, err := os.Stat(f.path); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		flags = os.O_RDWR // a write-only open would block until the pipe has a reader
	}
	file, err := os.OpenFile(f.path, flags, 0o600)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		_ = file.Close()
		return err
	}
	if f.file != nil {
		_ = f.file.Close() // the rotated file is no longer ours to repair
	}
	f.file = file
	f.info = info
	return nil
}
