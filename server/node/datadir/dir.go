// Package datadir manages a member's data directory: its layout, its lock, and the marker file that
// identifies its owner. The files in the WAL and engine subdirectories belong to those packages; package
// storage passes them the paths.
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

// Layout of a data directory:
//
//	LOCK      held while a process is using the directory
//	MARKER    identifies the owner; two lines: JSON, and its CRC32C in hexadecimal
//	log/      the WAL, and the files that corruption_record.go and scrub_progress.go describe
//	engine/   the engines of the first Raft group; see raftgroup.Engines
//	engine-N/ the engines of group N
//	tmp/      temporary files for transfers; removed at every start
//	member/   a placeholder for scripts written for etcd; see placeholder.go
//	replaced/ earlier data, which only the user deletes; see member_dir.go and etcd_conversion.go
//
// The directory may also contain unrelated files.
const (
	lockFileName   = "LOCK"
	markerFileName = "MARKER"
	// tempMarkerFileName is the temporary file used to replace the MARKER file atomically.
	tempMarkerFileName = markerFileName + ".new"
	walDirName         = "log"
	engineDirName      = "engine"
	tmpDirName         = "tmp"
)

// AutoTLSDirName is the subdirectory for the self-signed certificates that --auto-tls and --peer-auto-tls
// generate. They are written before any other file in the data directory.
const AutoTLSDirName = "fixtures"

// Dir is a locked data directory.
type Dir struct {
	fs       disk.FS
	path     string
	fileLock io.Closer

	// mu guards metadata, which may change while the member runs.
	mu sync.Mutex
	// metadata is nil if no member has used the directory yet.
	metadata *MemberMetadata

	// corruptionMu serializes RecordCorruption and Close, and guards the fields below.
	corruptionMu               sync.Mutex
	isCorruptionRecorded       bool
	isLatentCorruptionRecorded bool
	isClosed                   bool
}

// Open creates the data directory if necessary, locks it and reads its MARKER file. It writes nothing to an
// etcd data directory, not even a lock file. Use CheckMatchesConfig to verify that the directory belongs to
// this member.
func Open(f disk.FS, dir string) (*Dir, error) {
	if err := rejectEtcdDir(f, dir); err != nil {
		return nil, err
	}
	d, err := lock(f, dir)
	if err != nil {
		return nil, err
	}
	if err := d.readMetadata(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := d.checkEtcdMemberDir(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// lock creates the data directory if necessary, and locks it.
func lock(f disk.FS, dir string) (*Dir, error) {
	if err := f.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	fileLock, err := f.Lock(path.Join(dir, lockFileName))
	if errors.Is(err, disk.ErrLocked) {
		return nil, exit.Errorf(exit.DataDirLocked, "the data directory %s is in use by another process", dir)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return &Dir{fs: f, path: dir, fileLock: fileLock}, nil
}

// Close releases the directory's lock.
func (d *Dir) Close() error {
	d.corruptionMu.Lock()
	defer d.corruptionMu.Unlock()
	d.isClosed = true
	return d.fileLock.Close()
}

// FS returns the file system that holds the directory.
func (d *Dir) FS() disk.FS { return d.fs }

// WALPath returns the WAL directory.
func (d *Dir) WALPath() string { return path.Join(d.path, walDirName) }

// EnginePath returns the directory that holds the storage engine files of a Raft group.
func (d *Dir) EnginePath(id state.GroupID) string { return path.Join(d.path, GroupEngineDirName(id)) }

// TmpPath returns the directory for temporary files, which do not outlive the process.
func (d *Dir) TmpPath() string { return path.Join(d.path, tmpDirName) }

// Sync fsyncs the directory, which makes new subdirectories durable.
func (d *Dir) Sync() error { return d.fs.SyncDir(d.path) }

// RemovePartialData removes the files left by an interrupted first start or restore.
func (d *Dir) RemovePartialData() error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return fmt.Errorf("clear the data directory: %w", err)
	}
	for _, n := range names {
		if !isDataEntry(n) {
			continue
		}
		if err := d.fs.RemoveAll(path.Join(d.path, n)); err != nil {
			return fmt.Errorf("clear the data directory: %w", err)
		}
	}
	if err := d.removeEtcdDBPlaceholder(); err != nil {
		return fmt.Errorf("clear the data directory: %w", err)
	}
	return d.fs.SyncDir(d.path)
}

// tmpFileNamePattern matches the names that a member gives its temporary files.
var tmpFileNamePattern = regexp.MustCompile(`^(snapshot|import)-\d+\.db$`)

// RemoveTempFiles removes the temporary files of an earlier run. It keeps all other files, because users sometimes
// store files in, or restore into, a directory named tmp.
func (d *Dir) RemoveTempFiles() error {
	names, err := d.fs.List(d.TmpPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, n := range names {
		if tmpFileNamePattern.MatchString(n) {
			err = errors.Join(err, d.fs.Remove(path.Join(d.TmpPath(), n)))
		}
	}
	if err != nil {
		return fmt.Errorf("clear the data directory: %w", err)
	}
	return nil
}

// GroupEngineDirName returns the name of the subdirectory that holds the storage engine files of a Raft
// group.
func GroupEngineDirName(id state.GroupID) string {
	if id == state.FirstGroup {
		return engineDirName
	}
	return engineDirName + "-" + strconv.FormatUint(uint64(id), 10)
}
