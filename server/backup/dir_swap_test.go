package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/dirswap"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/sys/disk"
)

var errCrash = errors.New("crash")

// crashingFS simulates a crash before a given file system change: that change and all later ones fail without
// effect.
type crashingFS struct {
	disk.FS
	left int
}

func (c *crashingFS) change() error {
	if c.left == 0 {
		return errCrash
	}
	c.left--
	return nil
}

func (c *crashingFS) Create(name string) (disk.File, error) {
	if err := c.change(); err != nil {
		return nil, err
	}
	return c.FS.Create(name)
}

func (c *crashingFS) MkdirAll(dir string) error {
	if err := c.change(); err != nil {
		return err
	}
	return c.FS.MkdirAll(dir)
}

func (c *crashingFS) Rename(from, to string) error {
	if err := c.change(); err != nil {
		return err
	}
	return c.FS.Rename(from, to)
}

func (c *crashingFS) Remove(name string) error {
	if err := c.change(); err != nil {
		return err
	}
	return c.FS.Remove(name)
}

func (c *crashingFS) RemoveAll(name string) error {
	if err := c.change(); err != nil {
		return err
	}
	return c.FS.RemoveAll(name)
}

func (c *crashingFS) SyncDir(dir string) error {
	if err := c.change(); err != nil {
		return err
	}
	return c.FS.SyncDir(dir)
}

func (c *crashingFS) Lock(name string) (io.Closer, error) {
	if err := c.change(); err != nil {
		return nil, err
	}
	return c.FS.Lock(name)
}

// oldFiles are the files in the data directory that is replaced.
var oldFiles = []string{"MARKER", "engine", "log"}

func finish(dir, restoreID string) error {
	_, err := FinishRestore(dir, restoreID)
	return err
}

// swapFixture is a data directory together with a backup to replace it with.
type swapFixture struct {
	t       *testing.T
	options RestoreOptions
	dir     string
}

// newSwapFixture returns a fixture. The data directory is created only if exists is true.
func newSwapFixture(t *testing.T, dest string, exists bool) *swapFixture {
	k := &swapFixture{t: t, dir: filepath.Join(t.TempDir(), "data")}
	k.options = restoreOptions("b", dest, k.dir)
	for _, f := range oldFiles {
		if exists {
			if err := os.MkdirAll(k.dir, 0o700); err != nil {
				t.Fatal(err)
			}
			write(t, filepath.Join(k.dir, f), []byte(f))
		}
	}
	return k
}

// restore runs a restore that crashes after the given number of file system changes, or never if the number
// is negative.
func (k *swapFixture) restore(left int) (*RestoreResult, error) {
	k.t.Helper()
	r, err := newRestorer(k.options)
	if err != nil {
		k.t.Fatal(err)
	}
	r.dirSwap, err = dirswap.New[RestoreResult](&crashingFS{FS: disk.OS(), left: left}, k.options.MemberConfig.DataDir, k.options.RestoreID)
	if err != nil {
		k.t.Fatal(err)
	}
	return r.restore(k.t.Context())
}

func (k *swapFixture) swap(left int) *dirswap.Swap[RestoreResult] {
	s, err := dirswap.New[RestoreResult](&crashingFS{FS: disk.OS(), left: left}, k.dir, "w1")
	if err != nil {
		k.t.Fatal(err)
	}
	return s
}

// isOld and isNew report whether a directory holds the old or the restored data.
func (k *swapFixture) isOld(dir string) bool {
	for _, f := range oldFiles {
		if b, err := os.ReadFile(filepath.Join(dir, f)); err != nil || string(b) != f {
			return false
		}
	}
	return true
}

func (k *swapFixture) isNew(dir string) bool {
	found, err := k.swap(-1).ReadRecord(dir)
	return err == nil && found != nil
}

// wantOnly checks that only the directories with these suffixes exist next to the data directory.
func (k *swapFixture) wantOnly(what string, suffixes ...string) {
	k.t.Helper()
	want := map[string]bool{}
	for _, s := range suffixes {
		want["data"+s] = true
	}
	for _, n := range listDir(k.t, filepath.Dir(k.dir)) {
		if !want[n] {
			k.t.Errorf("%s leaves %s", what, n)
		}
	}
}

