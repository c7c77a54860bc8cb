// Package memdisk implements an in-memory disk.FS that fails like a real disk. It is only for tests and the
// simulator. A test can fill the disk, flip bits, fail a sync, and cut the power in the middle of any
// operation. All randomness comes from the seed, so runs are reproducible.
//
// After a power failure (Crash):
//
//   - Each 512-byte sector written since the file's last Sync is old, new, or torn (a new prefix
//     followed by old bytes). If a sector was written several times, only the last write can appear.
//   - A file's size is the old size, the new size, or anything in between.
//   - A prefix of each directory's changes since its last SyncDir survives, as with a journal.
//     Directories are independent of each other.
//   - All locks are released, and open files return errors.
package memdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"metastore.io/metastore/server/sys/disk"
)

const sectorBytes = 512

// ErrCrashed is returned by all operations between a crash point (see CrashAfterOperations) and
// Crash, and by files that were opened before a Crash.
var ErrCrashed = errors.New("memdisk: crashed")

// ErrInjectedSyncFailure is the error that FailSyncAfter injects.
var ErrInjectedSyncFailure = errors.New("memdisk: input/output error")

// FS is an in-memory file system. All methods are safe for concurrent use.
type FS struct {
	mu          sync.Mutex
	rng         *rand.Rand
	root        *inode
	lockedPaths map[string]bool

	crashCount        int  // the number of crashes so far; files opened before the last crash are invalid
	crashPointReached bool // the simulated crash has happened; all operations fail until Crash is called
	opsUntilCrash     int  // mutating operations left until the simulated crash; negative if none is scheduled
	syncsUntilFailure int  // syncs left until the injected sync failure; negative if none is scheduled
	capacityBytes     int64
	operationCount    int
	syncCount         int
}

var _ disk.FS = (*FS)(nil)

// New returns an empty file system whose random faults are determined by seed.
func New(seed uint64) *FS {
	return &FS{
		rng:               rand.New(rand.NewPCG(seed, 0x6d656d6469736b)),
		root:              newDirInode(),
		lockedPaths:       map[string]bool{},
		opsUntilCrash:     -1,
		syncsUntilFailure: -1,
		capacityBytes:     -1,
	}
}

// Create implements disk.FS. An existing file keeps its inode and is truncated, as on a real disk.
func (m *FS) Create(name string) (disk.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginMutatingOp()
	if err != nil {
		return nil, err
	}
	parentDir, base, err := m.findParentDir("create", name)
	if err != nil {
		return nil, err
	}
	n := parentDir.childByName[base]
	switch {
	case n == nil:
		n = newFileInode()
		parentDir.applyDirChange(dirEntryChange{addedName: base, addedInode: n})
	case n.isDir():
		return nil, newPathError("create", name, errors.New("is a directory"))
	default:
		n.resize(0)
	}
	return &fileHandle{fs: m, inode: n, name: name, crashCountAtOpen: m.crashCount}, crashErr
}

// Open implements disk.FS.
func (m *FS) Open(name string) (disk.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashPointReached {
		return nil, ErrCrashed
	}
	n, err := m.findInode("open", name)
	if err != nil {
		return nil, err
	}
	if n.isDir() {
		return nil, newPathError("open", name, errors.New("is a directory"))
	}
	return &fileHandle{fs: m, inode: n, name: name, crashCountAtOpen: m.crashCount}, nil
}

// MkdirAll implements disk.FS. Like any other entry, a new directory is durable only after SyncDir of its
// parent.
func (m *FS) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginMutatingOp()
	if err != nil {
		return err
	}
	n := m.root
	for _, part := range splitPath(dir) {
		child := n.childByName[part]
		if child == nil {
			child = newDirInode()
			n.applyDirChange(dirEntryChange{addedName: part, addedInode: child})
		}
		if !child.isDir() {
			return newPathError("mkdir", dir, errors.New("not a directory"))
		}
		n = child
	}
	return crashErr
}

// List implements disk.FS.
func (m *FS) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashPointReached {
		return nil, ErrCrashed
	}
	n, err := m.findDir("list", dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(n.childByName))
	for name := range n.childByName {
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}

