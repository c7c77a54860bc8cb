package datadir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// An etcd data directory is converted in place, because it is often a mount point:
//
//  1. The MARKER file gets a new EtcdConversionID, and the database is imported next to member/.
//  2. The database gets a second name, a hard link in replaced/etcd-ID/member/snap.
//  3. A placeholder with that ID atomically replaces member/snap/db. This step commits the conversion.
//  4. The rest of member/ moves to replaced/etcd-ID/member, and the MARKER file is marked as initialized.
//
// member/snap/db exists throughout, so etcd never starts empty. Before step 3, etcd can still run and accept writes, so
// an interrupted conversion starts over. After step 3, etcd fails on the placeholder, and the next start repeats step 4.

// HasEtcdDatabase reports whether dir has a member/snap/db that is not MetaStore's placeholder. Open reports the
// error if that file is unreadable.
func HasEtcdDatabase(f disk.FS, dir string) bool {
	_, err := (&Dir{fs: f, path: dir}).readEtcdDBPlaceholder()
	return errors.Is(err, errNotEtcdDBPlaceholder)
}

// OpenForEtcdConversion locks a directory that has an etcd database, and begins to convert it. The caller must keep
// etcd from opening the database, import it, and then call CommitEtcdConversion or AbortEtcdConversion.
//
// If isRestored is set, member/ was just restored from a snapshot. It then takes the place of any MetaStore data
// in the directory, which moves to replaced/.
func OpenForEtcdConversion(f disk.FS, dir string, isRestored bool) (*Dir, error) {
	d, err := lock(f, dir)
	if err != nil {
		return nil, err
	}
	if err := d.clearForEtcdConversion(isRestored); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := d.WriteMetadata(MemberMetadata{RestoreInProgress: true, EtcdConversionID: rand.Text()}); err != nil {
		return nil, errors.Join(err, d.AbortRestore(), d.Close())
	}
	return d, nil
}

// clearForEtcdConversion ensures that the import overwrites nothing but the output of an interrupted attempt.
func (d *Dir) clearForEtcdConversion(isRestored bool) error {
	if !HasEtcdDatabase(d.fs, d.path) {
		return exit.Errorf(exit.DataDirLocked, "another process has changed the data directory %s", d.path)
	}
	names, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	if !slices.Contains(names, markerFileName) {
		if i := slices.IndexFunc(names, isDataEntry); i >= 0 {
			return exit.Errorf(exit.WrongDataDir, "%s is in the way; move it out of the data directory", path.Join(d.path, names[i]))
		}
		return nil
	}
	if err := d.readMetadata(); err != nil {
		return err
	}
	m := d.Metadata()
	if !m.IsInitialized {
		return d.unlinkEtcdOriginal()
	}
	if !isRestored {
		return d.checkEtcdMemberDir() // Either of the two may have the newer data, so the user must choose.
	}
	aside := d.replacedDataPath(m.EtcdDBPlaceholderID)
	if err := d.moveEntries(d.path, aside, isDataEntry); err != nil {
		return err
	}
	return d.moveEntries(d.path, aside, func(name string) bool { return name == markerFileName })
}

// EtcdOriginalPath returns where the conversion in progress keeps etcd's data directory.
func (d *Dir) EtcdOriginalPath() string {
	return path.Join(d.path, replacedDataDirName, fmt.Sprintf("etcd-%.8s", d.Metadata().EtcdConversionID))
}

// CommitEtcdConversion makes the imported data, which must be durable, the data of the directory.
func (d *Dir) CommitEtcdConversion() error {
	snapDir := path.Join(d.EtcdOriginalPath(), etcdSnapDir)
	if err := d.mkdirDurably(snapDir); err != nil {
		return err
	}
	if err := os.Link(path.Join(d.path, etcdSnapDir, etcdDBFileName), path.Join(snapDir, etcdDBFileName)); err != nil {
		return err
	}
	if err := d.fs.SyncDir(snapDir); err != nil {
		return err
	}
	m := d.Metadata()
	placeholder := etcdDBPlaceholder{ID: m.EtcdConversionID, ClusterID: m.ClusterID, MemberID: m.MemberID}
	if err := d.writeEtcdDBPlaceholder(placeholder); err != nil {
		return err
	}
	return d.FinishEtcdConversion()
}

// FinishEtcdConversion completes a committed conversion. It does nothing if no conversion is in progress.
func (d *Dir) FinishEtcdConversion() error {
	id := d.Metadata().EtcdConversionID
	if id == "" {
		return nil
	}
	p, err := d.readEtcdDBPlaceholder()
	if err != nil {
		return err
	}
	if p == nil || p.ID != id {
		return exit.Errorf(exit.WrongDataDir, "%s was removed or replaced during its conversion; put it back, or use an empty "+
			"data directory", path.Join(d.path, etcdMemberDir))
	}
	isEtcdFile := func(name string) bool { return name != etcdDBFileName && !isIgnoredFile(name) }
	for _, dir := range []string{etcdWALDir, etcdSnapDir} {
		err := d.moveEntries(path.Join(d.path, dir), path.Join(d.EtcdOriginalPath(), dir), isEtcdFile)
		// A WAL in another directory or on another volume stays there.
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EXDEV) {
			return fmt.Errorf("move etcd's files aside: %w", err)
		}
	}
	return d.UpdateMetadata(func(m *MemberMetadata) error {
		m.EtcdDBPlaceholderID = id
		m.EtcdConversionID = ""
		m.RestoreInProgress = false
		m.IsInitialized = true
		return nil
	})
}

// AbortEtcdConversion removes what a failed conversion wrote, unless the conversion was committed.
func (d *Dir) AbortEtcdConversion() error {
	if !HasEtcdDatabase(d.fs, d.path) {
		return nil
	}
	if err := d.unlinkEtcdOriginal(); err != nil {
		return err
	}
	return d.AbortRestore()
}

// unlinkEtcdOriginal undoes step 2, unless the link has become the database's only name.
func (d *Dir) unlinkEtcdOriginal() error {
	original := d.EtcdOriginalPath()
	link := path.Join(original, etcdSnapDir, etcdDBFileName)
	linked, linkErr := os.Stat(link)
	current, currentErr := os.Stat(path.Join(d.path, etcdSnapDir, etcdDBFileName))
	if linkErr == nil && currentErr == nil && os.SameFile(linked, current) {
		if err := d.fs.Remove(link); err != nil {
			return err
		}
	}
	return d.removeEmptyDirs(path.Dir(link), path.Join(original, etcdMemberDir), original, path.Dir(original))
}

// moveEntries durably moves the selected entries of one directory to another, which it creates if necessary.
func (d *Dir) moveEntries(from, to string, selected func(name string) bool) error {
	names, err := d.fs.List(from)
	if err != nil {
		return err
	}
	if err := d.mkdirDurably(to); err != nil {
		return err
	}
	for _, name := range names {
		if !selected(name) {
			continue
		}
		if err := d.fs.Rename(path.Join(from, name), path.Join(to, name)); err != nil {
			return err
		}
	}
	return errors.Join(d.fs.SyncDir(to), d.fs.SyncDir(from))
}

// mkdirDurably creates a directory below replaced/, and syncs its parents up to the data directory.
func (d *Dir) mkdirDurably(dir string) error {
	if err := d.fs.MkdirAll(dir); err != nil {
		return err
	}
	for ; path.Base(dir) != replacedDataDirName; dir = path.Dir(dir) {
		if err := d.fs.SyncDir(path.Dir(dir)); err != nil {
			return err
		}
	}
	return d.Sync()
}
