package backup

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// When two clusters take a backup with the same name concurrently, one succeeds and its backup is intact. The
// other fails and leaves no files.
func TestTwoClustersWithOneName(t *testing.T) {
	t.Parallel()
	first, _ := startMember(t, 10)
	second, _ := startMember(t, 20)
	for range 20 {
		dest := t.TempDir()
		done := make(chan *Manifest, 2)
		for _, endpoint := range []string{first, second} {
			o := takeOptions(t, endpoint, "ns/c/b", dest)
			go func() {
				m, err := Take(context.Background(), o)
				if err != nil {
					if m = nil; failure.ReasonOf(err) != failure.AlreadyExists {
						t.Error(err)
					}
				}
				done <- m
			}()
		}
		all := slices.DeleteFunc([]*Manifest{<-done, <-done}, func(m *Manifest) bool { return m == nil })
		if len(all) == 2 {
			t.Fatalf("both clusters have a backup under one name: %+v, %+v", all[0], all[1])
		}
		if len(all) == 0 {
			if left := listDir(t, dest); len(left) > 0 {
				t.Errorf("no backup is done, and %v is left", left)
			}
			continue
		}
		got, err := Verify(t.Context(), VerifyOptions{BackupName: "ns/c/b", Source: destination.Location{URL: dest}, Logger: discardLogger})
		if err != nil || got.ClusterID != all[0].ClusterID {
			t.Fatalf("the backup of cluster %s is done, stored is %+v: %v", all[0].ClusterID, got, err)
		}
		if left := listDir(t, filepath.Join(dest, "ns", "c", "b")); len(left) != 2 {
			t.Errorf("beside the backup there is something else: %v", left)
		}
	}
}

// killingStore simulates a process that is killed when it writes a given file, and so never cleans up.
type killingStore struct {
	destination.Store
	at     string
	killed bool
}

func (i *killingStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if i.killed = i.killed || strings.Contains(name, i.at); i.killed {
		return failure.Errorf(failure.Failed, "killed")
	}
	return i.Store.Put(ctx, name, r, maxBytes)
}

func (i *killingStore) Delete(ctx context.Context, name string) error {
	if i.killed {
		return nil
	}
	return i.Store.Delete(ctx, name)
}

// takeAndKill starts the backup "b" in a process that is killed when it writes the given file.
func takeAndKill(t *testing.T, endpoint, dest, at string) *backupWriter {
	t.Helper()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.scratch = &scratchDir{path: t.TempDir()}
	k.dest = &killingStore{Store: k.dest, at: at}
	wantReason(t, "killed", k.takeBackup(t.Context()), failure.Failed)
	return k
}

// A cluster can retake its own killed backup. Another cluster leaves the files alone until they are deleted.
func TestNameLockOfKilledBackup(t *testing.T) {
	t.Parallel()
	first, _ := startMember(t, 10)
	second, _ := startMember(t, 20)
	dest := t.TempDir()
	takeAndKill(t, first, dest, manifestFile)
	_, err := Take(t.Context(), takeOptions(t, second, "b", dest))
	wantReason(t, "another cluster's backup", err, failure.AlreadyExists)
	take(t, first, "b", dest, nil)
	if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
		t.Fatal(err)
	}
	takeAndKill(t, first, dest, manifestFile)
	if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
		t.Fatal(err)
	}
	take(t, second, "b", dest, nil)
}

// The operator cannot tell whether a failed backup was nevertheless completed, so DeleteIncomplete must keep
// a complete one.
func TestDeletionOfAnIncompleteBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	takeAndKill(t, endpoint, dest, commitMarkerFile)
	if err := DeleteIncomplete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil || len(listDir(t, dest)) > 0 {
		t.Errorf("%v is left: %v", listDir(t, dest), err)
	}
	take(t, endpoint, "b", dest, nil)
	wantReason(t, "a complete backup", DeleteIncomplete(t.Context(), "b", destination.Location{URL: dest}, ""), failure.AlreadyExists)
	wantVerified(t, "after the refusal", dest)
}

// hookStore runs a hook before or after an object is written.
type hookStore struct {
	destination.Store
	before, after func(name string)
}

func (m hookStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if m.before != nil {
		m.before(name)
	}
	err := m.Store.Put(ctx, name, r, maxBytes)
	if m.after != nil {
		m.after(name)
	}
	return err
}

// Two processes of one cluster take the same backup, because the first was presumed dead. The second finishes
// first.
func TestSecondProcessIsFaster(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var stored *Manifest
	k.dest = hookStore{Store: k.dest, before: func(name string) {
		if strings.Contains(name, snapshotFile) {
			stored = take(t, endpoint, "b", dest, nil)
		}
	}}
	m, err := k.run(t.Context())
	wantReason(t, "the first process", err, failure.AlreadyExists)
	if m == nil || stored == nil || m.ManifestSHA256 != stored.ManifestSHA256 {
		t.Errorf("the first process returns %+v, stored is %+v", m, stored)
	}
	if _, err := Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: destination.Location{URL: dest}, Logger: discardLogger}); err != nil {
		t.Error(err)
	}
}

