package datadir

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"

	"metastore.io/metastore/server/sys/disk"
)

// Scripts written for etcd check for member/snap/db to distinguish a restart from the first start of a
// member. A member that uses no MetaStore-specific settings therefore writes a placeholder file at that path
// once it has joined Raft. Other members do not, because the earliest MetaStore releases mistake such a data
// directory for etcd's.
//
// The same scripts delete, move and copy member/ on the assumption that it holds the data. To detect this,
// the placeholder contains a random ID that is also stored in the MARKER file and changes at every start. The
// placeholder has two lines:
//
//	placeholderText
//	{"id":"...","previous":"...","cluster_id":"...","member_id":"...","data_dir":"..."}
//
// Earlier releases write only the first line, and do not modify an existing file.
const (
	etcdMemberDir         = "member"
	etcdSnapDir           = etcdMemberDir + "/snap"
	etcdWALDir            = etcdMemberDir + "/wal"
	etcdDBFileName        = "db"
	etcdDBPlaceholderText = "This data dir is MetaStore's, not etcd's. The file tells scripts that a member has used it.\n"

	maxEtcdDBPlaceholderBytes = 16 << 10

	// noEtcdDBPlaceholderID is stored in MemberMetadata.EtcdDBPlaceholderID to record that the member has not
	// created the file member/snap/db.
	noEtcdDBPlaceholderID = "none"
)

type etcdDBPlaceholder struct {
	ID string `json:"id"`
	// PreviousID is the value of ID before this file (member/snap/db) was last rewritten. Each start writes a
	// new ID to this file and then to the MARKER file. After a crash between the two writes, the MARKER file
	// matches PreviousID instead of ID.
	PreviousID string `json:"previous,omitempty"`
	ClusterID  string `json:"cluster_id,omitempty"`
	MemberID   string `json:"member_id,omitempty"`
	// DataDir is the absolute path of the data directory in which this file was written. It is used only in
	// error messages.
	DataDir string `json:"data_dir,omitempty"`
}

// errNotEtcdDBPlaceholder means that member/snap/db is not MetaStore's placeholder but some other file, such as a
// real etcd database.
var errNotEtcdDBPlaceholder = errors.New("the file is not MetaStore's placeholder for the etcd database")

// matchesMetadata reports whether this member/snap/db file is the one that the member last wrote, by
// comparing its ID with the ID recorded in m.
func (p *etcdDBPlaceholder) matchesMetadata(m MemberMetadata) bool {
	// The MARKER file records no ID for member/snap/db, because an earlier release wrote it or the first start was
	// interrupted.
	if m.EtcdDBPlaceholderID == "" {
		sameMember := p.ClusterID == m.ClusterID && p.MemberID == m.MemberID
		return p.ID == "" || sameMember
	}
	return p.ID == m.EtcdDBPlaceholderID || p.PreviousID == m.EtcdDBPlaceholderID
}

// readEtcdDBPlaceholder reads the placeholder file at member/snap/db. It returns nil if the file does not
// exist.
func (d *Dir) readEtcdDBPlaceholder() (*etcdDBPlaceholder, error) {
	f, err := d.fs.Open(path.Join(d.path, etcdSnapDir, etcdDBFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // The file is only read, so a close error does not matter.
	content, err := io.ReadAll(io.NewSectionReader(f, 0, maxEtcdDBPlaceholderBytes))
	if err != nil {
		return nil, err
	}
	p := &etcdDBPlaceholder{}
	if string(content) == etcdDBPlaceholderText {
		return p, nil
	}
	if json.Unmarshal(bytes.TrimPrefix(content, []byte(etcdDBPlaceholderText)), p) != nil || p.ID == "" {
		return nil, errNotEtcdDBPlaceholder
	}
	return p, nil
}

// RotateEtcdDBPlaceholderID writes a new random ID to the placeholder file at member/snap/db and records the ID
// in m, which the caller must then write to the MARKER file. If the placeholder does not exist, it is created
// only if create is true.
func (d *Dir) RotateEtcdDBPlaceholderID(m *MemberMetadata, create bool) error {
	old, err := d.readEtcdDBPlaceholder()
	if err == nil && old != nil && !old.matchesMetadata(*m) {
		err = errors.New("the file was replaced while the member was starting")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path.Join(d.path, etcdSnapDir, etcdDBFileName), err)
	}
	if old == nil && !create {
		if m.EtcdDBPlaceholderID == "" {
			m.EtcdDBPlaceholderID = noEtcdDBPlaceholderID
		}
		return nil
	}
	p := etcdDBPlaceholder{ID: rand.Text(), PreviousID: m.EtcdDBPlaceholderID, ClusterID: m.ClusterID, MemberID: m.MemberID}
	if p.DataDir, err = filepath.Abs(d.path); err != nil {
		return err
	}
	if err := d.writeEtcdDBPlaceholder(p); err != nil {
		return fmt.Errorf("write the placeholder for etcd's database: %w", err)
	}
	m.EtcdDBPlaceholderID = p.ID
	return nil
}

func (d *Dir) writeEtcdDBPlaceholder(p etcdDBPlaceholder) error {
	line, err := json.Marshal(p)
	if err != nil {
		return err
	}
	dir := path.Join(d.path, etcdSnapDir)
	// RKE2 checks for member/wal instead of the file.
	if err := errors.Join(d.fs.MkdirAll(dir), d.fs.MkdirAll(path.Join(d.path, etcdWALDir))); err != nil {
		return err
	}
	if err := disk.WriteFileAtomic(d.fs, dir, etcdDBFileName, fmt.Appendf(nil, "%s%s\n", etcdDBPlaceholderText, line)); err != nil {
		return err
	}
	return errors.Join(d.fs.SyncDir(path.Join(d.path, etcdMemberDir)), d.Sync())
}

// removeEtcdDBPlaceholder removes the placeholder file at member/snap/db, and also member/ if it then holds
// no files.
func (d *Dir) removeEtcdDBPlaceholder() error {
	p, err := d.readEtcdDBPlaceholder()
	if errors.Is(err, errNotEtcdDBPlaceholder) {
		return nil
	}
	if err == nil && p != nil {
		err = d.fs.Remove(path.Join(d.path, etcdSnapDir, etcdDBFileName))
	}
	if err != nil {
		return err
	}
	return d.removeEmptyDirs(path.Join(d.path, etcdSnapDir), path.Join(d.path, etcdWALDir), path.Join(d.path, etcdMemberDir))
}

// removeEmptyDirs removes, in order, those of the directories that exist and are empty.
func (d *Dir) removeEmptyDirs(dirs ...string) error {
	for _, dir := range dirs {
		if names, err := d.fs.List(dir); err != nil || len(names) > 0 {
			continue
		}
		if err := d.fs.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}
