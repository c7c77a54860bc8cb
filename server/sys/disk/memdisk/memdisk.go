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

// ErrCrashed is returned by all operations between a crash point (see CrashAfter) and
// Crash, and by files that were opened before a Crash.
var ErrCrashed = errors.New("memdisk: crashed")

// ErrSync is the error that FailSync injects.
var ErrSync = errors.New("memdisk: input/output error")

// FS is an in-memory file system. All methods are safe for concurrent use.
type FS struct {
	mu    sync.Mutex
	rng   *rand.Rand
	root  *inode
	locks map[string]bool

	generation int  // counts crashes; handles from an earlier generation are invalid
	crashed    bool // a crash point was reached; all operations fail until Crash
	crashIn    int  // operations left until the crash point; negative if none is set
	failSyncIn int  // syncs left until the one that fails; negative if none is set
	capacity   int64
	ops        int
	syncs      int
}

var _ disk.FS = (*FS)(nil)

// New returns an empty file system whose random faults are determined by seed.
func New(seed uint64) *FS {
	return &FS{
		rng:        rand.New(rand.NewPCG(seed, 0x6d656d6469736b)),
		root:       newDir(),
		locks:      map[string]bool{},
		crashIn:    -1,
		failSyncIn: -1,
		capacity:   -1,
	}
}

// Create implements disk.FS. An existing file keeps its inode and is truncated, as on a real disk.
func (m *FS) Create(name string) (disk.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginOp()
	if err != nil {
		return nil, err
	}
	parentDir, base, err := m.parent("create", name)
	if err != nil {
		return nil, err
	}
	n := parentDir.names[base]
	switch {
	case n == nil:
		n = newFile()
		parentDir.change(dirOp{add: base, node: n})
	case n.isDir():
		return nil, pathError("create", name, errors.New("is a directory"))
	default:
		n.resize(0)
	}
	return &file{fs: m, node: n, name: name, generation: m.generation}, crashErr
}

// Open implements disk.FS.
func (m *FS) Open(name string) (disk.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed {
		return nil, ErrCrashed
	}
	n, err := m.find("open", name)
	if err != nil {
		return nil, err
	}
	if n.isDir() {
		return nil, pathError("open", name, errors.New("is a directory"))
	}
	return &file{fs: m, node: n, name: name, generation: m.generation}, nil
}

// MkdirAll implements disk.FS. Like any other entry, a new directory is durable only after SyncDir of its
// parent.
func (m *FS) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginOp()
	if err != nil {
		return err
	}
	n := m.root
	for _, part := range split(dir) {
		child := n.names[part]
		if child == nil {
			child = newDir()
			n.change(dirOp{add: part, node: child})
		}
		if !child.isDir() {
			return pathError("mkdir", dir, errors.New("not a directory"))
		}
		n = child
	}
	return crashErr
}

// List implements disk.FS.
func (m *FS) List(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed {
		return nil, ErrCrashed
	}
	n, err := m.findDir("list", dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(n.names))
	for name := range n.names {
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}

// Rename implements disk.FS. The new entry is journaled in the directory of newName.
func (m *FS) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginOp()
	if err != nil {
		return err
	}
	n, err := m.find("rename", oldName)
	if err != nil {
		return err
	}
	from, oldBase, err := m.parent("rename", oldName)
	if err != nil {
		return err
	}
	to, newBase, err := m.parent("rename", newName)
	if err != nil {
		return err
	}
	if from == to {
		to.change(dirOp{drop: oldBase, add: newBase, node: n})
		return crashErr
	}
	to.change(dirOp{add: newBase, node: n})
	from.change(dirOp{drop: oldBase})
	return crashErr
}

// Remove implements disk.FS.
func (m *FS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.find("remove", name)
	if err != nil {
		return err
	}
	if len(n.names) > 0 {
		return pathError("remove", name, errors.New("directory not empty"))
	}
	return m.drop("remove", name)
}

// RemoveAll implements disk.FS. A missing name is not an error.
func (m *FS) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.find("remove", name); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return m.drop("remove", name)
}

func (m *FS) drop(op, name string) error {
	crashErr, err := m.beginOp()
	if err != nil {
		return err
	}
	parentDir, base, err := m.parent(op, name)
	if err != nil {
		return err
	}
	parentDir.change(dirOp{drop: base})
	return crashErr
}

// SyncDir implements disk.FS.
func (m *FS) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	crashErr, err := m.beginOp()
	if err != nil {
		return err
	}
	n, err := m.findDir("sync", dir)
	if err != nil {
		return err
	}
	if crashErr != nil {
		return crashErr // Crash decides how much of the sync took effect
	}
	if m.syncFails() {
		return pathError("sync", dir, ErrSync)
	}
	n.commitPending(len(n.pending))
	return nil
}

// Lock implements disk.FS.
func (m *FS) Lock(name string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed {
		return nil, ErrCrashed
	}
	parentDir, base, err := m.parent("lock", name)
	if err != nil {
		return nil, err
	}
	name = filepath.Clean(name)
	if m.locks[name] {
		return nil, fmt.Errorf("lock %s: %w", name, disk.ErrLocked)
	}
	if parentDir.names[base] == nil {
		parentDir.change(dirOp{add: base, node: newFile()})
	}
	m.locks[name] = true
	return &lock{fs: m, name: name, generation: m.generation}, nil
}

type lock struct {
	fs         *FS
	name       string
	generation int
}

// Close releases the lock, unless a crash has already released it.
func (l *lock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	if l.generation == l.fs.generation {
		delete(l.fs.locks, l.name)
	}
	return nil
}

func (m *FS) find(op, name string) (*inode, error) {
	n := m.root
	for _, part := range split(name) {
		if n = n.names[part]; n == nil {
			return nil, pathError(op, name, fs.ErrNotExist)
		}
	}
	return n, nil
}

func (m *FS) findDir(op, name string) (*inode, error) {
	n, err := m.find(op, name)
	if err != nil {
		return nil, err
	}
	if !n.isDir() {
		return nil, pathError(op, name, errors.New("not a directory"))
	}
	return n, nil
}

func (m *FS) parent(op, name string) (parentDir *inode, base string, err error) {
	parentDir, err = m.findDir(op, filepath.Dir(filepath.Clean(name)))
	return parentDir, filepath.Base(name), err
}

func split(name string) []string {
	name = filepath.ToSlash(filepath.Clean(name))
	if name == "." {
		return nil
	}
	return strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
}

func pathError(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
