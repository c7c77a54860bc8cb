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
func verifies(t *testing.T, what, dest string) {
	t.Helper()
	if _, err := Verify(t.Context(), VerifyOptions{Name: "b", From: destination.Location{URL: dest}, Logger: quiet}); err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

// recordingStore records the objects that a process writes.
type recorded struct {
	destination.Store
	puts map[string][]byte
}

func (r recorded) Put(ctx context.Context, name string, from io.Reader, most int64) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	r.puts[name] = b
	return r.Store.Put(ctx, name, bytes.NewReader(b), most)
}

// A process is killed or fails, and its successor completes the backup. Delayed put and delete requests from
// the first process then reach the object store.
func TestLateRequestsOfAReplacedProcess(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	for _, killed := range []bool{true, false} {
		dest := t.TempDir()
		s := openDir(t, dest)
		first, err := newTaker(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		late := recorded{refusing{s, manifestFile}, map[string][]byte{}}
		first.to = late
		if killed {
			first.scratch = &scratch{dir: t.TempDir()}
			err = first.take(t.Context())
		} else {
			_, err = first.run(t.Context())
		}
		wantReason(t, "the first process", err, failure.AccessDenied)
		between, err := newTaker(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		between.to = refusing{s, snapshotFile}
		_, err = between.run(t.Context())
		wantReason(t, "a process that stores no object", err, failure.AccessDenied)

		m := take(t, endpoint, "b", dest, nil)
		if m.Format != attemptFormat || m.snapshot().name == first.m.snapshot().name {
			t.Errorf("the second process stores %s in format %d", m.snapshot().name, m.Format)
		}
		for name, b := range late.puts {
			if path.Base(name) == manifestFile {
				continue // see TestManifestIsNotReplaced
			}
			if err := s.Put(t.Context(), name, bytes.NewReader(append(b, "late"...)), 0); err != nil {
				t.Fatal(err)
			}
			verifies(t, "after a late "+name, dest)
		}
		first.to = s
		if err := first.removeOwn(t.Context()); err != nil {
			t.Fatal(err)
		}
		verifies(t, "after a late removal", dest)
		if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil || len(names(t, dest)) > 0 {
			t.Errorf("the deletion leaves %v: %v", names(t, dest), err)
		}
	}
}

// rejectingStore rejects writes of certain files.
type refusing struct {
	destination.Store
	file string
}

func (r refusing) Put(ctx context.Context, name string, from io.Reader, most int64) error {
	if strings.Contains(name, r.file) {
		return failure.Errorf(failure.AccessDenied, "refused")
	}
	return r.Store.Put(ctx, name, from, most)
}

// Each process deletes the files left by killed predecessors.
func TestLeftoversOfKilledProcesses(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	for _, want := range []int{3, 2, 2} { // a snapshot and the name lock; only the first process needs a receipt
		kill(t, endpoint, dest, lastStepFile)
		if left := names(t, filepath.Join(dest, "b")); len(left) != want {
			t.Errorf("%v is left", left)
		}
	}
	take(t, endpoint, "b", dest, nil)
	if left := names(t, filepath.Join(dest, "b")); len(left) != 2 { // a snapshot and the manifest
		t.Errorf("%v is left beside the backup", left)
	}
	verifies(t, "after killed processes", dest)
}

// A process has passed its final lock check and is writing its manifest when another process starts. The
// second process must not delete the objects of the now complete backup.
func TestNextProcessBeginsInTheLastStep(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.to = meanwhile{Store: k.to, before: func(name string) {
		if path.Base(name) == manifestFile {
			kill(t, endpoint, dest, lastStepFile)
		}
	}}
	if _, err := k.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	verifies(t, "after the other process", dest)
}

// A backup that is deleted while it is being taken ends up either complete or absent.
func TestDeletionOfARunningBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	for _, step := range []string{snapshotFile, lastStepFile, manifestFile} {
		for _, after := range []bool{false, true} {
			dest := t.TempDir()
			k, err := newTaker(takeOptions(t, endpoint, "b", dest))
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
				k.to = meanwhile{Store: k.to, after: remove}
			} else {
				k.to = meanwhile{Store: k.to, before: remove}
			}
			_, err = k.run(t.Context())
			wantReason(t, "deleted at "+step, err, failure.Failed, failure.Corrupt)
			if left := names(t, dest); len(left) > 0 {
				t.Errorf("deleted at %s: %v is left", step, names(t, filepath.Join(dest, "b")))
			}
		}
	}
}

