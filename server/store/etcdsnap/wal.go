package etcdsnap

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// ErrDatabaseBehindWAL is wrapped by the error for a database in an etcd data directory whose WAL has newer
// writes, or cannot be read. etcd acknowledges a write once it is in the WAL and commits its
// database only periodically, so the database lacks the last writes after a crash.
var ErrDatabaseBehindWAL = errors.New("the database may lack acknowledged writes")

// checkDatabaseNotBehindWAL returns ErrDatabaseBehindWAL if path is member/snap/db in an etcd data directory and
// member/wal has writes that the database lacks. It returns nil for any other file, and for a database whose
// WAL is stored elsewhere.
func checkDatabaseNotBehindWAL(path string) error {
	segments, err := listWALSegments(path)
	if err == nil && len(segments) == 0 {
		return nil
	}
	if err == nil {
		var index uint64
		if index, err = readConsistentIndex(path); err != nil {
			return err
		}
		err = checkNoWritesAfterIndex(segments, index)
	}
	if err != nil {
		return fmt.Errorf(
			"%s: %w: %w; start etcd on this data directory, then run etcdctl snapshot save, "+
				"or stop its clients and shut it down with SIGTERM; "+
				"to accept the loss instead, copy the file out of the data directory and use the copy", path, ErrDatabaseBehindWAL, err)
	}
	return nil
}

// listWALSegments returns the WAL files of the etcd data directory that contains the database at path, oldest
// first. It returns none if path is not in an etcd data directory.
func listWALSegments(path string) ([]string, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	isMemberDB := func(p string) bool { return strings.HasSuffix(filepath.ToSlash(p), "/snap/db") }
	if resolved, err := filepath.EvalSymlinks(abs); err == nil && isMemberDB(resolved) {
		abs = resolved
	}
	if !isMemberDB(abs) {
		return nil, nil
	}
	dir := filepath.Join(filepath.Dir(filepath.Dir(abs)), "wal")
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var segments []string
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".wal" {
			segments = append(segments, filepath.Join(dir, e.Name()))
		}
	}
	return segments, err
}

// readConsistentIndex returns the index of the last Raft entry that a database includes.
func readConsistentIndex(path string) (index uint64, err error) {
	// Skip the integrity checks, because only one value is read here and the caller verifies the file later.
	f, err := Open(path, HashVerifiedByCaller)
	if err != nil {
		return 0, err
	}
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		index = decodeUint64OrZero(tx.Bucket(metaBucketName).Get(consistentIndexKey))
		return nil
	})
	return index, errors.Join(err, f.Close())
}

// checkNoWritesAfterIndex returns an error if etcd's WAL has writes after the given Raft index. Entries
// beyond the commit index recorded in the WAL count too: they may have been acknowledged, because etcd
// responds without first syncing the commit index.
func checkNoWritesAfterIndex(segments []string, index uint64) error {
	var files []fileutil.FileReader
	for _, name := range segments {
		f, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("read etcd's WAL: %w", err)
		}
		defer func() { _ = f.Close() }() // a read-only file loses no data on close
		files = append(files, fileutil.NewFileReader(f))
	}
	writes, snapshotIndex, err := scanWAL(wal.NewDecoder(files...), index)
	switch {
	case err != nil:
		return fmt.Errorf("read etcd's WAL: %w", err)
	case snapshotIndex > index:
		return fmt.Errorf("etcd's WAL has a Raft snapshot at index %d, but the database has applied entries only up to index %d",
			snapshotIndex, index)
	case len(writes) > 0:
		return fmt.Errorf("etcd's WAL has %d writes after index %d, the last index applied to the database", len(writes), index)
	}
	return nil
}

// scanWAL reads etcd's WAL. It returns the Raft indexes of the entries after index that change data, and the
// index of the last Raft snapshot.
func scanWAL(d wal.Decoder, index uint64) (writes []uint64, snapshotIndex uint64, err error) {
	for {
		var r walpb.Record
		if err := d.Decode(&r); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return writes, snapshotIndex, nil // ignore a torn last record, which etcd cannot have acknowledged
		} else if err != nil {
			return nil, 0, err
		}
		switch r.GetType() {
		case wal.CrcType:
			d.UpdateCRC(r.GetCrc())
		case wal.SnapshotType:
			var s walpb.Snapshot
			if err := proto.Unmarshal(r.Data, &s); err != nil {
				return nil, 0, err
			}
			snapshotIndex = s.GetIndex()
		case wal.EntryType:
			var e raftpb.Entry
			if err := proto.Unmarshal(r.Data, &e); err != nil {
				return nil, 0, err
			}
			// An entry replaces all earlier entries at the same or a higher index, as happens after a leader
			// change.
			kept, _ := slices.BinarySearch(writes, e.GetIndex())
			if writes = writes[:kept]; e.GetIndex() > index && entryChangesData(&e) {
				writes = append(writes, e.GetIndex())
			}
		}
	}
}

// entryChangesData reports whether an entry can change keys, leases, users or roles.
func entryChangesData(e *raftpb.Entry) bool {
	var r pb.InternalRaftRequest
	// A normal entry that does not decode as an InternalRaftRequest is an etcd v2 request.
	if e.GetType() != raftpb.EntryNormal || proto.Unmarshal(e.Data, &r) != nil {
		return false
	}
	return r.Put != nil || r.DeleteRange != nil || r.Txn != nil || r.LeaseGrant != nil || r.LeaseRevoke != nil ||
		r.AuthEnable != nil || r.AuthDisable != nil ||
		r.AuthUserAdd != nil || r.AuthUserDelete != nil || r.AuthUserChangePassword != nil ||
		r.AuthUserGrantRole != nil || r.AuthUserRevokeRole != nil ||
		r.AuthRoleAdd != nil || r.AuthRoleDelete != nil || r.AuthRoleGrantPermission != nil || r.AuthRoleRevokePermission != nil
}
