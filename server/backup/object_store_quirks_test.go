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

// immutableStore has a retention policy that forbids overwriting and deleting objects.
type immutableStore struct{ destination.Store }

func (p immutableStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if exists, _, err := p.Open(ctx, name); err == nil {
		_ = exists.Close() // the object was only opened, so a close error is harmless
		return failure.Errorf(failure.AccessDenied, "%s is protected", name)
	}
	return p.Store.Put(ctx, name, r, maxBytes)
}

func (p immutableStore) Delete(_ context.Context, name string) error {
	return failure.Errorf(failure.AccessDenied, "%s is protected", name)
}

// staleReadStore keeps returning the first version of an object.
type staleReadStore struct {
	destination.Store
	first map[string][]byte
}

func (s staleReadStore) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	r, size, err := s.Store.Open(ctx, name)
	if err != nil {
		return r, size, err
	}
	b, ok := s.first[name]
	if !ok {
		if b, err = io.ReadAll(r); err != nil {
			return nil, 0, err
		}
		s.first[name] = b
	}
	return io.NopCloser(bytes.NewReader(b)), int64(len(b)), r.Close()
}

// After a process is killed, its successor either cannot overwrite the name lock, or still reads the old lock
// after overwriting it.
func TestNameLockCannotBeOverwritten(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	for what, change := range map[string]func(destination.Store) destination.Store{
		"protected": func(s destination.Store) destination.Store { return immutableStore{s} },
		"stale":     func(s destination.Store) destination.Store { return staleReadStore{s, map[string][]byte{}} },
	} {
		dest := t.TempDir()
		killed := takeAndKill(t, endpoint, dest, commitMarkerFile)
		next, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		next.dest = change(next.dest)
		claim, _, err := next.dest.Open(t.Context(), killed.nameLockPath) // staleReadStore returns this version from now on
		if err != nil {
			t.Fatal(err)
		}
		_ = claim.Close() // the object was only opened, so a close error is harmless
		if _, err := next.run(t.Context()); err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		wantVerified(t, what, dest)
	}
}

// A backup process that started after one deletion of the backup must still notice a second deletion.
func TestDeletionsDiffer(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	own := take(t, endpoint, "b", dest, nil).ClusterID
	deletion := func() string {
		wantReason(t, "interrupted", deleteBackup(t.Context(), &failingDeleteStore{openDir(t, dest), 0}, "b", own), failure.Unreachable)
		return string(read(t, filepath.Join(dest, "b", nameLockFilePrefix+own)))
	}
	if first, second := deletion(), deletion(); first == second {
		t.Errorf("both deletions write %q", first)
	}
}

// staleListStore omits the newest files from listings.
type staleListStore struct{ destination.Store }

func (u staleListStore) ListBackupFiles(ctx context.Context, name string) ([]string, error) {
	files, err := u.Store.ListBackupFiles(ctx, name)
	return slices.DeleteFunc(files, func(file string) bool {
		return file == manifestFile || strings.HasPrefix(file, commitMarkerFile) || strings.HasPrefix(file, nameLockFilePrefix)
	}), err
}

// A process starts just as another one completes the backup, and listings do not show the manifest yet. It
// must not delete the backup's objects.
func TestLaggingLists(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	for _, after := range []bool{false, true} {
		dest := t.TempDir()
		begin := func(name string) {
			if path.Base(name) != manifestFile {
				return
			}
			next, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
			if err != nil {
				t.Fatal(err)
			}
			next.scratch = &scratchDir{path: t.TempDir()}
			next.dest = &killingStore{Store: staleListStore{next.dest}, at: snapshotFile}
			wantReason(t, "the next process", next.takeBackup(t.Context()), failure.Failed)
		}
		k, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		if after {
			take(t, endpoint, "b", dest, nil)
			begin(manifestFile)
		} else {
			k.dest = hookStore{Store: k.dest, before: begin}
			if _, err := k.run(t.Context()); err != nil {
				t.Error(err)
			}
		}
		wantVerified(t, "after the next process", dest)
	}
}

// A process is killed during its upload, and listings hide its name lock from its successor. When the object
// store completes that upload later, it must not overwrite the snapshot of the complete backup.
func TestUploadBehindALaggingList(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	killed := takeAndKill(t, endpoint, dest, snapshotFile)
	next, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	next.dest = staleListStore{next.dest}
	if _, err := next.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dest, killed.manifest.snapshotObject().name), []byte("late"))
	wantVerified(t, "after the late upload", dest)
}

// fullStore has no free space until a given snapshot is deleted.
type fullStore struct {
	destination.Store
	by string
}

func (f fullStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if exists, _, err := f.Open(ctx, f.by); err == nil {
		_ = exists.Close() // the object was only opened, so a close error is harmless
		return failure.Errorf(failure.DestinationFull, "no room for %s", name)
	}
	return f.Store.Put(ctx, name, r, maxBytes)
}

// The files of a killed process leave no space at the destination for a name lock.
func TestLeftoversFillTheDestination(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 10)
	dest := t.TempDir()
	killed := takeAndKill(t, endpoint, dest, commitMarkerFile)
	next, err := newBackupWriter(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	next.dest = fullStore{openDir(t, dest), killed.manifest.snapshotObject().name}
	if _, err := next.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantVerified(t, "after the destination was full", dest)
}
