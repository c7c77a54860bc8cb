// Package datadir owns the data dir of a member: whose it is, who uses it, and what may lie in it.
// storage hands its folders to the log and the engines, whose files belong to those rooms.
package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"sync"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// A data dir:
//
//	LOCK      held while a process uses the dir
//	MARKER    whose dir this is; two lines: JSON, and its CRC32C in hexadecimal
//	log/      the raft log
//	engine/   the engines of the first group, see replica.Engines
//	engine-N/ the engines of group N
//	tmp/      files that are made to be sent; each start removes them
//	member/   a placeholder for scripts, see placeholder.go
//
// Other files may lie beside these.
const (
	lockFile   = "LOCK"
	markerFile = "MARKER"
	// newMarkerFile is a marker that was being written.
	newMarkerFile = markerFile + ".new"
	logDir        = "log"
	engineDir     = "engine"
	tmpDir        = "tmp"
)

// FixturesDir has the certificates that auto TLS makes, before anything else is there.
const FixturesDir = "fixtures"

// Dir is a locked data dir.
type Dir struct {
	fs   disk.FS
	path string
	lock io.Closer

	// mu guards marker, which may change while the member runs.
	mu sync.Mutex
	// marker is nil in a dir that no member has used yet.
	marker *Marker
}

// Open locks a data dir, which it makes when missing, and reads its marker. It writes nothing to
// a data dir of etcd, not even a lock. Match tells whether the dir is this member's.
func Open(f disk.FS, dir string) (*Dir, error) {
	if err := refuseEtcd(f, dir); err != nil {
		return nil, err
	}
	if err := f.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("make the data dir: %w", err)
	}
	lock, err := f.Lock(path.Join(dir, lockFile))
	if errors.Is(err, disk.ErrLocked) {
		return nil, exit.Errorf(exit.Locked, "the data dir %s is in use by another process", dir)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data dir: %w", err)
	}
	d := &Dir{fs: f, path: dir, lock: lock}
	if err := d.readMarker(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := d.checkMemberDir(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// Close lets another process use the dir.
func (d *Dir) Close() error { return d.lock.Close() }

// FS is the file system with the dir.
func (d *Dir) FS() disk.FS { return d.fs }

// LogPath is the folder of the log.
func (d *Dir) LogPath() string { return path.Join(d.path, logDir) }

// EnginePath is the folder of a group's engines.
func (d *Dir) EnginePath(id state.GroupID) string { return path.Join(d.path, EngineDir(id)) }

// TmpPath is the folder of files that only this run of the member needs.
func (d *Dir) TmpPath() string { return path.Join(d.path, tmpDir) }

// Sync makes new folders in the dir durable.
func (d *Dir) Sync() error { return d.fs.SyncDir(d.path) }

// Clear removes what a cut-off first start or restore left.
func (d *Dir) Clear() error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return fmt.Errorf("clear the data dir: %w", err)
	}
	for _, n := range names {
		if !holdsData(n) {
			continue
		}
		if err := d.fs.RemoveAll(path.Join(d.path, n)); err != nil {
			return fmt.Errorf("clear the data dir: %w", err)
		}
	}
	if err := d.removePlaceholder(); err != nil {
		return fmt.Errorf("clear the data dir: %w", err)
	}
	return d.fs.SyncDir(d.path)
}

// tmpFile matches the names that a member gives its temporary files.
var tmpFile = regexp.MustCompile(`^(snapshot|import)-\d+\.db$`)

// ClearTmp removes the temporary files of an earlier run. Users also put files into a directory
// with this name, or restore into it, so everything else stays.
func (d *Dir) ClearTmp() error {
	names, err := d.fs.List(d.TmpPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, n := range names {
		if tmpFile.MatchString(n) {
			err = errors.Join(err, d.fs.Remove(path.Join(d.TmpPath(), n)))
		}
	}
	if err != nil {
		return fmt.Errorf("clear the data dir: %w", err)
	}
	return nil
}

// EngineDir is the name of the folder with a group's engines.
func EngineDir(id state.GroupID) string {
	if id == state.FirstGroup {
		return engineDir
	}
	return engineDir + "-" + strconv.FormatUint(uint64(id), 10)
}
