package raftgroup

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
	// HasCheckpointSpace reports whether the volume has enough free space for index checkpoints, and for files
	// that only a snapshot retains, in addition to the next engine flush. If it is nil, space is assumed to be
	// available. It must be set before the Engines are used concurrently.
	HasCheckpointSpace func() bool
	// CleanupErr is the error that OpenEngines got when removing unused engine directories, or nil. Such a
	// failure only wastes disk space, and the next startup retries the removal.
	CleanupErr error

	fs     disk.FS
	dir    string
	opener engine.Opener

	mu sync.Mutex
	// currentEngineNumber is the number of the engine in use, as stored in the file CURRENT. Invariant: that
	// engine holds complete data, never a partial import.
	currentEngineNumber uint64
	// nextEngineNumber is the number that BeginImport gives to the next new engine.
	nextEngineNumber uint64
}

const currentEngineFileName = "CURRENT"

// OpenEngines opens the current storage engine in dir, creating the directory if necessary. It also removes
// the engines that an interrupted snapshot import left behind, and stores a failure to do so in CleanupErr.
func OpenEngines(f disk.FS, dir string, opener engine.Opener) (*Engines, engine.Engine, error) {
	e := &Engines{fs: f, dir: dir, opener: opener}
	if err := f.MkdirAll(dir); err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	n, err := e.readCurrentFile()
	if err == nil {
		// The file CURRENT may not be durable yet if the previous process was killed during
		// EngineImport.Activate. Sync the directory before the old engine is removed below.
		err = f.SyncDir(dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		n = 1
		err = e.writeCurrentFile(n)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	names, err := f.List(dir)
	if err == nil {
		err = e.checkEngineExists(n, names)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open engines: %w", err)
	}
	newest := n
	e.CleanupErr = e.removeMatchingEngines(names, func(other uint64) bool {
		newest = max(newest, other)
		return other != n
	})
	e.currentEngineNumber = n
	e.nextEngineNumber = n + 1
	if e.CleanupErr != nil {
		// Number new engines above the directories that could not be removed, since an import needs an empty one.
		e.nextEngineNumber = newest + 1
	}
	eng, err := opener.Open(e.engineDir(n))
	if err != nil {
		return nil, nil, fmt.Errorf("open engine %s: %w", e.engineDir(n), err)
	}
	return e, eng, nil
}

// BeginImport creates an empty engine in a new subdirectory, which can be filled and can then replace the
// current engine.
func (e *Engines) BeginImport() (*EngineImport, error) {
	imp := e.newImport()
	var err error
	if imp.Engine, err = e.opener.Open(e.engineDir(imp.engineNumber)); err != nil {
		return nil, fmt.Errorf("create an engine for the import: %w", err)
	}
	return imp, nil
}

// newImport returns an import with an unused engine number, and no engine yet.
func (e *Engines) newImport() *EngineImport {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.nextEngineNumber++
	return &EngineImport{engines: e, engineNumber: e.nextEngineNumber - 1}
}

// EngineImport is a new engine that is being filled, for example from a snapshot.
type EngineImport struct {
	Engine       engine.Engine
	engines      *Engines
	engineNumber uint64
	// replacedEngineNumber is the number of the engine that was current before Activate.
	replacedEngineNumber uint64
}

// Activate durably makes the imported engine the current one. The caller must have flushed it, and afterwards
// closes the old engine and calls RemoveReplacedEngines.
func (i *EngineImport) Activate() error {
	if err := i.engines.fs.SyncDir(i.engines.dir); err != nil {
		return fmt.Errorf("activate the new storage engine directory: %w", err)
	}
	i.replacedEngineNumber = i.engines.loadCurrentEngineNumber()
	if err := i.engines.setCurrentEngine(i.engineNumber); err != nil {
		return fmt.Errorf("activate the new storage engine directory: %w", err)
	}
	return nil
}

// Revert undoes Activate, and must be called before RemoveReplacedEngines. If it fails, the next startup may use
// either engine.
func (i *EngineImport) Revert() error {
	if err := i.engines.setCurrentEngine(i.replacedEngineNumber); err != nil {
		return fmt.Errorf("switch back to the previous engine: %w", err)
	}
	return nil
}

// Discard closes and removes an imported engine that will not be used.
func (i *EngineImport) Discard() error {
	return errors.Join(i.Engine.Close(), i.removeFiles())
}

func (i *EngineImport) removeFiles() error {
	e := i.engines
	return errors.Join(e.fs.RemoveAll(e.engineDir(i.engineNumber)), e.checkpointOf(i.engineNumber).RemovePrevious())
}

// RemoveReplacedEngines removes the engines that preceded the current one. An import in progress is not affected.
func (e *Engines) RemoveReplacedEngines() error {
	names, err := e.fs.List(e.dir)
	if err != nil {
		return err
	}
	current := e.loadCurrentEngineNumber()
	return e.removeMatchingEngines(names, func(n uint64) bool { return n < current })
}

func (e *Engines) loadCurrentEngineNumber() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.currentEngineNumber
}

// setCurrentEngine durably makes engine n the current one.
func (e *Engines) setCurrentEngine(n uint64) error {
	if err := e.writeCurrentFile(n); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.currentEngineNumber = n
	return nil
}

func (e *Engines) engineDir(n uint64) string {
	return path.Join(e.dir, strconv.FormatUint(n, 10))
}

// removeMatchingEngines removes the directory and index checkpoint of every engine for whose number match
// returns true. It also removes all partially written index checkpoints. names lists the contents of e.dir.
func (e *Engines) removeMatchingEngines(names []string, match func(n uint64) bool) error {
	var errs []error
	for _, name := range names {
		digits, unfinished := strings.CutSuffix(name, indexCheckpointSuffix+tempFileSuffix)
		n, err := strconv.ParseUint(strings.TrimSuffix(digits, indexCheckpointSuffix), 10, 64)
		if err != nil {
			continue
		}
		if unfinished || match(n) {
			errs = append(errs, e.fs.RemoveAll(path.Join(e.dir, name)))
		}
	}
	return errors.Join(errs...)
}

// checkEngineExists returns an error if the directory of engine n, which the file CURRENT names, is missing.
// Without this check, OpenEngines would create an empty engine in its place and remove all other engines.
func (e *Engines) checkEngineExists(n uint64, names []string) error {
	if slices.Contains(names, strconv.FormatUint(n, 10)) {
		return nil
	}
	for _, name := range names {
		if _, err := strconv.ParseUint(name, 10, 64); err == nil || n != 1 {
			return e.newCorruptionError("the file refers to engine %d, which does not exist", n)
		}
	}
	return nil
}

func (e *Engines) newCorruptionError(format string, args ...any) error {
	return fmt.Errorf("%s: offset 0: %w: %s", path.Join(e.dir, currentEngineFileName), engine.ErrCorrupt, fmt.Sprintf(format, args...))
}

func (e *Engines) readCurrentFile() (uint64, error) {
	b, err := disk.ReadFile(e.fs, path.Join(e.dir, currentEngineFileName), 64)
	if err != nil {
		return 0, err
	}
	text, newline := strings.CutSuffix(string(b), "\n")
	digits, sum, summed := strings.Cut(text, " ")
	n, err := strconv.ParseUint(digits, 10, 64)
	checksumMismatch := summed && sum != currentFileChecksum(digits)
	if err != nil || n == 0 || !newline || checksumMismatch {
		return 0, e.newCorruptionError("the file contains %q instead of an engine number and its checksum", b)
	}
	return n, nil
}

func (e *Engines) writeCurrentFile(n uint64) error {
	digits := strconv.FormatUint(n, 10)
	return disk.WriteFileAtomic(e.fs, e.dir, currentEngineFileName, []byte(digits+" "+currentFileChecksum(digits)+"\n"))
}

func currentFileChecksum(digits string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(digits), crc32cTable))
}
