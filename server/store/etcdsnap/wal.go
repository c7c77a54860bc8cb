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
		var w *walSummary
		if w, err = readWAL(segments, index); err == nil {
			err = w.checkWritesApplied(index)
		}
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
	return listSegmentsIn(filepath.Join(filepath.Dir(filepath.Dir(abs)), "wal"))
}

// listSegmentsIn returns the WAL files in a directory, which may be missing, oldest first.
func listSegmentsIn(dir string) ([]string, error) {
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

// walSummary is what etcd's WAL says about its data directory. Entries beyond the commit index recorded in the WAL
// count too: they may have been acknowledged, because etcd responds without first syncing the commit index.
type walSummary struct {
	metadata                 pb.Metadata
	lastIndex, snapshotIndex uint64
	// unappliedWrites holds the indexes of the entries that change data and that the database lacks.
	unappliedWrites   []uint64
	membershipChanges []*raftpb.Entry
}

// readWAL reads the WAL of a database that has applied all entries up to the index applied.
func readWAL(segments []string, applied uint64) (*walSummary, error) {
	var files []fileutil.FileReader
	for _, name := range segments {
		f, err := os.Open(name)
		if err != nil {
			return nil, fmt.Errorf("read etcd's WAL: %w", err)
		}
		defer func() { _ = f.Close() }() // a read-only file loses no data on close
		files = append(files, fileutil.NewFileReader(f))
	}
	w := &walSummary{}
	if err := w.scan(wal.NewDecoder(files...), applied); err != nil {
		return nil, fmt.Errorf("read etcd's WAL: %w", err)
	}
	return w, nil
}

func (w *walSummary) scan(d wal.Decoder, applied uint64) error {
	for {
		var r walpb.Record
		if err := d.Decode(&r); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil // ignore a torn last record, which etcd cannot have acknowledged
		} else if err != nil {
			return err
		}
		switch r.GetType() {
		case wal.CrcType:
			d.UpdateCRC(r.GetCrc())
		case wal.MetadataType:
			if err := proto.Unmarshal(r.Data, &w.metadata); err != nil {
				return err
			}
		case wal.SnapshotType:
			var s walpb.Snapshot
			if err := proto.Unmarshal(r.Data, &s); err != nil {
				return err
			}
			w.snapshotIndex = s.GetIndex()
			w.lastIndex = max(w.lastIndex, w.snapshotIndex)
		case wal.EntryType:
			var e raftpb.Entry
			if err := proto.Unmarshal(r.Data, &e); err != nil {
				return err
			}
			w.addEntry(&e, applied)
		}
	}
}

// addEntry records an entry. It replaces all earlier entries at the same or a higher index, as happens after a
// leader change.
func (w *walSummary) addEntry(e *raftpb.Entry, applied uint64) {
	w.lastIndex = e.GetIndex()
	kept, _ := slices.BinarySearch(w.unappliedWrites, w.lastIndex)
	w.unappliedWrites = w.unappliedWrites[:kept]
	w.membershipChanges = slices.DeleteFunc(w.membershipChanges, func(old *raftpb.Entry) bool { return old.GetIndex() >= w.lastIndex })
	if e.GetType() != raftpb.EntryNormal {
		w.membershipChanges = append(w.membershipChanges, e)
	} else if w.lastIndex > applied && entryChangesData(e) {
		w.unappliedWrites = append(w.unappliedWrites, w.lastIndex)
	}
}

// isRestored reports whether the WAL is as a restore wrote it: one entry that adds each member, and a Raft snapshot
// at the last of them. The first leader appends an empty entry.
func (w *walSummary) isRestored() bool {
	return w.lastIndex > 0 && w.snapshotIndex == w.lastIndex && uint64(len(w.membershipChanges)) == w.lastIndex
}

// checkWritesApplied returns an error if the WAL has writes that the database lacks.
func (w *walSummary) checkWritesApplied(applied uint64) error {
	switch {
	case w.snapshotIndex > applied:
		return fmt.Errorf("etcd's WAL has a Raft snapshot at index %d, but the database has applied entries only up to index %d",
			w.snapshotIndex, applied)
	case len(w.unappliedWrites) > 0:
		return fmt.Errorf("etcd's WAL has %d writes after index %d, the last index applied to the database",
			len(w.unappliedWrites), applied)
	}
	return nil
}

// checkMembershipApplied returns an error if the WAL has a membership change that the database lacks.
func (w *walSummary) checkMembershipApplied(applied uint64) error {
	if slices.ContainsFunc(w.membershipChanges, func(e *raftpb.Entry) bool { return e.GetIndex() > applied }) {
		return fmt.Errorf("etcd's WAL has a membership change after index %d, the last index applied to the database", applied)
	}
	return nil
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
