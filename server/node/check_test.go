package node

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/tools/check"
)

// hashDir returns a hash of the names, sizes, modes, times and contents of all files in a directory.
func hashDir(t *testing.T, dir string) string {
	t.Helper()
	h := sha256.New()
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		fmt.Fprintf(h, "%s %d %s %s\n", name, info.Size(), info.Mode(), info.ModTime())
		if e.IsDir() {
			return nil
		}
		b, err := os.ReadFile(filepath.Join(dir, name))
		_, _ = h.Write(b) // Writing to a hash never fails.
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// checkDir runs `metastore check` on a data directory, and returns all the data that the check has read.
func checkDir(dir string) (found content, err error) {
	_, err = check.Run(check.Options{DataDir: dir, OnCheckPassed: func(m *state.Machine) (err error) {
		found, err = contentOf(m)
		return err
	}})
	return found, err
}

// `metastore check` reads all content of an intact data directory without modifying it, whether the member
// was shut down gracefully, was killed, or has received a snapshot.
func TestCheckAcceptsIntactDataDirs(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		for _, d := range storedDirs(t, engine) {
			t.Run(d.name, func(t *testing.T) {
				before := hashDir(t, d.dir)
				r, err := check.Run(check.Options{DataDir: d.dir})
				if err != nil {
					t.Fatal(err)
				}
				got := content{
					fmt.Sprintf("revision %d, compacted %d", r.Revision, r.CompactRevision),
					fmt.Sprintf("hash %08x at %d, compacted %d", r.KVHash, r.HashRevision, r.CompactRevision),
				}
				if diff := diffContent(got, d.truth[:2]); diff != "" {
					t.Error(diff)
				}
				pairs := 0
				for _, line := range d.truth {
					if strings.HasPrefix(line, "pair ") {
						pairs++
					}
				}
				if int(r.KeyCount) != pairs || r.LeaseCount != 6 || r.UserCount != 2 || r.RoleCount != 2 ||
					!r.AuthEnabled || r.MemberCount != 1 {
					t.Errorf("of %d pairs it reports %+v", pairs, r)
				}
				if r.StorageEngine != engine || r.MemberStartCount < 1 || r.AppliedIndex != r.LastIndex || r.AppliedIndex < r.FlushedIndex {
					t.Errorf("it reports %+v", r)
				}
				if hashDir(t, d.dir) != before {
					t.Error("the data dir has changed")
				}
				old, err := check.Run(check.Options{DataDir: d.dir, HashRevision: r.Revision - 1})
				if err != nil || old.KVHash == r.KVHash || old.HashRevision != r.Revision-1 {
					t.Errorf("at the revision before it reports %+v, %v", old, err)
				}
				wantCode(t, d.dir, check.Options{DataDir: d.dir, HashRevision: r.Revision + 1}, exit.InvalidUsage, "")
			})
		}
	})
}

// wantCode expects the check to fail with the given exit code and message, without modifying the directory.
func wantCode(t *testing.T, dir string, o check.Options, code int, text string) {
	t.Helper()
	before := hashDir(t, dir)
	_, err := check.Run(o)
	var exitErr *exit.Error
	if !errors.As(err, &exitErr) || exitErr.Code != code || !strings.Contains(err.Error(), text) {
		t.Errorf("check: %v, want exit code %d and %q", err, code, text)
	}
	if hashDir(t, dir) != before {
		t.Error("the folder has changed")
	}
}

func TestCheckRejectsNonDataDirs(t *testing.T) {
	dir := t.TempDir()
	of := func(name string) check.Options { return check.Options{DataDir: filepath.Join(dir, name)} }
	write := func(name, content string) {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("etcd/member/snap/db", "")
	write("other/hosts", "")
	write("empty/lost+found/x", "")
	write("file", "no folder")
	write("nonsense/MARKER", "nonsense\n")
	wantCode(t, dir, of("missing"), exit.InvalidUsage, "missing")
	wantCode(t, dir, of("file"), exit.InvalidUsage, "not a directory")
	wantCode(t, dir, of("empty"), exit.DataLost, "is empty")
	wantCode(t, dir, of("etcd"), exit.WrongDataDir, "--convert-etcd-data")
	wantCode(t, dir, of("other"), exit.WrongDataDir, "is not a MetaStore data directory")
	wantCode(t, dir, of("nonsense"), exit.DataCorrupt, "MARKER")

	for name, m := range map[string]datadir.MemberMetadata{
		"newer":     {FeatureLevel: int(state.MaxSupportedFeatureLevel) + 1, StorageEngine: config.EngineMemory, IsInitialized: true},
		"engine":    {FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: "other", IsInitialized: true},
		"restoring": {FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: config.EngineMemory, RestoreInProgress: true},
		"begun":     {FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: config.EngineMemory},
	} {
		d, err := datadir.Open(disk.OS(), filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.WriteMetadata(m), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
	wantCode(t, dir, of("newer"), exit.VersionTooOld, "newer version")
	wantCode(t, dir, of("engine"), exit.VersionTooOld, `"other"`)
	wantCode(t, dir, of("restoring"), exit.DataCorrupt, "run the restore again")
	if r, err := check.Run(of("begun")); err != nil || r.Bootstrapped || len(r.Notes) != 1 {
		t.Errorf("a first start that was cut off: %+v, %v", r, err)
	}
}

// Corruption in both the WAL and the engine is reported in one run, with the file names.
func TestCheckReportsAllCorruption(t *testing.T) {
	t.Parallel()
	d := storedDirs(t, config.EngineMemory)[0]
	dir := copyOf(t, d).DataDir
	log, dump := d.files["log"][0].name, d.files["dump"][0].name
	flipBit(t, filepath.Join(dir, log), 8*100)
	flipBit(t, filepath.Join(dir, dump), 8*100)
	wantCode(t, dir, check.Options{DataDir: dir}, exit.DataCorrupt, filepath.Join(dir, dump))
	wantCode(t, dir, check.Options{DataDir: dir}, exit.DataCorrupt, filepath.Join(dir, log))
}

// An append torn by a power failure is reported, but not as corruption.
func TestCheckReportsTornTail(t *testing.T) {
	t.Parallel()
	d := storedDirs(t, config.EngineMemory)[1]
	dir := copyOf(t, d).DataDir
	part := d.files["log"][0]
	if len(d.files["log"]) != 1 {
		t.Fatalf("the log has the segments %v", d.files["log"])
	}
	// Simulate a torn write: erase the end of the last WAL append and the end marker that follows it.
	f, err := os.OpenFile(filepath.Join(dir, part.name), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(make([]byte, 40), part.end-40)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	before := hashDir(t, dir)
	r, err := check.Run(check.Options{DataDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Notes) != 1 || !strings.Contains(r.Notes[0], filepath.Join(dir, part.name)+": offset ") {
		t.Errorf("the notes are %q", r.Notes)
	}
	if hashDir(t, dir) != before {
		t.Error("the torn tail has changed")
	}
}

func TestCheckOfARunningMember(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	n, err := Start(t.Context(), singleMemberConfig(config.EngineMemory, dir))
	if err != nil {
		t.Fatal(err)
	}
	_, err = check.Run(check.Options{DataDir: dir})
	var exitErr *exit.Error
	if !errors.As(err, &exitErr) || exitErr.Code != exit.DataDirLocked || !strings.Contains(err.Error(), dir) {
		t.Errorf("check of a dir in use: %v", err)
	}
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := check.Run(check.Options{DataDir: dir}); err != nil {
		t.Error(err)
	}
}
