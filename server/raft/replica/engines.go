package replica

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk"
)

// Engines manages the directory that holds a group's storage engines. Each engine has a numbered
// subdirectory, and the file CURRENT names the one in use. A received snapshot is stored in a new engine,
// which then atomically replaces the old one by a rename of CURRENT.
//
//	dir/CURRENT                    the number in decimal, a space, the CRC32C of
//	                               its digits in hexadecimal, and a newline;
//	                               the first versions wrote no checksum
//	dir/<number>/                  the current engine
//	dir/<number>.index             its index checkpoint; see IndexCheckpoint
//	dir/<other number>/            incomplete or replaced; removed at the next startup
type Engines struct {
	// HasCheckpointSpace reports whether the volume has space for index checkpoints in addition to the next
	// flush. If it is nil, there always is. It must be set before the Engines are used concurrently.
	HasCheckpointSpace func() bool
	// CleanupErr is the error with which OpenEngines failed to remove unused engines, or nil. Such a failure
	// only wastes space, and the next startup retries.
	CleanupErr error

	fs     disk.FS
	dir    string
	opener engine.Opener

	mu sync.Mutex
	// current is the number in CURRENT. Invariant: that engine is complete.
	current uint64
	// next is the number of the next imported engine.
	next uint64
}

const currentFile = "CURRENT"

// OpenEngines opens the current engine in dir, creating the directory if necessary. It removes the leftovers
// of an interrupted import; see CleanupErr.
func OpenEngines(f disk.FS, dir string, opener engine.Opener) (*Engines, engine.Engine, error) {
	e := &Engines{fs: f, dir: dir, opener: opener}
	if err := f.MkdirAll(dir); err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	n, err := e.readCurrent()
	if err == nil {
		// CURRENT may not be durable yet if the previous process was killed during Activate. Sync it before
		// the old engine is removed below.
		err = f.SyncDir(dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		n = 1
		err = e.writeCurrent(n)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	names, err := f.List(dir)
	if err == nil {
		err = e.checkPresent(n, names)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	newest := n
	e.CleanupErr = e.remove(names, func(other uint64) bool {
		newest = max(newest, other)
		return other != n
	})
	e.current, e.next = n, n+1
	if e.CleanupErr != nil {
		e.next = newest + 1 // an import needs an empty directory
	}
	eng, err := opener.Open(e.path(n))
	if err != nil {
		return nil, nil, fmt.Errorf("open engine %s: %w", e.path(n), err)
	}
	return e, eng, nil
}

// Import opens an empty engine next to the current one.
func (e *Engines) Import() (*Import, error) {
	e.mu.Lock()
	n := e.next
	e.next++
	e.mu.Unlock()
	eng, err := e.opener.Open(e.path(n))
	if err != nil {
		return nil, fmt.Errorf("create an engine for the import: %w", err)
	}
	return &Import{Engine: eng, engines: e, number: n}, nil
}

// Import is a new engine that is being filled, for example from a snapshot.
type Import struct {
	Engine  engine.Engine
	engines *Engines
	number  uint64
	// replaced is the number of the engine that was current before Activate.
	replaced uint64
}

// Activate durably makes the imported engine the current one. The caller must have flushed it, and afterwards
// closes the old engine and calls RemoveReplaced.
func (i *Import) Activate() error {
	if err := i.engines.fs.SyncDir(i.engines.dir); err != nil {
		return fmt.Errorf("switch to the imported engine: %w", err)
	}
	i.replaced = i.engines.currentNumber()
	if err := i.engines.setCurrent(i.number); err != nil {
		return fmt.Errorf("switch to the imported engine: %w", err)
	}
	return nil
}

// Revert undoes Activate, and must be called before RemoveReplaced. If it fails, the next startup may use
// either engine.
func (i *Import) Revert() error {
	if err := i.engines.setCurrent(i.replaced); err != nil {
		return fmt.Errorf("switch back to the previous engine: %w", err)
	}
	return nil
}

// Discard closes and removes an imported engine that will not be used.
func (i *Import) Discard() error {
	return errors.Join(i.Engine.Close(), i.engines.fs.RemoveAll(i.engines.path(i.number)))
}

// RemoveReplaced removes the engines that preceded the current one. An import in progress is not affected.
func (e *Engines) RemoveReplaced() error {
	names, err := e.fs.List(e.dir)
	if err != nil {
		return err
	}
	current := e.currentNumber()
	return e.remove(names, func(n uint64) bool { return n < current })
}

func (e *Engines) currentNumber() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.current
}

// setCurrent durably makes engine n the current one.
func (e *Engines) setCurrent(n uint64) error {
	if err := e.writeCurrent(n); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.current = n
	return nil
}

func (e *Engines) path(n uint64) string {
	return path.Join(e.dir, strconv.FormatUint(n, 10))
}

// remove removes those of the named files and directories that belong to an engine for which match returns
// true. It also removes all incomplete index checkpoints.
func (e *Engines) remove(names []string, match func(n uint64) bool) error {
	var errs []error
	for _, name := range names {
		digits, unfinished := strings.CutSuffix(name, checkpointSuffix+tempSuffix)
		n, err := strconv.ParseUint(strings.TrimSuffix(digits, checkpointSuffix), 10, 64)
		if err != nil || !unfinished && !match(n) {
			continue
		}
		errs = append(errs, e.fs.RemoveAll(path.Join(e.dir, name)))
	}
	return errors.Join(errs...)
}

// checkPresent returns an error if the current engine is missing. Otherwise an empty engine would be created
// in its place, and the others would be removed.
func (e *Engines) checkPresent(n uint64, names []string) error {
	if slices.Contains(names, strconv.FormatUint(n, 10)) {
		return nil
	}
	for _, name := range names {
		if _, err := strconv.ParseUint(name, 10, 64); err == nil || n != 1 {
			return e.corrupt("the file names engine %d, which does not exist", n)
		}
	}
	return nil
}

func (e *Engines) corrupt(format string, args ...any) error {
	return fmt.Errorf("%s: offset 0: %w: %s", path.Join(e.dir, currentFile), engine.ErrCorrupt, fmt.Sprintf(format, args...))
}

func (e *Engines) readCurrent() (uint64, error) {
	b, err := disk.ReadFile(e.fs, path.Join(e.dir, currentFile), 64)
	if err != nil {
		return 0, err
	}
	text, newline := strings.CutSuffix(string(b), "\n")
	digits, sum, summed := strings.Cut(text, " ")
	n, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || n == 0 || !newline || (summed && sum != currentChecksum(digits)) {
		return 0, e.corrupt("the file contains %q instead of an engine number and its checksum", b)
	}
	return n, nil
}

func (e *Engines) writeCurrent(n uint64) error {
	digits := strconv.FormatUint(n, 10)
	return disk.WriteFile(e.fs, e.dir, currentFile, []byte(digits+" "+currentChecksum(digits)+"\n"))
}

func currentChecksum(digits string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(digits), castagnoli))
}
