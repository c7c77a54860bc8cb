package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRestoreReplacesTargetOfSymlink(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	k, link := newSwapFixture(t, dest, true), filepath.Join(t.TempDir(), "link")
	target, err := filepath.Rel(filepath.Dir(link), k.dir)
	if err := errors.Join(err, os.Symlink(target+"/", link)); err != nil {
		t.Fatal(err)
	}
	k.options.MemberConfig.DataDir = link
	k.mustRestore()
	if !k.isNew(k.dir) || !k.isOld(k.dir+".before-w1") {
		t.Fatal("the link's target was not replaced")
	}
	// An interrupted undo leaves the link dangling.
	if err := os.Rename(k.dir, k.dir+".written-w1"); err != nil {
		t.Fatal(err)
	}
	if _, err := UndoRestore(link, "w1"); err != nil || !k.isOld(link) {
		t.Fatalf("the old data is not back: %v", err)
	}
	k.mustRestore()
	if err := finish(link, "w1"); err != nil || !k.isNew(link) {
		t.Errorf("finish: %v", err)
	}
	k.wantOnly("finish", "")
	if left := listDir(t, filepath.Dir(link)); len(left) != 1 || !isSymlink(link) {
		t.Errorf("the link's directory has %v", left)
	}
}

// Older versions moved the link aside instead of its target. Such a restore can still be finished or undone.
func TestFinishKeepsTargetOfReplacedSymlink(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for _, undo := range []bool{false, true} {
		k, target := newSwapFixture(t, dest, true), filepath.Join(t.TempDir(), "target")
		k.mustRestore()
		if err := errors.Join(os.Rename(k.dir+".before-w1", target), os.Symlink(target, k.dir+".before-w1")); err != nil {
			t.Fatal(err)
		}
		if undo {
			runMember(t, k.options.MemberConfig, k.dir, true)
			if _, err := UndoRestore(k.dir, "w1"); err != nil || !k.isOld(k.dir) {
				t.Fatalf("the old data is not back: %v", err)
			}
		}
		if err := finish(k.dir, "w1"); err != nil || !k.isOld(target) {
			t.Errorf("undo: %t; finish failed or deleted the target: %v", undo, err)
		}
		k.wantOnly("finish", "")
	}
}

func isSymlink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}
