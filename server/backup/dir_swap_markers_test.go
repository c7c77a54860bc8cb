package backup

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

// These file names are part of the stored format.
const (
	dataDirLockFile         = "LOCK"
	restoreRecordFile       = "RESTORED"
	replacedDirMarkerPrefix = "REPLACED-"
)

func mustRename(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

func (k *swapFixture) mustRestore() *RestoreResult {
	k.t.Helper()
	done, err := k.restore(-1)
	if err != nil {
		k.t.Fatal(err)
	}
	return done
}

// mustRestoreAsEarlierVersion restores like an older version: without a marker in the old data directory, and
// without arguments in the restore record.
func (k *swapFixture) mustRestoreAsEarlierVersion() {
	k.t.Helper()
	b, err := json.Marshal(restoreRecord{RestoreID: "w1", ReplacedDataDir: true, Result: *k.mustRestore()})
	if err != nil {
		k.t.Fatal(err)
	}
	write(k.t, filepath.Join(k.dir, restoreRecordFile), b)
	if err := os.Remove(filepath.Join(k.dir+".before-w1", replacedDirMarkerPrefix+"w1")); err != nil {
		k.t.Fatal(err)
	}
}

func TestRestoreKeepsItsSourceAndNeighbors(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	m := take(t, endpoint, "b", dest, func(o *TakeOptions) { o.Codec.Compression = CompressionNone })
	for restoreID, suffix := range map[string]string{"": "", "w1": "-w1"} {
		k := newSwapFixture(t, dest, restoreID != "")
		parent, source := filepath.Dir(k.dir), "data.snapshot"+suffix
		intact := createUserFiles(t, parent, "data.new"+suffix+"/file", "data.keyspaces"+suffix, "data.old/file", "data.before/file")
		write(t, filepath.Join(parent, source), read(t, filepath.Join(dest, m.snapshotObject().name)))
		k.options.BackupName, k.options.Source.URL, k.options.IsEtcdSnapshot, k.options.RestoreID = source, parent, true, restoreID
		k.mustRestore()
		if restoreID != "" {
			if _, err := UndoRestore(k.dir, restoreID); err != nil {
				t.Error(err)
			}
			wantFiles(t, "undo", k.dir, append([]string{dataDirLockFile}, oldFiles...)...)
			k.mustRestore()
			if err := finish(k.dir, restoreID); err != nil {
				t.Error(err)
			}
		}
		intact("a restore")
		read(t, filepath.Join(parent, source))
	}
}

// A user's file or directory occupies a path that the restore needs, either from the start or later on.
func TestUnmarkedNeighborsAreKept(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for _, suffix := range []string{".metastore-restore", ".before", ".old", ".written", ".undone"} {
		for _, file := range []string{"data" + suffix + "-w1", "data" + suffix + "-w1/file"} {
			for _, finished := range []bool{false, true} {
				k := newSwapFixture(t, dest, true)
				if finished {
					k.mustRestore()
					if err := finish(k.dir, "w1"); err != nil {
						t.Fatal(err)
					}
				}
				intact := createUserFiles(t, filepath.Dir(k.dir), file)
				if _, err := k.restore(-1); (err == nil) != finished {
					t.Errorf("restore next to %s: %v", file, err)
				}
				intact("restore")
				_ = finish(k.dir, "w1") // the call may fail; only its effect on the files is checked
				intact("finish")
				notice, _ := UndoRestore(k.dir, "w1") // the call may fail; only its effect on the files is checked
				intact("undo")
				if notice != "" || k.isNew(k.dir) != finished || k.isOld(k.dir) == finished {
					t.Errorf("next to %s, the data directory has changed; undo reports %q", file, notice)
				}
			}
		}
	}
}

func TestConcurrentRestoreIsRefused(t *testing.T) {
	t.Parallel()
	k := newSwapFixture(t, t.TempDir(), true)
	running := k.swap(-1)
	lock, err := running.PrepareWorkDir()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }() // the test is over, so a close error does not matter
	intact := createUserFiles(t, running.WorkDir, snapshotFile)
	_, err = k.restore(-1)
	wantReason(t, "a second restore", err, failure.Failed)
	intact("a second restore")
}

