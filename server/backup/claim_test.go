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
	first, _ := serve(t, 10)
	second, _ := serve(t, 20)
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
			if left := names(t, dest); len(left) > 0 {
				t.Errorf("no backup is done, and %v is left", left)
			}
			continue
		}
		got, err := Verify(t.Context(), VerifyOptions{Name: "ns/c/b", From: destination.Location{URL: dest}, Logger: quiet})
		if err != nil || got.ClusterID != all[0].ClusterID {
			t.Fatalf("the backup of cluster %s is done, stored is %+v: %v", all[0].ClusterID, got, err)
		}
		if left := names(t, filepath.Join(dest, "ns", "c", "b")); len(left) != 2 {
			t.Errorf("beside the backup there is something else: %v", left)
		}
	}
}

// killingStore simulates a process that is killed when it writes a given file, and so never cleans up.
type interrupted struct {
	destination.Store
	at     string
	killed bool
}

func (i *interrupted) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	if i.killed = i.killed || strings.Contains(name, i.at); i.killed {
		return failure.Errorf(failure.Failed, "killed")
	}
	return i.Store.Put(ctx, name, r, most)
}

func (i *interrupted) Delete(ctx context.Context, name string) error {
	if i.killed {
		return nil
	}
	return i.Store.Delete(ctx, name)
}

// takeAndKill starts the backup "b" in a process that is killed when it writes the given file.
func kill(t *testing.T, endpoint, dest, at string) *taker {
	t.Helper()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.scratch = &scratch{dir: t.TempDir()}
	k.to = &interrupted{Store: k.to, at: at}
	wantReason(t, "killed", k.take(t.Context()), failure.Failed)
	return k
}

// A cluster can retake its own killed backup. Another cluster leaves the files alone until they are deleted.
func TestClaimOfAKilledBackup(t *testing.T) {
	t.Parallel()
	first, _ := serve(t, 10)
	second, _ := serve(t, 20)
	dest := t.TempDir()
	kill(t, first, dest, manifestFile)
	_, err := Take(t.Context(), takeOptions(t, second, "b", dest))
	wantReason(t, "another cluster's backup", err, failure.AlreadyExists)
	take(t, first, "b", dest, nil)
	if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
		t.Fatal(err)
	}
	kill(t, first, dest, manifestFile)
	if err := Delete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil {
		t.Fatal(err)
	}
	take(t, second, "b", dest, nil)
}

// The operator cannot tell whether a failed backup was nevertheless completed, so DeleteIncomplete must keep
// a complete one.
func TestDeletionOfAnIncompleteBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	kill(t, endpoint, dest, lastStepFile)
	if err := DeleteIncomplete(t.Context(), "b", destination.Location{URL: dest}, ""); err != nil || len(names(t, dest)) > 0 {
		t.Errorf("%v is left: %v", names(t, dest), err)
	}
	take(t, endpoint, "b", dest, nil)
	wantReason(t, "a complete backup", DeleteIncomplete(t.Context(), "b", destination.Location{URL: dest}, ""), failure.AlreadyExists)
	verifies(t, "after the refusal", dest)
}

// hookStore runs a hook before or after an object is written.
type meanwhile struct {
	destination.Store
	before, after func(name string)
}

func (m meanwhile) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	if m.before != nil {
		m.before(name)
	}
	err := m.Store.Put(ctx, name, r, most)
	if m.after != nil {
		m.after(name)
	}
	return err
}

// Two processes of one cluster take the same backup, because the first was presumed dead. The second finishes
// first.
func TestSecondProcessIsFaster(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var stored *Manifest
	k.to = meanwhile{Store: k.to, before: func(name string) {
		if strings.Contains(name, snapshotFile) {
			stored = take(t, endpoint, "b", dest, nil)
		}
	}}
	m, err := k.run(t.Context())
	wantReason(t, "the first process", err, failure.AlreadyExists)
	if m == nil || stored == nil || m.Sum != stored.Sum {
		t.Errorf("the first process returns %+v, stored is %+v", m, stored)
	}
	if _, err := Verify(t.Context(), VerifyOptions{Name: "b", From: destination.Location{URL: dest}, Logger: quiet}); err != nil {
		t.Error(err)
	}
}