// A restore that crashes at any step leaves the old data directory intact, in place or moved aside, and the
// next attempt completes it. The same holds for undo and finish.
func TestRestoreSurvivesEveryCrash(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	m := take(t, endpoint, "b", dest, nil)
	for _, exists := range []bool{true, false} {
		crashes := 0
		for ; ; crashes++ {
			k := newSwapFixture(t, dest, exists)
			_, err := k.restore(crashes)
			what := fmt.Sprintf("a restore that crashes before change %d", crashes)
			if exists && !k.isOld(k.dir) && !k.isOld(k.dir+".before-w1") {
				t.Fatalf("%s: the old data dir is gone", what)
			}
			if exists && !k.isOld(k.dir) && !k.isNew(k.dir) && !k.isNew(k.swap(-1).NewDataDir) {
				t.Fatalf("%s: nothing is in place, and nothing whole waits for it", what)
			}
			for range 2 {
				done, again := k.restore(-1)
				if again != nil || done.Revision != m.Revision || *done.Manifest != *m || !k.isNew(k.dir) {
					t.Fatalf("%s, and is repeated: %+v, %v", what, done, again)
				}
			}
			k.wantOnly(what, "", ".before-w1")
			if err == nil {
				break
			}
			if !errors.Is(err, errCrash) {
				t.Fatalf("%s ends with %v", what, err)
			}
		}
		if crashes < 8 {
			t.Errorf("a restore has %d changes: the test does not see them", crashes)
		}
	}
}

func TestSoakUndoSurvivesEveryCrash(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for _, exists := range []bool{true, false} {
		for crash, err := 0, errCrash; err != nil; crash++ {
			k := newSwapFixture(t, dest, exists)
			if _, err := k.restore(-1); err != nil {
				t.Fatal(err)
			}
			if _, err = k.swap(crash).Undo(); err != nil && !errors.Is(err, errCrash) {
				t.Fatal(err)
			}
			what := fmt.Sprintf("an undo that crashes before change %d", crash)
			for range 2 {
				if _, err := UndoRestore(k.dir, "w1"); err != nil {
					t.Fatalf("%s, and is repeated: %v", what, err)
				}
			}
			if exists != k.isOld(k.dir) {
				t.Fatalf("%s: the old data dir is not back", what)
			}
			if k.wantOnly(what, ""); !exists {
				k.wantOnly(what)
			}
		}
	}
}

func TestFinishSurvivesEveryCrash(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for crash, err := 0, errCrash; err != nil; crash++ {
		k := newSwapFixture(t, dest, true)
		wantReason(t, "finish before a restore", finish(k.dir, "w1"), failure.Failed)
		if _, err := k.restore(-1); err != nil {
			t.Fatal(err)
		}
		if _, err = k.swap(crash).Finish(); err != nil && !errors.Is(err, errCrash) {
			t.Fatal(err)
		}
		what := fmt.Sprintf("a finish that crashes before change %d", crash)
		if !k.isOld(k.dir + ".before-w1") {
			_, err := UndoRestore(k.dir, "w1")
			wantReason(t, "undo after "+what, err, failure.Failed)
		}
		for range 2 {
			if err := finish(k.dir, "w1"); err != nil {
				t.Fatalf("%s, and is repeated: %v", what, err)
			}
		}
		if k.wantOnly(what, ""); !k.isNew(k.dir) {
			t.Errorf("%s: the restored data dir is gone", what)
		}
	}
}

// A data directory that is in use is not replaced. A restore without an ID requires that the data directory
// does not exist.
func TestDataDirIsProtected(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	k := newSwapFixture(t, dest, true)
	lock, err := disk.OS().Lock(filepath.Join(k.dir, dataDirLockFile))
	if err != nil {
		t.Fatal(err)
	}
	_, err = k.restore(-1)
	if wantReason(t, "a data dir in use", err, failure.Failed); !k.isOld(k.dir) {
		t.Error("a data dir in use is moved")
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	k.options.RestoreID = ""
	_, err = k.restore(-1)
	wantReason(t, "a data dir that exists", err, failure.AlreadyExists)
	_, err = UndoRestore(k.dir, "")
	wantReason(t, "undo without a word", err, failure.InvalidArgument)
	k.options.RestoreID = "a/b"
	if _, err := newRestorer(k.options); failure.ReasonOf(err) != failure.InvalidArgument {
		t.Errorf("a word with a slash: %v", err)
	}
}
