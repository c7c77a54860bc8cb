package backup

import (
	"bytes"
	"context"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// wantVerified verifies the whole backup "b".
func wantVerified(t *testing.T, what, dest string) {
	t.Helper()
	if _, err := Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: destination.Location{URL: dest}, Logger: discardLogger}); err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

// recordingStore records the objects that a process writes.
type recordingStore struct {
	destination.Store
	puts map[string][]byte
}

func (r recordingStore) Put(ctx context.Context, name string, from io.Reader, maxBytes int64) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	r.puts[name] = b
	return r.Store.Put(ctx, name, bytes.NewReader(b), maxBytes)
}

// A process is killed or fails, and its successor completes the backup. Delayed put and delete requests from
// the first process then reach the object store.
func TestLateRequestsOfAReplacedProcess(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	for _, killed := range []bool{true, false} {
		dest := t.TempDir()
		s := openDir(t, dest)
		first, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		late := recordingStore{rejectingStore{s, manifestFile}, map[string][]byte{}}
		first.dest = late
		if killed {
			first.scratch = &scratchDir{path: t.TempDir()}
			err = first.takeBackup(t.Context())
		} else {
			_, err = first.run(t.Context())
		}
		wantReason(t, "the first process", err, failure.AccessDenied)
		between, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		between.dest = rejectingStore{s, snapshotFile}
		_, err = between.run(t.Context())
		wantReason(t, "a process that stores no object", err, failure.AccessDenied)

		m := take(t, endpoint, "b", dest, nil)
		if m.FormatVersion != manifestFormatWithAttemptID || m.snapshotObject().name == first.manifest.snapshotObject().name {
			t.Errorf("the second process stores %s in format %d", m.snapshotObject().name, m.FormatVersion)
		}
		for name, b := range late.puts {
			if path.Base(name) == manifestFile {
				continue // TestManifestIsNotReplaced covers a delayed manifest
			}
			if err := s.Put(t.Context(), name, bytes.NewReader(append(b, "late"...)), 0); err != nil {
				t.Fatal(err)
			}
			wantVerified(t, "after a late "+name, dest)
		}
		first.dest = s
		if err := first.deleteOwnObjects(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantVerified(t, "after a late removal", dest)
		if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil || len(listDir(t, dest)) > 0 {
			t.Errorf("the deletion leaves %v: %v", listDir(t, dest), err)
		}
	}
}

// rejectingStore rejects writes of certain files.
type rejectingStore struct {
	destination.Store
	file string
}

func (r rejectingStore) Put(ctx context.Context, name string, from io.Reader, maxBytes int64) error {
	if strings.Contains(name, r.file) {
		return failure.Errorf(failure.AccessDenied, "refused")
	}
	return r.Store.Put(ctx, name, from, maxBytes)
}

// Each process deletes the files left by killed predecessors.
func TestLeftoversOfKilledProcesses(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	for _, want := range []int{3, 2, 2} { // a snapshot and the name lock, and for the first process a checksum file
		takeAndKill(t, endpoint, dest, commitMarkerFile)
		if left := listDir(t, filepath.Join(dest, "b")); len(left) != want {
			t.Errorf("%v is left", left)
		}
	}
	take(t, endpoint, "b", dest, nil)
	if left := listDir(t, filepath.Join(dest, "b")); len(left) != 2 { // only the snapshot and the manifest should remain
		t.Errorf("%v is left beside the backup", left)
	}
	wantVerified(t, "after killed processes", dest)
}

// A process has passed its final lock check and is writing its manifest when another process starts. The
// second process must not delete the objects of the now complete backup.
func TestNextProcessStartsDuringCommit(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.dest = hookStore{Store: k.dest, before: func(name string) {
		if path.Base(name) == manifestFile {
			takeAndKill(t, endpoint, dest, commitMarkerFile)
		}
	}}
	if _, err := k.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantVerified(t, "after the other process", dest)
}

// A backup that is deleted while it is being taken ends up either complete or absent.
func TestDeletionOfARunningBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	for _, step := range []string{snapshotFile, commitMarkerFile, manifestFile} {
		for _, after := range []bool{false, true} {
			dest := t.TempDir()
			k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
			if err != nil {
				t.Fatal(err)
			}
			remove := func(name string) {
				if strings.Contains(name, step) {
					if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
						t.Error(err)
					}
				}
			}
			if after {
				k.dest = hookStore{Store: k.dest, after: remove}
			} else {
				k.dest = hookStore{Store: k.dest, before: remove}
			}
			_, err = k.run(t.Context())
			wantReason(t, "deleted at "+step, err, failure.Failed, failure.Corrupt)
			if left := listDir(t, dest); len(left) > 0 {
				t.Errorf("deleted at %s: %v is left", step, listDir(t, filepath.Join(dest, "b")))
			}
		}
	}
}

