package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"
)

// Overlay returns a view of the OS file system that keeps all changes in memory. Code that repairs files when
// it opens them can thus run without modifying anything on disk. Lock takes a real lock on an existing file.
// If the file does not exist, no process holds the lock, and Lock succeeds without creating it.
func Overlay() FS {
	return &overlayFS{fileByPath: map[string]*overlayFile{}, createdDirs: map[string]bool{}}
}

type overlayFS struct {
	mu sync.Mutex // guards all fields and the files' contents
	// fileByPath holds the files that were opened or created, by clean path. A nil entry marks a removed file, or
	// a removed directory with all its contents.
	fileByPath  map[string]*overlayFile
	createdDirs map[string]bool
}

// overlayFile is the content of one file in the overlay.
type overlayFile struct {
	// basePath is the path of the underlying file on disk, or "" for a file that exists only in the overlay.
	basePath string
	// validBaseBytes is how many leading bytes of the underlying file have not been truncated away. sizeBytes is
	// the file's size in the overlay.
	validBaseBytes, sizeBytes int64
	// writes holds the data that was written to the file, which overrides the bytes on disk. Later entries
	// override earlier ones.
	writes []overlayWrite
}

type overlayWrite struct {
	offset int64
	data   []byte
}

func (o *overlayFS) Create(name string) (File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := &overlayFile{}
	o.fileByPath[path.Clean(name)] = f
	return &overlayHandle{fs: o, file: f}, nil
}

func (o *overlayFS) Open(name string) (File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f, err := o.findFile(name)
	if err != nil {
		return nil, err
	}
	h := &overlayHandle{fs: o, file: f}
	if f.basePath != "" {
		if h.baseFile, err = os.Open(f.basePath); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// findFile returns an existing file. The caller must hold mu.
func (o *overlayFS) findFile(name string) (*overlayFile, error) {
	name = path.Clean(name)
	if f := o.fileByPath[name]; f != nil {
		return f, nil
	}
	if o.isRemoved(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	f := &overlayFile{basePath: name, validBaseBytes: info.Size(), sizeBytes: info.Size()}
	o.fileByPath[name] = f
	return f, nil
}

// isRemoved reports whether a path, or one of its parent directories, was removed.
func (o *overlayFS) isRemoved(name string) bool {
	for {
		if f, known := o.fileByPath[name]; known && f == nil {
			return true
		}
		parent := path.Dir(name)
		if parent == name {
			return false
		}
		name = parent
	}
}

func (o *overlayFS) MkdirAll(dir string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.createdDirs[path.Clean(dir)] = true
	return nil
}

func (o *overlayFS) List(dir string) ([]string, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	dir = path.Clean(dir)
	var names []string
	if !o.isRemoved(dir) {
		entries, err := os.ReadDir(dir)
		if err != nil && !(o.createdDirs[dir] && errors.Is(err, fs.ErrNotExist)) {
			return nil, err
		}
		for _, e := range entries {
			if !o.isRemoved(path.Join(dir, e.Name())) {
				names = append(names, e.Name())
			}
		}
	}
	for name, f := range o.fileByPath {
		if f != nil && path.Dir(name) == dir {
			names = append(names, path.Base(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (o *overlayFS) Rename(oldName, newName string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	f, err := o.findFile(oldName)
	if err != nil {
		return err
	}
	o.fileByPath[path.Clean(oldName)] = nil
	o.fileByPath[path.Clean(newName)] = f
	return nil
}

func (o *overlayFS) Remove(name string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, err := o.findFile(name); err != nil {
		return err
	}
	o.fileByPath[path.Clean(name)] = nil
	return nil
}

func (o *overlayFS) RemoveAll(name string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	name = path.Clean(name)
	for other := range o.fileByPath {
		for parent := other; parent != path.Dir(parent); parent = path.Dir(parent) {
			if parent == name {
				delete(o.fileByPath, other)
			}
		}
	}
	o.fileByPath[name] = nil
	return nil
}

func (o *overlayFS) SyncDir(string) error { return nil }

func (o *overlayFS) Lock(name string) (io.Closer, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	if err != nil {
		return nil, err
	}
	return newFileLock(f)
}

// overlayHandle is an open file.
type overlayHandle struct {
	fs       *overlayFS
	file     *overlayFile
	baseFile *os.File // the underlying file on disk; nil if the file exists only in the overlay
}

func (h *overlayHandle) ReadAt(b []byte, offset int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	f := h.file
	n := int(min(int64(len(b)), max(f.sizeBytes-offset, 0)))
	short := n < len(b)
	b = b[:n]
	clear(b)
	if fromBase := min(int64(n), f.validBaseBytes-offset); fromBase > 0 {
		if _, err := h.baseFile.ReadAt(b[:fromBase], offset); err != nil {
			return 0, err
		}
	}
	for _, w := range f.writes {
		from, to := max(w.offset, offset), min(w.offset+int64(len(w.data)), offset+int64(n))
		if from < to {
			copy(b[from-offset:to-offset], w.data[from-w.offset:])
		}
	}
	if short {
		return n, io.EOF
	}
	return n, nil
}

func (h *overlayHandle) WriteAt(b []byte, offset int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	h.file.writes = append(h.file.writes, overlayWrite{offset, slices.Clone(b)})
	h.file.sizeBytes = max(h.file.sizeBytes, offset+int64(len(b)))
	return len(b), nil
}

func (h *overlayHandle) SizeBytes() (int64, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	return h.file.sizeBytes, nil
}

func (h *overlayHandle) Truncate(sizeBytes int64) error {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	f := h.file
	f.validBaseBytes = min(f.validBaseBytes, sizeBytes)
	f.sizeBytes = sizeBytes
	for i, w := range f.writes {
		f.writes[i].data = w.data[:min(max(sizeBytes-w.offset, 0), int64(len(w.data)))]
	}
	return nil
}

func (h *overlayHandle) Sync() error { return nil }

func (h *overlayHandle) Close() error {
	if h.baseFile == nil {
		return nil
	}
	return h.baseFile.Close()
}

func (*overlayHandle) DropCache(int64) {}