// commitOnDeleteStore writes a manifest at the moment the snapshot is deleted.
type completing struct {
	destination.Store
	manifest []byte
}

func (c completing) Delete(ctx context.Context, name string) error {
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
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	s := completing{openDir(t, dest), read(t, filepath.Join(dest, "b", manifestFile))}
	if err := remove(t.Context(), s, "b", ""); err != nil || len(names(t, dest)) > 0 {
		t.Errorf("the deletion leaves %v: %v", names(t, dest), err)
	}
}

// unreachableReadStore is unreachable when a snapshot is read.
type silent struct{ destination.Store }

func (s silent) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	if strings.Contains(name, snapshotFile) {
		return nil, 0, failure.Errorf(failure.Unreachable, "no answer")
	}
	return s.Store.Open(ctx, name)
}

// A backup whose snapshot is missing is neither committed nor reported as complete.
func TestLostObject(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	inner := k.to
	k.to = meanwhile{Store: inner, after: func(name string) {
		if strings.Contains(name, snapshotFile) {
			if err := inner.Delete(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
	}}
	_, err = k.run(t.Context())
	wantReason(t, "without its snapshot", err, failure.Corrupt)
	if left := names(t, filepath.Join(dest, "b")); !slices.Equal(left, []string{"taking-" + k.m.ClusterID}) {
		t.Errorf("%v is left", left)
	}

	m := take(t, endpoint, "b", dest, nil)
	k.to = silent{inner}
	_, err = k.run(t.Context())
	wantReason(t, "again, while the storage does not answer", err, failure.Unreachable)
	if err := inner.Delete(t.Context(), m.snapshot().name); err != nil {
		t.Fatal(err)
	}
	m, err = Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	if wantReason(t, "again", err, failure.Corrupt); m != nil {
		t.Errorf("a backup without a snapshot counts as complete: %+v", m)
	}
}

// delayedCommitStore writes the manifest long after the request has timed out.
type slow struct {
	destination.Store
	manifest *[]byte
}

func (s slow) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	if path.Base(name) != manifestFile {
		return s.Store.Put(ctx, name, r, most)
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
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var manifest []byte
	k.to = slow{k.to, &manifest}
	_, err = k.run(t.Context())
	wantReason(t, "without an answer", err, failure.Unreachable)
	write(t, filepath.Join(dest, "b", manifestFile), manifest)
	verifies(t, "after the late manifest", dest)
	if left := names(t, filepath.Join(dest, "b")); !slices.Contains(left, "taking-"+k.m.ClusterID) {
		t.Errorf("only %v is left, so the next process takes the same names", left)
	}
}

// Another process completes the backup, and the object store is unreachable when this process checks it. The
// next attempt reports the complete backup.
func TestOwnBackupBehindAnError(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var stored *Manifest
	k.to = silent{meanwhile{Store: k.to, before: func(name string) {
		if strings.Contains(name, "taking-") {
			stored = take(t, endpoint, "b", dest, nil)
		}
	}}}
	_, err = k.run(t.Context())
	wantReason(t, "while the storage does not answer", err, failure.Unreachable)
	m, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	if wantReason(t, "again", err, failure.AlreadyExists); m == nil || m.Sum != stored.Sum {
		t.Errorf("the next try reports %+v, stored is %+v", m, stored)
	}
}