func TestResumeAfterEarlierVersion(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	type renames [][2]string
	for _, c := range []struct {
		what string
		// renames transform a completed restore into the state after the interruption.
		renames      renames
		finish, undo bool
	}{
		{"a completed restore", nil, true, true},
		{"a restore before its renames", renames{{"", ".new-w1"}, {".before-w1", ""}}, true, true},
		{"a restore between its renames", renames{{"", ".new-w1"}}, true, true},
		{"finish", renames{{".before-w1", ".old-w1"}}, true, false},
		{"undo between its renames", renames{{"", ".written-w1"}}, false, true},
		{"undo of 0.1.0 between its renames", renames{{"", ".undone-w1"}}, false, true},
		{"undo before its deletion", renames{{"", ".undone-w1"}, {".before-w1", ""}}, true, true},
	} {
		interrupted := func() *swapFixture {
			k := newSwapFixture(t, dest, true)
			k.mustRestoreAsEarlierVersion()
			for _, r := range c.renames {
				mustRename(t, k.dir+r[0], k.dir+r[1])
			}
			return k
		}
		if c.finish {
			k := interrupted()
			k.mustRestore()
			if err := finish(k.dir, "w1"); err != nil || !k.isNew(k.dir) {
				t.Errorf("finish after %s: %v", c.what, err)
			}
			k.wantOnly("finish after "+c.what, "")
		}
		if c.undo {
			k := interrupted()
			if _, err := UndoRestore(k.dir, "w1"); err != nil || !k.isOld(k.dir) {
				t.Errorf("undo after %s: %v", c.what, err)
			}
			k.wantOnly("undo after "+c.what, "")
		}
	}
}

func TestOnceReplacesOnlyDataDirs(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for files, replaced := range map[string]bool{
		"certs/ca.key": false, "log/syslog": false, "LOCK log/syslog www/index": false, "tmp/notes": false,
		"member/snap/db member/wal/0.wal": false,
		"MARKER notes":                    true, "log/1 engine/1 notes": true, "LOCK log/1": true, "LOCK MARKER.new": true,
		"lost+found/1": true, "fixtures/peer/cert.pem": true,
	} {
		k := newSwapFixture(t, dest, false)
		intact := createUserFiles(t, k.dir, strings.Fields(files)...)
		_, err := k.restore(-1)
		if !replaced {
			wantReason(t, files, err, failure.InvalidArgument)
			intact("a refused restore")
			k.wantOnly("a refused restore", "")
		} else if err != nil || finish(k.dir, "w1") != nil {
			t.Errorf("%s is not replaced: %v", files, err)
		}
	}
	k := newSwapFixture(t, dest, true)
	take(t, endpoint, "b", k.dir, nil)
	k.options.Source.URL = k.dir
	_, err := k.restore(-1)
	wantReason(t, "a source inside the data directory", err, failure.InvalidArgument)
}

func TestUndoAndFinishKeepUserFiles(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	for suffix, command := range map[string]func(dir, restoreID string) (string, error){
		".old-w1": FinishRestore, ".undone-w1": UndoRestore,
	} {
		k := newSwapFixture(t, dest, true)
		k.options.MemberConfig.WritesEtcdDBPlaceholder = true
		files := []string{"my.db", "tmp/my.db"}
		createUserFiles(t, k.dir, append(files, "tmp/snapshot-1.db")...)
		k.mustRestore()
		createUserFiles(t, k.dir, files...)
		for range 2 {
			if notice, err := command(k.dir, "w1"); err != nil || !strings.Contains(notice, k.dir+suffix) {
				t.Errorf("%s: %q, %v", suffix, notice, err)
			}
		}
		if left := listDir(t, k.dir+suffix); len(left) != 3 { // the count includes the marker file
			t.Errorf("%s holds %v", suffix, left)
		}
		read(t, filepath.Join(k.dir+suffix, "my.db"))
		wantFiles(t, suffix, filepath.Join(k.dir+suffix, "tmp"), "my.db")
	}
}