// Two processes of one cluster take the same backup, and the first continues when the second has only
// replaced the snapshot. The first process must neither write a manifest for that snapshot nor delete it.
func TestSecondProcessStillRunning(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var left []string
	k.dest = hookStore{Store: k.dest, after: func(name string) {
		if !strings.Contains(name, snapshotFile) {
			return
		}
		second, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		second.dest = &killingStore{Store: second.dest, at: commitMarkerFile}
		_, err = second.run(t.Context())
		wantReason(t, "the second process", err, failure.Failed)
		left = listDir(t, filepath.Join(dest, "b"))
	}}
	_, err = k.run(t.Context())
	wantReason(t, "the first process", err, failure.Failed)
	if now := listDir(t, filepath.Join(dest, "b")); !slices.Equal(now, left) || len(now) != 2 {
		t.Errorf("the second process has stored %v, and %v is there", left, now)
	}
	take(t, endpoint, "b", dest, nil)
	if _, err := Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: destination.Location{URL: dest}, Logger: discardLogger}); err != nil {
		t.Error(err)
	}
}

// Two clusters share a backup directory, because older operators did not give each backup its own directory.
func TestDeletionOfAnotherClustersBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	from, own := destination.Location{URL: dest}, take(t, endpoint, "b", dest, nil).ClusterID
	expect := func(what, clusterID string, want failure.Reason) {
		t.Helper()
		before := listDir(t, dest)
		wantReason(t, what, Delete(t.Context(), "b", from, clusterID), want)
		if now := listDir(t, dest); !slices.Equal(now, before) {
			t.Errorf("%s: %v is left of %v", what, now, before)
		}
	}
	expect("of another cluster", "abc", failure.WrongCluster)
	manifest := filepath.Join(dest, "b", manifestFile)
	whole := read(t, manifest)
	write(t, manifest, whole[1:])
	expect("with a damaged manifest", own, failure.WrongCluster)
	if err := os.Remove(manifest); err != nil {
		t.Fatal(err)
	}
	expect("without a manifest", own, failure.WrongCluster)
	write(t, manifest, whole)
	if err := Delete(t.Context(), "b", from, own); err != nil || len(listDir(t, dest)) > 0 {
		t.Errorf("its own: %v, and %v is left", err, listDir(t, dest))
	}
	expect("none", own, failure.NotFound)
}

// failingDeleteStore deletes a few objects and then becomes unreachable.
type failingDeleteStore struct {
	destination.Store
	drops int
}

func (f *failingDeleteStore) Delete(ctx context.Context, name string) error {
	if f.drops--; f.drops < 0 {
		return failure.Errorf(failure.Unreachable, "no answer")
	}
	return f.Store.Delete(ctx, name)
}

// An interrupted deletion can be retried, but only for the cluster that took the backup.
func TestInterruptedDeletion(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	for drops := range 3 {
		dest := t.TempDir()
		from, own := destination.Location{URL: dest}, take(t, endpoint, "b", dest, nil).ClusterID
		err := deleteBackup(t.Context(), &failingDeleteStore{openDir(t, dest), drops}, "b", own)
		wantReason(t, "interrupted", err, failure.Unreachable)
		left := listDir(t, filepath.Join(dest, "b"))
		if len(left) != 3-drops {
			t.Errorf("%v is left after %d objects are gone", left, drops)
		}
		wantReason(t, "by another cluster", Delete(t.Context(), "b", from, "abc"), failure.WrongCluster)
		if err := Delete(t.Context(), "b", from, strings.ToUpper(own)); err != nil || len(listDir(t, dest)) > 0 {
			t.Errorf("%v cannot be deleted: %v", left, err)
		}
	}
}

// lostResponseStore writes the manifest but loses the response.
type lostResponseStore struct{ destination.Store }

func (d lostResponseStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	err := d.Store.Put(ctx, name, r, maxBytes)
	if err == nil && strings.HasSuffix(name, manifestFile) {
		return failure.Errorf(failure.Unreachable, "no answer")
	}
	return err
}

// A complete backup is kept even if the process that took it never learns that the commit succeeded.
func TestCompleteBackupStays(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.scratch = &scratchDir{path: t.TempDir()}
	k.dest = lostResponseStore{k.dest}
	wantReason(t, "without an answer", k.takeBackup(t.Context()), failure.Unreachable)
	if err := k.deleteIncompleteBackup(t.Context()); err != nil {
		t.Error(err)
	}
	m, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	wantReason(t, "again", err, failure.AlreadyExists)
	if m == nil {
		t.Error("the backup does not say that it is complete")
	}
	if _, err := Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: destination.Location{URL: dest}, Logger: discardLogger}); err != nil {
		t.Error(err)
	}
}
