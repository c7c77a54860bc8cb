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
type protected struct{ destination.Store }

func (p protected) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	if there, _, err := p.Open(ctx, name); err == nil {
		_ = there.Close() // nothing was read
		return failure.Errorf(failure.AccessDenied, "%s is protected", name)
	}
	return p.Store.Put(ctx, name, r, most)
}

func (p protected) Delete(_ context.Context, name string) error {
	return failure.Errorf(failure.AccessDenied, "%s is protected", name)
}

// staleReadStore keeps returning the first version of an object.
type stale struct {
	destination.Store
	first map[string][]byte
}

func (s stale) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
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
func TestClaimThatCannotBeReplaced(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	for what, change := range map[string]func(destination.Store) destination.Store{
		"protected": func(s destination.Store) destination.Store { return protected{s} },
		"stale":     func(s destination.Store) destination.Store { return stale{s, map[string][]byte{}} },
	} {
		dest := t.TempDir()
		killed := kill(t, endpoint, dest, lastStepFile)
		next, err := newTaker(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		next.to = change(next.to)
		claim, _, err := next.to.Open(t.Context(), killed.claimed) // staleReadStore returns this version from now on
		if err != nil {
			t.Fatal(err)
		}
		_ = claim.Close() // nothing was read
		if _, err := next.run(t.Context()); err != nil {
			t.Errorf("%s: %v", what, err)
			continue
		}
		verifies(t, what, dest)
	}
}

// A process that started after one deletion must still notice the next deletion.
func TestDeletionsDiffer(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	own := take(t, endpoint, "b", dest, nil).ClusterID
	deletion := func() string {
		wantReason(t, "interrupted", remove(t.Context(), &failing{openDir(t, dest), 0}, "b", own), failure.Unreachable)
		return string(read(t, filepath.Join(dest, "b", claimPrefix+own)))
	}
	if first, second := deletion(), deletion(); first == second {
		t.Errorf("both deletions write %q", first)
	}
}

// staleListStore omits the newest files from listings.
type unlisted struct{ destination.Store }

func (u unlisted) Files(ctx context.Context, name string) ([]string, error) {
	files, err := u.Store.Files(ctx, name)
	return slices.DeleteFunc(files, func(file string) bool {
		return file == manifestFile || strings.HasPrefix(file, lastStepFile) || strings.HasPrefix(file, claimPrefix)
	}), err
}

// A process starts just as another one completes the backup, and listings do not show the manifest yet. It
// must not delete the backup's objects.
func TestLaggingLists(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	for _, after := range []bool{false, true} {
		dest := t.TempDir()
		begin := func(name string) {
			if path.Base(name) != manifestFile {
				return
			}
			next, err := newTaker(takeOptions(t, endpoint, "b", dest))
			if err != nil {
				t.Fatal(err)
			}
			next.scratch = &scratch{dir: t.TempDir()}
			next.to = &interrupted{Store: unlisted{next.to}, at: snapshotFile}
			wantReason(t, "the next process", next.take(t.Context()), failure.Failed)
		}
		k, err := newTaker(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		if after {
			take(t, endpoint, "b", dest, nil)
			begin(manifestFile)
		} else {
			k.to = meanwhile{Store: k.to, before: begin}
			if _, err := k.run(t.Context()); err != nil {
				t.Error(err)
			}
		}
		verifies(t, "after the next process", dest)
	}
}

// A process is killed during its upload, and listings hide its name lock from its successor. When the object
// store completes that upload later, it must not overwrite the snapshot of the complete backup.
func TestUploadBehindALaggingList(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	killed := kill(t, endpoint, dest, snapshotFile)
	next, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	next.to = unlisted{next.to}
	if _, err := next.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dest, killed.m.snapshot().name), []byte("late"))
	verifies(t, "after the late upload", dest)
}

// fullStore has no free space until a given snapshot is deleted.
type full struct {
	destination.Store
	by string
}

func (f full) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	if there, _, err := f.Open(ctx, f.by); err == nil {
		_ = there.Close() // nothing was read
		return failure.Errorf(failure.DestinationFull, "no room for %s", name)
	}
	return f.Store.Put(ctx, name, r, most)
}

// The files of a killed process leave no space at the destination for a name lock.
func TestLeftoversFillTheDestination(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	killed := kill(t, endpoint, dest, lastStepFile)
	next, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	next.to = full{openDir(t, dest), killed.m.snapshot().name}
	if _, err := next.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	verifies(t, "after the destination was full", dest)
}