// Rename implements disk.FS. The new entry is journaled in the directory of newName.
func (m *FS) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginMutatingOp()
	if err != nil {
		return err
	}
	n, err := m.findInode("rename", oldName)
	if err != nil {
		return err
	}
	from, oldBase, err := m.findParentDir("rename", oldName)
	if err != nil {
		return err
	}
	to, newBase, err := m.findParentDir("rename", newName)
	if err != nil {
		return err
	}
	if from == to {
		to.applyDirChange(dirEntryChange{removedName: oldBase, addedName: newBase, addedInode: n})
		return crashErr
	}
	to.applyDirChange(dirEntryChange{addedName: newBase, addedInode: n})
	from.applyDirChange(dirEntryChange{removedName: oldBase})
	return crashErr
}

// Remove implements disk.FS.
func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.findInode("remove", name)
	if err != nil {
		return err
	}
	if len(n.childByName) > 0 {
		return newPathError("remove", name, errors.New("directory not empty"))
	}
	return m.removeEntry("remove", name)
}

// RemoveAll implements disk.FS. A missing name is not an error.
func (m *FS) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.findInode("remove", name); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return m.removeEntry("remove", name)
}

func (m *FS) removeEntry(op, name string) error {
	crashErr, err := m.beginMutatingOp()
	if err != nil {
		return err
	}
	parentDir, base, err := m.findParentDir(op, name)
	if err != nil {
		return err
	}
	parentDir.applyDirChange(dirEntryChange{removedName: base})
	return crashErr
}

// SyncDir implements disk.FS.
func (m *FS) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginMutatingOp()
	if err != nil {
		return err
	}
	n, err := m.findDir("sync", dir)
	if err != nil {
		return err
	}
	if crashErr != nil {
		return crashErr // the sync was interrupted, and FS.Crash later picks which of the changes survive
	}
	if m.shouldFailSync() {
		return newPathError("sync", dir, ErrInjectedSyncFailure)
	}
	n.persistDirChanges(len(n.unsyncedDirChanges))
	return nil
}

// Lock implements disk.FS.
func (m *FS) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashPointReached {
		return nil, ErrCrashed
	}
	parentDir, base, err := m.findParentDir("lock", name)
	if err != nil {
		return nil, err
	}
	name = filepath.Clean(name)
	if m.lockedPaths[name] {
		return nil, fmt.Errorf("lock %s: %w", name, disk.ErrLocked)
	}
	if parentDir.childByName[base] == nil {
		parentDir.applyDirChange(dirEntryChange{addedName: base, addedInode: newFileInode()})
	}
	m.lockedPaths[name] = true
	return &fileLock{fs: m, path: name, crashCountAtLock: m.crashCount}, nil
}

type fileLock struct {
	fs               *FS
	path             string
	crashCountAtLock int
}

// Close releases the lock, unless a crash has already released it.
func (l *fileLock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	if l.crashCountAtLock == l.fs.crashCount {
		delete(l.fs.lockedPaths, l.path)
	}
	return nil
}

func (m *FS) findInode(op, name string) (*inode, error) {
	n := m.root
	for _, part := range splitPath(name) {
		if n = n.childByName[part]; n == nil {
			return nil, newPathError(op, name, fs.ErrNotExist)
		}
	}
	return n, nil
}

func (m *FS) findDir(op, name string) (*inode, error) {
	n, err := m.findInode(op, name)
	if err != nil {
		return nil, err
	}
	if !n.isDir() {
		return nil, newPathError(op, name, errors.New("not a directory"))
	}
	return n, nil
}

func (m *FS) findParentDir(op, name string) (parentDir *inode, base string, err error) {
	parentDir, err = m.findDir(op, filepath.Dir(filepath.Clean(name)))
	return parentDir, filepath.Base(name), err
}

func splitPath(name string) []string {
	name = filepath.ToSlash(filepath.Clean(name))
	if name == "." {
		return nil
	}
	return strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
}

func newPathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