// commitOnDeleteStore writes a manifest at the moment the snapshot is deleted.
type commitOnDeleteStore struct {
	destination.Store
	manifest []byte
}

func (c commitOnDeleteStore) Delete(ctx context.Context, name string) error {
	if strings.Contains(name, snapshotFile) {
		if err := c.Put(ctx, "b/"+manifestFile, bytes.NewReader(c.manifest), 0); err != nil {
			return err
		}
	}
	return c.Store.Delete(ctx, name)
}

// A backup is committed while it is being deleted.
func TestDeletionOfABackupThatBecomesComplete(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	s := commitOnDeleteStore{openDir(t, dest), read(t, filepath.Join(dest, "b", manifestFile))}
	if err := deleteBackup(t.Context(), s, "b", ""); err != nil || len(listDir(t, dest)) > 0 {
		t.Errorf("the deletion leaves %v: %v", listDir(t, dest), err)
	}
}

// unreachableReadStore is unreachable when a snapshot is read.
type unreachableReadStore struct{ destination.Store }

func (s unreachableReadStore) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	if strings.Contains(name, snapshotFile) {
		return nil, 0, failure.Errorf(failure.Unreachable, "no answer")
	}
	return s.Store.Open(ctx, name)
}

// A backup whose snapshot is missing is neither committed nor reported as complete.
func TestLostObject(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	inner := k.dest
	k.dest = hookStore{Store: inner, after: func(name string) {
		if strings.Contains(name, snapshotFile) {
			if err := inner.Delete(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
	}}
	_, err = k.run(t.Context())
	wantReason(t, "without its snapshot", err, failure.Corrupt)
	if left := listDir(t, filepath.Join(dest, "b")); !slices.Equal(left, []string{"taking-" + k.manifest.ClusterID}) {
		t.Errorf("%v is left", left)
	}

	m := take(t, endpoint, "b", dest, nil)
	k.dest = unreachableReadStore{inner}
	_, err = k.run(t.Context())
	wantReason(t, "again, while the storage does not answer", err, failure.Unreachable)
	if err := inner.Delete(t.Context(), m.snapshotObject().name); err != nil {
		t.Fatal(err)
	}
	m, err = Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	if wantReason(t, "again", err, failure.Corrupt); m != nil {
		t.Errorf("a backup without a snapshot counts as complete: %+v", m)
	}
}

// delayedCommitStore writes the manifest long after the request has timed out.
type delayedCommitStore struct {
	destination.Store
	manifest *[]byte
}

func (s delayedCommitStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if path.Base(name) != manifestFile {
		return s.Store.Put(ctx, name, r, maxBytes)
	}
	var err error
	if *s.manifest, err = io.ReadAll(r); err != nil {
		return err
	}
	return failure.Errorf(failure.Unreachable, "no answer")
}

// If the outcome of the manifest upload is unknown, the objects that it describes are kept.
func TestLateManifest(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var manifest []byte
	k.dest = delayedCommitStore{k.dest, &manifest}
	_, err = k.run(t.Context())
	wantReason(t, "without an answer", err, failure.Unreachable)
	write(t, filepath.Join(dest, "b", manifestFile), manifest)
	wantVerified(t, "after the late manifest", dest)
	if left := listDir(t, filepath.Join(dest, "b")); !slices.Contains(left, "taking-"+k.manifest.ClusterID) {
		t.Errorf("only %v is left, so the next process takes the same names", left)
	}
}

// Another process completes the backup, and the object store is unreachable when this process checks it. The
// next attempt reports the complete backup.
func TestExistingBackupFoundAfterTransientError(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var stored *Manifest
	k.dest = unreachableReadStore{hookStore{Store: k.dest, before: func(name string) {
		if strings.Contains(name, "taking-") {
			stored = take(t, endpoint, "b", dest, nil)
		}
	}}}
	_, err = k.run(t.Context())
	wantReason(t, "while the storage does not answer", err, failure.Unreachable)
	m, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	if wantReason(t, "again", err, failure.AlreadyExists); m == nil || m.ManifestSHA256 != stored.ManifestSHA256 {
		t.Errorf("the next try reports %+v, stored is %+v", m, stored)
	}
}
