package etcdsnap

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// DataDir is an etcd data directory whose database holds all data of its cluster. etcd cannot start on the
// directory until Database is closed.
type DataDir struct {
	Database            *File
	ClusterID, MemberID uint64
	Members             []state.Member
	// IsRestored is true if etcd's tools have restored the directory from a snapshot, and no cluster has run on it.
	// Otherwise, the directory is that of a cluster's only member.
	IsRestored bool
}

// OpenDataDir opens an etcd data directory without changing it. walDir is etcd's --wal-dir, and may be empty. It
// fails if etcd is running, or if the WAL or another member may have writes that the database lacks.
func OpenDataDir(dir, walDir string) (*DataDir, error) {
	// Lock the database first, so that etcd cannot append to the WAL after it was read.
	db, err := Open(filepath.Join(dir, "member", "snap", "db"), HashSkipped)
	if err != nil {
		return nil, err
	}
	d := &DataDir{Database: db}
	err = db.withReadTx(func(tx *bbolt.Tx) error { return d.read(tx, resolveWALDir(dir, walDir)) })
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return d, nil
}

// IsRestoredDataDir returns DataDir.IsRestored for a directory, without opening its database.
func IsRestoredDataDir(dir, walDir string) (bool, error) {
	segments, err := listSegmentsIn(resolveWALDir(dir, walDir))
	if err != nil {
		return false, err
	}
	w, err := readWAL(segments, 0)
	return err == nil && w.isRestored(), err
}

func resolveWALDir(dir, walDir string) string {
	return cmp.Or(walDir, filepath.Join(dir, "member", "wal"))
}

func (d *DataDir) read(tx *bbolt.Tx, walDir string) error {
	segments, err := listSegmentsIn(walDir)
	if err != nil {
		return err
	}
	if len(segments) == 0 {
		return fmt.Errorf("%s holds no WAL; if etcd ran with --wal-dir, set that flag, and if a restore was interrupted, repeat it", walDir)
	}
	applied := decodeUint64OrZero(tx.Bucket(metaBucketName).Get(consistentIndexKey))
	w, err := readWAL(segments, applied)
	if err != nil {
		return err
	}
	if applied > w.lastIndex {
		return fmt.Errorf("the database is at index %d, but the WAL in %s ends at index %d, so they do not belong together",
			applied, walDir, w.lastIndex)
	}
	d.ClusterID = w.metadata.GetClusterID()
	d.MemberID = w.metadata.GetNodeID()
	d.IsRestored = w.isRestored()
	if d.IsRestored {
		err = d.readRestoredMembers(w)
	} else {
		err = d.readSoleMember(tx)
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(w.checkWritesApplied(applied), w.checkMembershipApplied(applied)); err != nil {
		return fmt.Errorf("%w: %w; start etcd on this data directory, stop its clients, and shut it down with SIGTERM",
			ErrDatabaseBehindWAL, err)
	}
	if !slices.ContainsFunc(d.Members, func(m state.Member) bool { return m.ID == d.MemberID }) {
		return fmt.Errorf("the WAL belongs to member %x, which is not a member of the cluster", d.MemberID)
	}
	return nil
}

// readRestoredMembers takes the members from the WAL, where every version of etcd's restore writes them.
func (d *DataDir) readRestoredMembers(w *walSummary) error {
	for _, e := range w.membershipChanges {
		var change raftpb.ConfChange
		if err := proto.Unmarshal(e.Data, &change); err != nil {
			return fmt.Errorf("decode WAL entry %d: %w", e.GetIndex(), err)
		}
		if err := d.addMember(change.Context); err != nil {
			return err
		}
	}
	return nil
}

// readSoleMember reads the membership of a cluster that has run, and fails unless it has one member with current data.
func (d *DataDir) readSoleMember(tx *bbolt.Tx) error {
	if err := forEachRow(tx, membersBucketName, func(_, v []byte) error { return d.addMember(v) }); err != nil {
		return err
	}
	if len(d.Members) > 1 {
		return fmt.Errorf("this is one of the %d members of a cluster that has run, and the others may have newer writes; "+
			"start etcd again, and migrate the whole cluster with a replica or from one snapshot", len(d.Members))
	}
	return forEachRow(tx, alarmBucketName, func(k, _ []byte) error {
		var alarm pb.AlarmMember
		if err := proto.Unmarshal(k, &alarm); err != nil {
			return fmt.Errorf("decode an alarm: %w", err)
		}
		if alarm.Alarm == pb.AlarmType_CORRUPT {
			return errors.New("etcd has a CORRUPT alarm: its data is corrupt, or a promoted replica has fenced it and has newer writes")
		}
		return nil
	})
}

func (d *DataDir) addMember(encoded []byte) error {
	var m memberJSON
	if err := json.Unmarshal(encoded, &m); err != nil {
		return fmt.Errorf("decode a member: %w", err)
	}
	d.Members = append(d.Members, state.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
	return nil
}

// forEachRow calls visit for each row of a bucket, which may be missing.
func forEachRow(tx *bbolt.Tx, bucket []byte, visit func(k, v []byte) error) error {
	if b := tx.Bucket(bucket); b != nil {
		return b.ForEach(visit)
	}
	return nil
}