// As above, but the first process continues when the second has only replaced the snapshot. The first process
// must neither write a manifest for that snapshot nor delete it.
func TestSecondProcessIsInTheMidst(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	var left []string
	k.to = meanwhile{Store: k.to, after: func(name string) {
		if !strings.Contains(name, snapshotFile) {
			return
		}
		second, err := newTaker(takeOptions(t, endpoint, "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		second.to = &interrupted{Store: second.to, at: lastStepFile}
		_, err = second.run(t.Context())
		wantReason(t, "the second process", err, failure.Failed)
		left = names(t, filepath.Join(dest, "b"))
	}}
	_, err = k.run(t.Context())
	wantReason(t, "the first process", err, failure.Failed)
	if now := names(t, filepath.Join(dest, "b")); !slices.Equal(now, left) || len(now) != 2 {
		t.Errorf("the second process has stored %v, and %v is there", left, now)
	}
	take(t, endpoint, "b", dest, nil)
	if _, err := Verify(t.Context(), VerifyOptions{Name: "b", From: destination.Location{URL: dest}, Logger: quiet}); err != nil {
		t.Error(err)
	}
}

// Two clusters share a directory, because older operators did not give each backup its own.
func TestDeletionOfAnotherClustersBackup(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	from, own := destination.Location{URL: dest}, take(t, endpoint, "b", dest, nil).ClusterID
	expect := func(what, clusterID string, want failure.Reason) {
		t.Helper()
		before := names(t, dest)
		wantReason(t, what, Delete(t.Context(), "b", from, clusterID), want)
		if now := names(t, dest); !slices.Equal(now, before) {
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
	if err := Delete(t.Context(), "b", from, own); err != nil || len(names(t, dest)) > 0 {
		t.Errorf("its own: %v, and %v is left", err, names(t, dest))
	}
	expect("none", own, failure.NotFound)
}

// failingDeleteStore deletes a few objects and then becomes unreachable.
type failing struct {
	destination.Store
	drops int
}

func (f *failing) Delete(ctx context.Context, name string) error {
	if f.drops--; f.drops < 0 {
		return failure.Errorf(failure.Unreachable, "no answer")
	}
	return f.Store.Delete(ctx, name)
}

// An interrupted deletion can be retried, but only for the cluster that took the backup.
func TestInterruptedDeletion(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	for drops := range 3 {
		dest := t.TempDir()
		from, own := destination.Location{URL: dest}, take(t, endpoint, "b", dest, nil).ClusterID
		err := remove(t.Context(), &failing{openDir(t, dest), drops}, "b", own)
		wantReason(t, "interrupted", err, failure.Unreachable)
		left := names(t, filepath.Join(dest, "b"))
		if len(left) != 3-drops {
			t.Errorf("%v is left after %d objects are gone", left, drops)
		}
		wantReason(t, "by another cluster", Delete(t.Context(), "b", from, "abc"), failure.WrongCluster)
		if err := Delete(t.Context(), "b", from, strings.ToUpper(own)); err != nil || len(names(t, dest)) > 0 {
			t.Errorf("%v cannot be deleted: %v", left, err)
		}
	}
}

// lostResponseStore writes the manifest but loses the response.
type deaf struct{ destination.Store }

func (d deaf) Put(ctx context.Context, name string, r io.Reader, most int64) error {
	err := d.Store.Put(ctx, name, r, most)
	if err == nil && strings.HasSuffix(name, manifestFile) {
		return failure.Errorf(failure.Unreachable, "no answer")
	}
	return err
}

// A complete backup is kept even if the process that took it never learns that the commit succeeded.
func TestCompleteBackupStays(t *testing.T) {
	t.Parallel()
	endpoint, _ := serve(t, 10)
	dest := t.TempDir()
	k, err := newTaker(takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	k.scratch = &scratch{dir: t.TempDir()}
	k.to = deaf{k.to}
	wantReason(t, "without an answer", k.take(t.Context()), failure.Unreachable)
	if err := k.takeBack(t.Context()); err != nil {
		t.Error(err)
	}
	m, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	wantReason(t, "again", err, failure.AlreadyExists)
	if m == nil {
		t.Error("the backup does not say that it is complete")
	}
	if _, err := Verify(t.Context(), VerifyOptions{Name: "b", From: destination.Location{URL: dest}, Logger: quiet}); err != nil {
		t.Error(err)
	}
}
