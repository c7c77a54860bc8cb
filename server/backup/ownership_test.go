package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// userFiles have names that resemble the files of a backup.
var userFiles = []string{
	"completing", "keyspaces.tar", "keyspaces.tar.gz", "manifest.json.bak", "snapshot.db", "snapshot.db-OLD", "snapshot.db.2025-12-01",
	"snapshot.db.gz", "snapshot.db.part", "snapshot.db.part-00", "snapshot.db.zst", "taking-notes.txt",
}

func wantFiles(t *testing.T, after, dir string, want ...string) {
	t.Helper()
	if got := listDir(t, dir); !slices.Equal(got, want) {
		t.Errorf("after %s, the directory holds %v, want %v", after, got, want)
	}
}

func TestTakeAndDeleteKeepUserFiles(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	for _, compression := range []string{CompressionNone, CompressionZstd} {
		dest := t.TempDir()
		from, dir := destination.Location{URL: dest}, filepath.Join(dest, "b")
		intact := createUserFiles(t, dir, userFiles...)
		withCodec := func(o *TakeOptions) { o.Codec.Compression = compression }
		deleted := func(what string, err error) {
			t.Helper()
			if err != nil {
				t.Errorf("%s: %v", what, err)
			}
			intact(what)
			wantFiles(t, what, dir, userFiles...)
		}
		deleted("delete without a backup", Delete(t.Context(), "b", from, ""))
		deleted("delete --incomplete without a backup", DeleteIncomplete(t.Context(), "b", from, ""))
		wantReason(t, "delete --cluster-id without a backup", Delete(t.Context(), "b", from, "abc"), failure.WrongCluster)

		o := takeOptions(t, endpoint, "b", dest)
		withCodec(&o)
		failed, err := newBackupWriter(o)
		if err != nil {
			t.Fatal(err)
		}
		failed.dest = rejectingStore{failed.dest, manifestFile}
		_, err = failed.run(t.Context())
		wantReason(t, "a failed backup", err, failure.AccessDenied)
		intact("a failed backup")
		id := takeAndKill(t, endpoint, dest, manifestFile).manifest.ClusterID
		deleted("delete --incomplete", DeleteIncomplete(t.Context(), "b", from, id))

		for _, clusterID := range []string{"", id} {
			takeAndKill(t, endpoint, dest, commitMarkerFile)
			take(t, endpoint, "b", dest, withCodec)
			wantVerified(t, "beside the user's files", dest)
			deleted("delete", Delete(t.Context(), "b", from, clusterID))
		}
	}
}

// A name lock or manifest does not cover files that a user adds later.
func TestUserFilesAddedLater(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	dir := filepath.Join(dest, "b")
	takeAndKill(t, endpoint, dest, commitMarkerFile)
	createUserFiles(t, dir, "snapshot.db")
	take(t, endpoint, "b", dest, nil)
	createUserFiles(t, dir, "snapshot.db.zst", "taking-2025")
	if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
		t.Error(err)
	}
	wantFiles(t, "delete", dir, "snapshot.db", "snapshot.db.zst", "taking-2025")
}

// A backup is killed before or after uploading its snapshot. A user then stores a file with the snapshot's
// name.
func TestUserFileWithReservedName(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	for _, at := range []string{snapshotFile, commitMarkerFile, manifestFile} {
		for _, retry := range []bool{false, true} {
			dest := t.TempDir()
			dir := filepath.Join(dest, "b")
			takeAndKill(t, endpoint, dest, at)
			intact := createUserFiles(t, dir, "snapshot.db.zst")
			if retry {
				take(t, endpoint, "b", dest, nil)
			}
			if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
				t.Error(err)
			}
			intact("a backup that was killed at " + at)
			wantFiles(t, "delete", dir, "snapshot.db.zst")
		}
	}
}

func TestUserManifestIsKept(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	from, intact := destination.Location{URL: dest}, createUserFiles(t, dest, "b/manifest.json", "b/snapshot.db")
	_, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	wantReason(t, "take", err, failure.AlreadyExists)
	wantReason(t, "delete", Delete(t.Context(), "b", from, ""), failure.Corrupt)
	wantReason(t, "delete --cluster-id", Delete(t.Context(), "b", from, "abc"), failure.WrongCluster)
	wantReason(t, "delete --incomplete", DeleteIncomplete(t.Context(), "b", from, ""), failure.AlreadyExists)
	intact("the refusals")
}

// The name locks of older versions list no file names. Such a lock does not prove that MetaStore wrote a
// complete object, unless the object's name contains an attempt ID.
func TestLeftoversOfEarlierVersion(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	id := take(t, endpoint, "b", t.TempDir(), nil).ClusterID
	const attempt = "KB4JBTA5TBGMY4KI65B7SRZOVB"
	for _, retry := range []bool{false, true} {
		dest := t.TempDir()
		dir := filepath.Join(dest, "b")
		createUserFiles(t, dir, "snapshot.db", "snapshot.db.gz", "snapshot.db.zst", "snapshot.db.part-3735928559",
			"keyspaces.tar-"+attempt+".zst.part-3735928559")
		write(t, filepath.Join(dir, nameLockFilePrefix+id), []byte(id+" "+attempt))
		if retry {
			m := take(t, endpoint, "b", dest, nil)
			wantFiles(t, "take", dir, manifestFile, "snapshot.db", filepath.Base(m.snapshotObject().name),
				"snapshot.db.gz", "snapshot.db.zst")
		}
		if err := Delete(t.Context(), "b", destination.Location{URL: dest}, id); err != nil {
			t.Error(err)
		}
		wantFiles(t, "delete", dir, "snapshot.db", "snapshot.db.gz", "snapshot.db.zst")
	}
}

// The files that prove MetaStore's ownership of a backup's objects are deleted after those objects. This
// holds for an interrupted deletion, with or without permission to write a name lock, and for a backup that
// did not delete the files of an earlier attempt.
func TestProofIsDeletedLast(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	s := openDir(t, dest)
	wantDeletable := func(what string) {
		t.Helper()
		if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(filepath.Join(dest, "b")); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%s: %v is left", what, listDir(t, filepath.Join(dest, "b")))
		}
	}
	for _, from := range []destination.Store{s, rejectingStore{s, nameLockFilePrefix}} {
		take(t, endpoint, "b", dest, nil)
		wantReason(t, "interrupted", deleteBackup(t.Context(), &failingDeleteStore{from, 1}, "b", ""), failure.Unreachable)
		wantDeletable("an interrupted deletion")
	}
	takeAndKill(t, endpoint, dest, commitMarkerFile)
	next, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	unreliable := &failingDeleteStore{s, 0}
	next.dest = hookStore{Store: unreliable, before: func(name string) {
		if filepath.Base(name) == manifestFile {
			unreliable.drops = 10
		}
	}}
	if _, err := next.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantDeletable("a failed cleanup")
}
